"""The records that a reader gets from one block of an archive."""

from collections.abc import Sequence
from typing import NamedTuple

from kstore._native.batches.builder import empty_batch
from kstore._native.log.blocks import select_batches
from kstore.remote.envelope import require
from kstore.remote.objects import Aborted, Block, Footer, overlapping
from kstore.remote.rows import Row

MAX_BATCH_OFFSETS = 2**31 - 1
# A reader of many blocks asks for this much in one request.
RUN_BYTES = 4 << 20


class Location(NamedTuple):
    """A block, with the offsets and the aborted transactions that its row may serve from it."""

    row: Row
    block: Block
    offsets: range
    aborted: Sequence[Aborted]


def locate(row: Row, footer: Footer, offset: int) -> Location:
    block = footer.block_at(offset)
    offsets = range(max(row.first_offset, block.first_offset), min(row.end_offset, block.end_offset))
    return Location(row, block, offsets, overlapping(footer.aborted, offsets.start, offsets.stop))


def locate_all(row: Row, footer: Footer) -> list[Location]:
    return [each for block in footer.blocks if (each := locate(row, footer, block.first_offset)).offsets]


class Piece(NamedTuple):
    """Whole batches. The first one may begin before the offset that the reader asked for."""

    batches: bytes
    next_offset: int
    aborted: Sequence[Aborted]


class LoadedBlock(NamedTuple):
    """Checked batches. There are none for the offsets that were given up."""

    offsets: range
    batches: bytes = b""
    aborted: Sequence[Aborted] = ()

    def read(self, offset: int, end_offset: int, max_bytes: int) -> Piece:
        """Returns at least one batch. If the offsets have none, an empty batch moves the reader past them."""
        end_offset = min(end_offset, self.offsets.stop)
        assert self.offsets.start <= offset < end_offset
        batches, next_offset = select_batches(self.batches, offset, end_offset, max_bytes)
        if not batches:
            next_offset = min(end_offset, offset + MAX_BATCH_OFFSETS)
            return Piece(bytes(empty_batch(base_offset=offset, last_offset=next_offset - 1)), next_offset, ())
        require(next_offset > offset, "the offsets of the batches in a block do not rise")
        return Piece(batches, next_offset, overlapping(self.aborted, offset, next_offset))
