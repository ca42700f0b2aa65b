"""Copies records into buffers with the layout of Apache Arrow, without a Python object for a record."""

from typing import final

from kstore._native.library.piece import Piece

@final
class Columns:
    def __init__(self, max_bytes: int) -> None:
        """The last record may exceed `max_bytes`."""

    @property
    def rows(self) -> int: ...
    @property
    def header_count(self) -> int:
        """The length of the arrays `header_name` and `header_value`."""

    def fill(self, piece: Piece, partition: int) -> bool:
        """Adds the remaining records of a piece. False if the columns became full before its end."""

    def finish(self) -> dict[str, list[bytearray | None]]:
        """The buffers of each array, in Arrow's order."""
