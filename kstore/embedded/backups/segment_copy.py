"""Copies one pinned segment, and checks each batch of the copy."""

import mmap
import os
import re
from collections.abc import Callable
from contextlib import suppress

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, RecordBatch
from kstore._native.storage.file_records import FileRecords
from kstore.embedded.backups.pins import ChangedError, Pin
from kstore.embedded.backups.source import SourceLog
from kstore.errors import KafkaError
from kstore.log.segment.used_bytes import LENGTH
from kstore.log.storage.directory import offset_of

CHUNK_BYTES = 1024 * 1024
# A larger fsync would delay those of a broker on the same disk (rule even-writeback).
SYNC_BYTES = 8 * CHUNK_BYTES
# Its position in the header of a batch.
LAST_OFFSET_DELTA = slice(23, 27)


def damage(pin: Pin, reason: object) -> ChangedError:
    """A truncation or a write may look like damage, so the backup is tried once more."""
    return ChangedError(f"{pin.path} is damaged: {reason}. `kstore log verify` says more", patience_s=0)


def copy_segment(log: SourceLog, pin: Pin, following: Pin | None, path: str, advance: Callable[[int], None]) -> None:
    """Raises ChangedError, OSError."""
    with pin.opened() as descriptor, open(path, "xb") as file:
        for position in range(0, pin.size, CHUNK_BYTES):
            if position and position % SYNC_BYTES == 0:
                os.fdatasync(file.fileno())
            advance(file.write(os.pread(descriptor, min(CHUNK_BYTES, pin.size - position), position)))
        file.flush()
        os.fsync(file.fileno())
    try:
        size = _check(log, pin, following, FileRecords(path, writable=False))
    except KafkaError as error:
        raise damage(pin, str(error).replace(f"{path}: ", "")) from error
    os.truncate(path, size)
    # Retention takes this time for records without a timestamp.
    os.utime(path, ns=(pin.status.st_atime_ns, pin.status.st_mtime_ns))


def is_whole(path: str) -> bool:
    """True if the segment consists of valid batches in order. Raises OSError."""
    records, next_offset, size = FileRecords(path, writable=False), offset_of(os.path.basename(path)), 0
    with suppress(KafkaError):
        for batch in records.check():
            if batch.base_offset < next_offset:
                break
            next_offset, size = batch.next_offset, size + batch.size_in_bytes
    return size == records.size_in_bytes


def _check(log: SourceLog, pin: Pin, following: Pin | None, records: FileRecords) -> int:
    """Returns the size of the batches that belong into the backup."""
    next_offset, size = pin.base_offset, 0

    def check_seam(offset: int) -> None:
        if offset < next_offset or (offset > max(log.start_offset, log.clean_offset) and not _may_be_compacted(pin)):
            raise damage(pin, f"offset {offset} follows offset {next_offset - 1}, at position {size}")

    for batch in records.check():
        if next_offset == log.end_offset:
            break
        if batch.base_offset != next_offset:
            check_seam(batch.base_offset)
        next_offset, size = batch.next_offset, size + batch.size_in_bytes
    may_be_torn = following is None and not log.is_closed
    if size < records.size_in_bytes and next_offset != log.end_offset and not (may_be_torn and _is_torn(records, size)):
        raise damage(pin, f"there is no valid batch at position {size}")
    if following is not None and following.base_offset != next_offset:
        check_seam(following.base_offset)
    if following is None and (next_offset < log.least_end_offset or log.end_offset not in (None, next_offset)):
        raise damage(pin, f"it ends at offset {next_offset}, not at {log.least_end_offset}")
    return size


def _may_be_compacted(pin: Pin) -> bool:
    """The cleaner's checkpoint lags, but kstore and Kafka set the mtime of a new segment in whole milliseconds."""
    return pin.status.st_mtime_ns % 1_000_000 == 0


def _is_torn(records: FileRecords, position: int) -> bool:
    """True for preallocated space and for the start of a batch. A damaged length would hide acknowledged records."""
    with mmap.mmap(records.fileno(), 0, access=mmap.ACCESS_READ) as data:
        header, size = bytearray(data[position : position + HEADER_SIZE]), len(data) - position
        if size < HEADER_SIZE or not re.compile(rb"[^\0]").search(data, position):
            return True
        next_offset = (int.from_bytes(header[:8]) + int.from_bytes(header[LAST_OFFSET_DELTA]) + 1) % 2**64
        next_header = re.compile(re.escape(next_offset.to_bytes(8)) + rb".{8}\x02", re.DOTALL)
        if LOG_OVERHEAD + int.from_bytes(header[LENGTH]) <= size or next_header.search(data, position + HEADER_SIZE):
            return False
        header[LENGTH] = (size - LOG_OVERHEAD).to_bytes(4)
        return not RecordBatch(header + data[position + HEADER_SIZE :]).is_crc_valid()
