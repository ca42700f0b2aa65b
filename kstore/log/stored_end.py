"""Finds the end of a log in its files, for all readers that do not own it. Another process may be writing it.

The bytes before that end do not change any more. Zeros and a torn append lie behind the end. Damage lies before it, so
that the reader finds it.
"""

import errno
import os
import time
from contextlib import suppress
from typing import NamedTuple

from kstore._native.storage.file_records import FileRecords, sparse_positions
from kstore._native.storage.zeros_ahead import PIECE_BYTES
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.dirs.dir_lock import is_locked
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    LOCK_FILE,
    LOG_START_OFFSET_CHECKPOINT,
    META_PROPERTIES,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.segment.end_verdict import EndState, EndVerdict, Writer, flushed_offset_of, judge_end
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.segment.torn_writes import Rest, start_of_zeros
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.directory import DELETED_SUFFIX, LOG_SUFFIX, DiskDirectory, offset_of

# Most searches meet zeros within the smaller chunk.
CHUNK_BYTES, LARGE_CHUNK_BYTES = 16 * 1024, 1024 * 1024
# Time that a running writer gets to complete a file.
SETTLE_SECONDS, SETTLE_STEP = 1.0, 0.02
# A writer adds zeros only shortly after a flush, so while a file has zeros its unflushed appends lie in this end of it.
TORN_BYTES = 2 * PIECE_BYTES


class End(NamedTuple):
    """The end of a series of valid batches, the offset that belongs there, and the last batch if there is one."""

    position: int
    next_offset: int
    last: BatchPosition | None = None
    verdict: EndVerdict = EndVerdict(EndState.CLEAN, Rest.NOTHING)

    @property
    def loss(self) -> str | None:
        """Describes the missing flushed records, if there are any."""
        if (lost_until := self.verdict.lost_until) is None:
            return None
        return f"the log ends at offset {self.next_offset}, but was flushed up to {lost_until}: records are lost"

    def doubt(self, writer: Writer) -> str | None:
        """A warning if a sector is missing, because a disk may also have lost it after an unrecorded flush."""
        if self.is_damaged or self.verdict.rest is not Rest.PARTLY_WRITTEN or writer is Writer.LIVE:
            return None
        return f"the log ends at offset {self.next_offset}, before an append that a power cut seems to have torn"

    @property
    def is_damaged(self) -> bool:
        """If damaged bytes follow the valid batches, `position` lies behind them."""
        return self.verdict.state is EndState.DAMAGED


def writer_of(root: str) -> Writer:
    """The state of the last writer of a log directory."""
    with suppress(OSError):
        if is_locked(root):
            return Writer.LIVE
    if os.path.exists(f"{root}/{CLEAN_SHUTDOWN_FILE}"):
        return Writer.CLOSED
    return Writer.CRASHED if has_log_dir_files(root) else Writer.UNKNOWN


def has_log_dir_files(path: str) -> bool:
    return any(os.path.exists(f"{path}/{name}") for name in (META_PROPERTIES, LOCK_FILE, RECOVERY_POINT_CHECKPOINT))


def stored_flushed_offset(directory: str, writer: Writer) -> int:
    """Raises OSError."""
    return flushed_offset_of(directory, max(stored_offset(directory, RECOVERY_POINT_CHECKPOINT), 0), writer)


def sync_tail(path: str, end_offset: int, durable_offset: int = 0) -> int:
    """Makes a log durable up to `end_offset`, which it returns. It is so below `durable_offset`. Raises OSError."""
    if (writer := writer_of(os.path.dirname(path))) is Writer.CLOSED:
        return end_offset
    directory, durable_offset = DiskDirectory(path), max(durable_offset, stored_flushed_offset(path, writer))
    if durable_offset >= end_offset:
        return end_offset
    try:
        names = sorted((name for name in os.listdir(path) if name.endswith(LOG_SUFFIX)), reverse=True)
        for name in names:
            directory.sync_file(name)
            if offset_of(name) < durable_offset:
                break
        if names and offset_of(names[0]) >= durable_offset:
            directory.sync()
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EINVAL, errno.ENOENT):  # It is read-only, or was deleted.
            raise
    return end_offset


