"""Request handlers, with one module for each API."""
