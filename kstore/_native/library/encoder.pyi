"""Turns the arguments of an append into records.

A wrong type raises TypeError, which names the argument and what it accepts. A timestamp that looks like seconds,
microseconds or nanoseconds gives one warning for all encoders that share `warnings_given`.
"""

from typing import final

from kstore._native.batches.builder import BatchBuilder
from kstore.clock import Clock

def bytes_of(name: str, data: object) -> bytes | None:
    """A key or a value as bytes. A str becomes UTF-8."""

@final
class Encoder:
    def __init__(
        self, compression: int, level: int | None, message_type: type, warnings_given: set[str], clock: Clock
    ) -> None:
        """`message_type` is the named tuple (value, key, headers, timestamp_ms)."""

    def new_builder(self) -> BatchBuilder: ...
    def encode_all(self, messages: object, now_ms: int) -> BatchBuilder:
        """A builder with all values, messages and Records of an iterable."""