def find_end(records: FileRecords, writer: Writer, position: int | None = None) -> End:
    """Judges the last segment of a log. The caller may know a `position` before which none is torn. Raises OSError."""
    directory, name = os.path.split(os.path.abspath(records.path))
    if position is None:
        known = () if writer is Writer.CRASHED else sparse_positions(records, 0, PIECE_BYTES)[:-1]
        position = max((each for _, each in known if each <= records.size_in_bytes - TORN_BYTES), default=0)
    end = extend(records, End(position, offset_of(name)))
    if end.last is None and position > 0:
        return find_end(records, writer, 0)  # Only a valid batch shows which offset belongs at the end.
    verdict = judge_end(records, end.position, end.next_offset, writer, stored_flushed_offset(directory, writer))
    if verdict.state is not EndState.DAMAGED:
        return end._replace(verdict=verdict)
    # The writer may have completed the batch since it was read, or have appended and flushed further ones.
    if (again := extend(records, end)) != end:
        return again
    if _is_outdated(records, directory, name):
        verdict = judge_end(records, end.position, end.next_offset, Writer.LIVE, 0)
    if verdict.state is EndState.DAMAGED:
        end = end._replace(position=_end_of_damage(records, end.position))
    return end._replace(verdict=verdict)


def loss_of_all_segments(directory: str) -> str | None:
    """Describes the flushed records of a partition that has no segment, if it had any. Raises OSError."""
    writer = writer_of(os.path.dirname(os.path.abspath(directory)))
    start_offset = max(stored_offset(directory, LOG_START_OFFSET_CHECKPOINT), 0)
    flushed_offset = stored_flushed_offset(directory, writer)
    # A writer that empties its log renames the old segments before it creates the new one.
    suffixes = (LOG_SUFFIX, LOG_SUFFIX + DELETED_SUFFIX) if writer is Writer.LIVE else LOG_SUFFIX
    if flushed_offset <= start_offset or any(name.endswith(suffixes) for name in os.listdir(directory)):
        return None
    return f"the log has no segment, but was flushed up to offset {flushed_offset}: records are lost"


def hide_unused_bytes(records: FileRecords, end: End, writer: Writer) -> None:
    """For `verify` and `dump`, which show damaged bytes, and also a batch that stays cut short."""
    is_cut, deadline = end.verdict.rest is Rest.CUT_BATCH, time.monotonic() + SETTLE_SECONDS
    while is_cut and writer is Writer.LIVE and time.monotonic() < deadline:
        time.sleep(SETTLE_STEP)
        is_cut = os.fstat(records.fileno()).st_size == records.size_in_bytes
    if not (is_cut or (end.is_damaged and writer is Writer.CLOSED)):
        records.ignore_from(end.position)


def extend(records: FileRecords, end: End) -> End:
    """Moves an end past the valid batches that follow it. Raises OSError."""
    last, next_offset = None, end.next_offset
    chunk_size = CHUNK_BYTES if records.size_in_bytes - end.position <= TORN_BYTES else LARGE_CHUNK_BYTES
    try:
        for header in records.check(end.position, chunk_size=chunk_size):
            if header.base_offset < next_offset:  # The CRC does not cover the base offset.
                break
            last, next_offset = header, header.next_offset
    except UnsupportedForMessageFormatError:
        pass  # A missing sector may have had the magic byte.
    if last is None:
        return end
    found = BatchPosition(last.base_offset, last.last_offset, last.position, last.size_in_bytes)
    return End(found.position + found.size, next_offset, found)


def _end_of_damage(records: FileRecords, position: int) -> int:
    """The end of the last batch if the lengths lead to the zeros, and otherwise the size of the file."""
    with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
        for header in records.batch_headers(position):
            position = header.position + header.size_in_bytes
    return position if position >= start_of_zeros(records) else records.size_in_bytes


def _is_outdated(records: FileRecords, directory: str, name: str) -> bool:
    """True if the file has another size by now, or is no longer the last segment."""
    last_offset = max((offset_of(each) for each in os.listdir(directory) if each.endswith(LOG_SUFFIX)), default=-1)
    return last_offset != offset_of(name) or os.fstat(records.fileno()).st_size != records.size_in_bytes
