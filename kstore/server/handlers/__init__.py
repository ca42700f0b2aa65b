"""Request handlers, with one module for each API.

A module whose name continues that of an API, such as `produce_core`, is a part of that handler. A type whose name ends
with Core has the work of every request, and its subclass in the handler has the rare steps.
"""
