"""Reads a file of batches and finds the valid ones before and after damage.

A batch with a wrong CRC is yielded too, and the caller checks it. After bytes that are no batch, the search continues
at the next valid batch. Memory is limited: a length above `LARGE_BATCH` is only trusted if the CRC of that many bytes
matches.
"""

import struct
import zlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple, Protocol

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, RecordBatch, iter_batches
from kstore._native.checksum import crc32c
from kstore._native.storage.zeros_ahead import PIECE_BYTES, UNFINISHED
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.segment_reader import CRC_END, CRC_POSITION
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore._native.checks.batch_check import BatchCheck

CHUNK = 1024 * 1024
LARGE_BATCH = 64 * 1024 * 1024
MAGIC_POSITION = 16
MESSAGE_CRC_END = 16
SMALLEST_MESSAGE = 14 + LOG_OVERHEAD

HEAD = struct.Struct(">qiib")  # base offset, remaining length, leader epoch (or CRC), magic
CRC = struct.Struct(">I")


ZEROS = "zeros to the end of the file"
UNFINISHED_APPEND = "an unfinished append"


class Readable(Protocol):
    @property
    def size_in_bytes(self) -> int: ...
    def read(self, position: int, size: int) -> bytes: ...


class Damage(NamedTuple):
    """Bytes that are no batch."""

    size: int
    reason: str
    is_tail: bool  # no valid batch follows


class OldMessage(NamedTuple):
    """A message of format 0 or 1, or a compressed wrapper of several messages. It is not decoded further."""

    offset: int  # of the last message inside
    size: int
    magic: int
    crc_valid: bool


type Found = RecordBatch | Damage | OldMessage


def walk(records: Readable, start: int = 0) -> Iterator[tuple[int, Found]]:
    """Yields (position, batch or damage) from `start` to the end of the file. Raises OSError."""
    position, end = start, records.size_in_bytes
    while position < end:
        last: RecordBatch | None = None
        last_position = position
        for last_position, last in small_batches(records, position):
            yield last_position, last
            position = last_position + last.size_in_bytes
        if position >= end:
            return
        found = read_at(records, position)
        if not isinstance(found, str):
            yield position, found
            position += found.size if isinstance(found, OldMessage) else found.size_in_bytes
            continue
        # Search for the next valid batch. Start inside the last batch if its CRC is invalid, because its length may be
        # wrong too.
        is_length_doubtful = last is not None and not last.is_crc_valid()
        following = find_batch(records, last_position + 1 if is_length_doubtful else position + 1)
        if following < 0:
            yield position, Damage(end - position, found, True)
            return
        yield position, Damage(max(0, following - position), found, False)
        position = following


def small_batches(records: Readable, position: int) -> Iterator[tuple[int, RecordBatch]]:
    """The batches from `position` on, up to invalid bytes or a batch that is larger than a chunk."""
    end = records.size_in_bytes
    while position < end:
        start = position
        chunk = records.read(start, min(CHUNK, end - start))
        try:
            for batch in iter_batches(chunk, allow_partial_tail=True):
                position = start + batch.position
                yield position, batch
                position += batch.size_in_bytes
        except CorruptRecordError, UnsupportedForMessageFormatError:
            return
        if position == start:
            return


def read_at(records: Readable, position: int) -> RecordBatch | OldMessage | str:
    """Reads a large batch or an old message at `position`. Returns the reason as text if there is neither."""
    remaining = records.size_in_bytes - position
    head = records.read(position, HEAD.size)
    if len(head) < HEAD.size:
        return f"the file ends {count_bytes(remaining)} into a batch"
    offset, length, _, magic = HEAD.unpack(head)
    size = length + LOG_OVERHEAD
    if length >> 24 == UNFINISHED and records.size_in_bytes % PIECE_BYTES == 0:
        return UNFINISHED_APPEND
    if magic in (0, 1) and size >= SMALLEST_MESSAGE:
        if size > remaining:
            return f"the file ends {count_bytes(remaining)} into a message of {count_bytes(size)}"
        return read_old_message(records, position, offset, size, magic)
    if is_zero(records, position):
        return ZEROS
    if magic != 2 or size < HEADER_SIZE:
        return f"no batch begins here (its length would be {length}, its magic {magic})"
    if size > remaining:
        return f"the file ends {count_bytes(remaining)} into a batch of {count_bytes(size)}"
    if size > LARGE_BATCH and not is_large_batch(records, position, size):
        return f"a batch of {count_bytes(size)} whose CRC is wrong"
    try:
        return RecordBatch(records.read(position, size))
    except CorruptRecordError as error:
        return str(error)


