"""Faults that a test asks for; in dependency order: targets, fault, frames, wrong_checksum, exchange,
dispatcher, controls."""
