"""Faults that a test asks for; in dependency order: layouts, targets, error_response, fault, frames,
wrong_checksum, exchange, dispatcher, controls."""