def count_bytes(size: int) -> str:
    return "1 byte" if size == 1 else f"{size} bytes"


def read_old_message(records: Readable, position: int, offset: int, size: int, magic: int) -> OldMessage:
    """A message of format 0 or 1: | offset i64 | size i32 | crc u32 | magic i8 | ... (LegacyRecord.java)."""
    if size > LARGE_BATCH:
        return OldMessage(offset, size, magic, False)
    data = records.read(position, size)
    is_valid = CRC.pack(zlib.crc32(data[MESSAGE_CRC_END:])) == data[LOG_OVERHEAD:MESSAGE_CRC_END]
    return OldMessage(offset, size, magic, is_valid)


def is_large_batch(records: Readable, position: int, size: int) -> bool:
    """True if the CRC of the batch matches. Reads it in chunks. A writer may cut a failed append off meanwhile."""
    expected = records.read(position + CRC_POSITION, CRC.size)
    crc: int = 0
    at, end = position + CRC_END, position + size
    while at < end:
        chunk = records.read(at, min(CHUNK, end - at))
        if not chunk:
            return False
        crc = crc32c(chunk, crc)
        at += len(chunk)
    return CRC.pack(crc) == expected


def is_zero(records: Readable, position: int) -> bool:
    """True if only zeros follow: a preallocated file, or pages that were not written before a power failure."""
    end = records.size_in_bytes
    while position < end:
        chunk = records.read(position, min(CHUNK, end - position))
        if not chunk or chunk.count(0) != len(chunk):
            return False
        position += len(chunk)
    return True


def is_batch_at(records: Readable, position: int, offsets: range, head: bytes = b"") -> bool:
    """True if a batch with one of these base offsets and a valid CRC begins at `position`, where `head` was read."""
    head = head or records.read(position, HEAD.size)
    if len(head) < HEAD.size:
        return False
    offset, length, _, _ = HEAD.unpack(head)
    size = length + LOG_OVERHEAD
    # The cheap checks come first, because a wrong length may be that of the whole file.
    is_plausible = offset in offsets and HEADER_SIZE <= size <= records.size_in_bytes - position
    return is_plausible and is_large_batch(records, position, size)


def find_batch(records: Readable, position: int, offsets: range = range(LONG_MAX)) -> int:
    """The position of the next batch with a valid CRC from `position` on, or -1."""
    end = records.size_in_bytes
    while position + HEADER_SIZE <= end:
        chunk = records.read(position, min(CHUNK + HEAD.size, end - position))
        at = chunk.find(2, MAGIC_POSITION)
        while at >= 0:
            start = at - MAGIC_POSITION
            if is_batch_at(records, position + start, offsets, chunk[start : at + 1]):
                return position + start
            at = chunk.find(2, at + 1)
        position += CHUNK
    return -1


def feed_sound_batches(records: Readable, check: BatchCheck, end: int) -> int:
    """Feeds the batches before position `end`, up to the first that is incomplete or has a wrong CRC. Returns their
    size."""
    position = 0
    while position < end:
        if not (size := check.feed(records.read(position, min(CHUNK, end - position)), position)):
            large = read_at(records, position)
            if not (isinstance(large, RecordBatch) and (size := check.feed(large.memoryview(), position))):
                break
        position += size
    return position
