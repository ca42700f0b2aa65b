"""An object of an archive: unchanged batches, and a footer with everything that a reader needs for them.

    batches | footer | size of the footer u32

The footer is an envelope with four sections:

    first offset i64 | start of the archive i64 | epoch of the last batch i32 | its CRC i64
    for each block:                end offset i64 | size u32 | largest timestamp i64 | CRC32C of all its bytes u32
    for each aborted transaction:  producer id i64 | first offset i64 | offset of the marker i64
    for each leader epoch:         epoch i32 | start offset i64

It lists all aborted transactions that overlap the object, wherever their markers are.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import pairwise
from struct import Struct
from typing import NamedTuple

from kstore._native.batches.batch import HEADER_SIZE, RecordBatch
from kstore._native.log.blocks import measure_block
from kstore.log.checks.epochs import epoch_at
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.remote.envelope import SIZE, Envelope, pack_table, require, unpack_table
from kstore.remote.names import digest_of
from kstore.remote.rows import Row

# An object or a block is larger only if it has a single batch.
OBJECT_BYTES = 16 << 20
BLOCK_BYTES = 1 << 20

FOOTER = Envelope("footer", b"KSTF", 4, 16 << 20)
BOUNDS = Struct("<qqiq")
BLOCK = Struct("<qIqI")
ABORTED = Struct("<qqq")
EPOCH = Struct("<iq")

UNKNOWN = -1


class BatchId(NamedTuple):
    """Identifies the batch with a certain offset, so that a log can be compared with an archive."""

    epoch: int = UNKNOWN
    crc: int = UNKNOWN

    def contradicts(self, other: BatchId) -> bool:
        return any(own != its and UNKNOWN not in (own, its) for own, its in zip(self, other, strict=True))


def identify(batch: RecordBatch, epoch: int) -> BatchId:
    """The CRC of a batch that has lost records says nothing, because other replicas may still have those."""
    is_whole = batch.count == batch.last_offset_delta + 1 and batch.is_crc_valid()
    return BatchId(epoch, batch.crc if is_whole else UNKNOWN)


class Block(NamedTuple):
    first_offset: int
    end_offset: int
    position: int
    size: int
    max_timestamp: int
    crc: int


class Aborted(NamedTuple):
    producer_id: int
    first_offset: int
    last_offset: int


def overlapping(aborted: Iterable[Aborted], first_offset: int, end_offset: int) -> list[Aborted]:
    return [each for each in aborted if each.last_offset >= first_offset and each.first_offset < end_offset]


def epochs_between(epochs: Sequence[EpochEntry], start_offset: int, end_offset: int) -> tuple[EpochEntry, ...]:
    first = epoch_at(epochs, start_offset) if start_offset < end_offset else UNKNOWN
    later = [entry for entry in epochs if start_offset < entry.start_offset < end_offset]
    return tuple(later) if first == UNKNOWN else (EpochEntry(first, start_offset), *later)


def decode_epochs(section: memoryview) -> tuple[EpochEntry, ...]:
    epochs = tuple(map(EpochEntry._make, unpack_table(EPOCH, section)))
    pairs = pairwise((EpochEntry(-1, -1), *epochs))
    require(all(a.epoch < b.epoch and a.start_offset < b.start_offset for a, b in pairs), "the epochs do not rise")
    return epochs


class Footer(NamedTuple):
    """`archive_start` is the manifest's start at the time of the upload. A rebuilt manifest begins no earlier."""

    archive_start: int
    last_batch: BatchId
    blocks: Sequence[Block]
    aborted: Sequence[Aborted]
    epochs: Sequence[EpochEntry]

    @property
    def first_offset(self) -> int:
        return self.blocks[0].first_offset

    @property
    def end_offset(self) -> int:
        return self.blocks[-1].end_offset

    @property
    def size(self) -> int:
        """The size of the batches."""
        return self.blocks[-1].position + self.blocks[-1].size

    def block_at(self, offset: int) -> Block:
        return self.blocks[bisect_right(self.blocks, offset, key=lambda block: block.end_offset)]

    def encode(self) -> bytes:
        blocks = ((each.end_offset, each.size, each.max_timestamp, each.crc) for each in self.blocks)
        bounds = BOUNDS.pack(self.first_offset, self.archive_start, *self.last_batch)
        tables = pack_table(BLOCK, blocks), pack_table(ABORTED, self.aborted), pack_table(EPOCH, self.epochs)
        return FOOTER.wrap([bounds, *tables])

    def row(self, claim: int, now_ms: int) -> Row:
        """Records without a timestamp age from `now_ms` on."""
        encoded, max_timestamp = self.encode(), max(block.max_timestamp for block in self.blocks)
        return Row(
            self.first_offset,
            self.end_offset,
            claim,
            self.end_offset,
            digest_of(encoded),
            self.size,
            len(encoded),
            now_ms if max_timestamp < 0 else max_timestamp,
        )


def decode_footer(content: bytes) -> Footer:
    """Raises DamagedArchiveError."""
    bounds, block_table, aborted_table, epoch_table = FOOTER.unwrap(content)
    require(len(bounds) == BOUNDS.size and len(block_table) > 0, "the footer has no offsets")
    offset, archive_start, *last_batch = BOUNDS.unpack(bounds)
    require(0 <= archive_start <= offset, f"the footer begins at offset {offset}, and its archive at {archive_start}")
    blocks, position = [], 0
    for end_offset, size, max_timestamp, crc in unpack_table(BLOCK, block_table):
        require(end_offset > offset and size >= HEADER_SIZE, "the footer has an empty block")
        blocks.append(Block(offset, end_offset, position, size, max_timestamp, crc))
        offset, position = end_offset, position + size
    aborted = list(map(Aborted._make, unpack_table(ABORTED, aborted_table)))
    return Footer(archive_start, BatchId(*last_batch), blocks, aborted, decode_epochs(epoch_table))


def describe_batches(
    batches: bytes,
    size: int,
    *,
    first_offset: int,
    archive_start: int,
    aborted: Iterable[Aborted],
    epochs: Sequence[EpochEntry],
) -> Footer:
    """The footer for the first `size` bytes, which are checked batches. `aborted` and `epochs` may cover more."""
    assert size > 0
    blocks, position, offset = [], 0, first_offset
    while position < size:
        block_size, max_timestamp, crc, last_position = measure_block(batches, position, size, BLOCK_BYTES)
        last = RecordBatch(batches, last_position)
        blocks.append(Block(offset, last.next_offset, position, block_size, max_timestamp, crc))
        offset, position = last.next_offset, position + block_size
    return Footer(
        archive_start,
        identify(last, epoch_at(epochs, last.last_offset)),
        blocks,
        overlapping(aborted, first_offset, offset),
        epochs_between(epochs, first_offset, offset),
    )


def is_small(row: Row) -> bool:
    """True for an object that has a single block, which a reader downloads together with the footer."""
    return row.has_object and row.size <= BLOCK_BYTES


def encode_object(batches: bytes, footer: Footer) -> bytes:
    encoded = footer.encode()
    return b"".join([memoryview(batches)[: footer.size], encoded, SIZE.pack(len(encoded))])
