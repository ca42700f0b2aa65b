"""Copies one pinned segment, and checks each batch of the copy."""

import os
from collections.abc import Callable
from contextlib import suppress

from kstore._native.checks.batch_check import BatchCheck
from kstore._native.storage.file_records import FileRecords
from kstore._native.system import calls
from kstore.errors import KafkaError
from kstore.log.segment.batch_walk import feed_sound_batches
from kstore.log.segment.gap_verdict import Gap, judge_stored_gap
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.storage.directory import offset_of
from kstore.model import LONG_MAX
from kstore.operations.backups.pins import ChangedError, Pin
from kstore.operations.backups.source import SourceLog

CHUNK_BYTES = 1024 * 1024
# A larger fsync would delay those of a broker on the same disk (rule even-writeback).
SYNC_BYTES = 8 * CHUNK_BYTES


class DamageError(ChangedError):
    """A truncation or a write may look like damage, so the backup is tried once more."""


def damage(pin: Pin, reason: object) -> DamageError:
    return DamageError(f"{pin.path} is damaged: {reason}. `kstore log verify` shows the details", patience_s=0)


def copy_segment(log: SourceLog, pin: Pin, following: Pin | None, path: str, advance: Callable[[int], None]) -> None:
    """Raises ChangedError, OSError."""
    with pin.opened() as descriptor, open(path, "xb") as file:
        for position in range(0, pin.size, CHUNK_BYTES):
            if position and position % SYNC_BYTES == 0:
                calls.sync_data(file.fileno())
            advance(file.write(os.pread(descriptor, min(CHUNK_BYTES, pin.size - position), position)))
        file.flush()
        calls.sync(file.fileno())
    try:
        size = _check(log, pin, following, FileRecords(path, writable=False))
    except KafkaError as error:
        raise damage(pin, str(error).replace(f"{path}: ", "")) from error
    os.truncate(path, size)
    # Retention takes this time for records without a timestamp.
    os.utime(path, ns=(pin.status.st_atime_ns, pin.status.st_mtime_ns))


def is_whole(path: str) -> bool:
    """True if the segment consists of valid batches in order. Raises OSError."""
    records, problems = FileRecords(path, writable=False), list[str]()
    check = BatchCheck(offset_of(os.path.basename(path)), LONG_MAX, lambda text, _: problems.append(text))
    with suppress(KafkaError):
        return feed_sound_batches(records, check, records.size_in_bytes) == records.size_in_bytes and not problems
    return False


def _check(log: SourceLog, pin: Pin, following: Pin | None, records: FileRecords) -> int:
    """Returns the size of the batches that belong in the backup."""
    check = new_check(pin, pin.base_offset, following)
    size = feed_sound_batches(records, check, _size_below(records, pin.base_offset, log.end_offset))
    if size < records.size_in_bytes and check.next_offset != log.end_offset:
        raise damage(pin, f"there is no valid batch at position {size}")
    check_gaps(log, pin, pin.base_offset, check)
    check_end(log, pin, following, check.next_offset)
    return size


def new_check(pin: Pin, offset: int, following: Pin | None) -> BatchCheck:
    """For the batches of the segment from `offset` on."""

    def report(text: str, position: int) -> None:
        raise damage(pin, f"{text}, at position {position}")

    return BatchCheck(offset, LONG_MAX if following is None else following.base_offset, report)


def check_gaps(log: SourceLog, pin: Pin, offset: int, check: BatchCheck) -> None:
    if check.runs and check.runs[0].first_offset > offset:
        _check_gap(log, pin, check.runs[0].first_offset - 1)
    if check.gaps:
        _check_gap(log, pin, check.last_gap_offset)


def check_end(log: SourceLog, pin: Pin, following: Pin | None, next_offset: int) -> None:
    if following is not None and following.base_offset > next_offset:
        _check_gap(log, pin, following.base_offset - 1)
    if following is None and (next_offset < log.least_end_offset or log.end_offset not in (None, next_offset)):
        raise damage(pin, f"it ends at offset {next_offset}, not at {log.least_end_offset}")


def _size_below(records: FileRecords, base_offset: int, end_offset: int | None) -> int:
    """The position behind the last batch that belongs into the backup. The check reports any damage."""
    if end_offset == base_offset:
        return 0
    with suppress(KafkaError):
        if end_offset is not None and (found := records.search_for_offset(end_offset - 1)) is not None:
            last = BatchPosition(*found)
            return last.position + last.size
    return records.size_in_bytes


def _check_gap(log: SourceLog, pin: Pin, missing_offset: int) -> None:
    """The source is not a follower, so its own cleaner must have made the gap."""
    if missing_offset < max(log.start_offset, log.clean_offset):
        return
    if judge_stored_gap(log.path, missing_offset) not in (Gap.LEGITIMATE, Gap.BEING_COMPACTED, Gap.MAYBE_REWRITTEN):
        raise damage(pin, f"offset {missing_offset} is missing")
