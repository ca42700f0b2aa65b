"""Rolling a log: the active segment is sealed, and a new one takes its place (UnifiedLog.roll).

A roll leaves the partition in `unflushed_partitions` for the next flush. It waits only for a truncation that is not
synced yet, because a power loss could bring the old records back beside the new segment. Callers make sure that it does
not wait: an append has already waited for the sync, and background tasks ask `postpone_roll`.
"""

import logging
import os

from kstore.errors import NotCachedError, RecordListTooLargeError
from kstore.log.config import LogConfig
from kstore.log.partition.flush import wait_for_disk
from kstore.log.partition.log_state import LogState
from kstore.log.producers.producer_replay import take_snapshot
from kstore.log.segment.segment import Segment, create_segment
from kstore.log.storage.directory import SEGMENT_SUFFIXES, file_name
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)

# A log that fills a segment in this time can exceed `retention.bytes` severalfold within a few ordinary ticks.
FAST_ROLL_MS = 1000


def check_fits_a_segment(topic_partition: TopicPartition, config: LogConfig, size: int) -> None:
    if size > config.segment_bytes:
        raise RecordListTooLargeError(f"{topic_partition}: {size} bytes exceed segment.bytes={config.segment_bytes}")


def roll_for(log: LogState, size: int, first_offset: int, now_ms: int) -> Segment:
    """Rolls to a new segment for `size` bytes. Raises RecordListTooLargeError, KafkaStorageError."""
    check_fits_a_segment(log.topic_partition, log.config, size)
    return roll(log, now_ms=now_ms, expected_next_offset=first_offset)


def _may_read(log: LogState) -> bool:
    """The library has no event loop, and a full disk needs its space at once."""
    return log.log_dir.policy.may_wait_for_disk or log.log_dir.space.is_full


def check_roll_is_cached(log: LogState) -> None:
    """Raises NotCachedError if a roll would read the last pages of the indexes from the disk."""
    if not _may_read(log) and (cold_ends := log.find_cold_ends()) is not None:
        error = NotCachedError(f"the indexes of {log.topic_partition} are not in the page cache")
        error.warmup = cold_ends.warm_end
        raise error


def postpone_roll(log: LogState) -> bool:
    """True if a roll would wait for the disk. A background task then syncs the log, or reads its last pages."""
    if log._durability.truncated_segment is None and (_may_read(log) or not log.note_cold_indexes()):
        return False
    log.sync_soon()
    return True


def roll(log: LogState, *, now_ms: int, expected_next_offset: int = 0) -> Segment:
    """Seals the active segment and creates the next one. Raises KafkaStorageError."""
    new_offset = max(expected_next_offset, log.log_end_offset)
    active = log._active
    if active.size == 0 and active.base_offset == new_offset:
        return active
    if new_offset <= active.base_offset:
        raise AssertionError(
            f"{log.topic_partition}: cannot roll to offset {new_offset}, below the active segment's"
            f" {active.base_offset}"
        )
    if log._durability.truncated_segment is not None:
        wait_for_disk(log, wait=True)
    try:
        active.records.trim()  # first, because only the last segment may end with zeros (rule zeros-ahead)
        if log.log_dir.policy.checks_path:
            _check_path(log)
        for suffix in SEGMENT_SUFFIXES:
            if log.directory.delete(file_name(new_offset, suffix)):
                logger.warning(
                    "%s: deleted %s, which had the name of a new segment's file",
                    log.topic_partition,
                    file_name(new_offset, suffix),
                )
        log.on_names_changed()
        segment = create_segment(log.directory, new_offset, log.config, log.roll_limits_at(new_offset), now_ms)
    except OSError as error:
        raise log.log_dir.io_error(f"rolling a segment of {log.topic_partition}", error) from error
    try:
        active.seal()
    except OSError as error:
        # Index entries that could not be written stay in memory. The next flush writes them.
        log.log_dir.io_error(f"sealing a segment of {log.topic_partition}", error)
    log.segments.add(segment)
    log._durability.sealed.append(active)
    log._active = segment
    log.note_change()
    # Write a producer snapshot at the new base offset, so that recovery can start there.
    log.producer_state.map_end_offset = new_offset
    take_snapshot(log.producer_state, log.log_dir)
    log.log_dir.unflushed_partitions.append(log.topic_partition)
    if log.config.has_strict_limits and log.config.delete:
        is_fast = log.config.retention_bytes >= 0 and 0 <= now_ms - active.created_ms < FAST_ROLL_MS
        log.log_dir.rolled_partitions[log.topic_partition] = is_fast
    return segment


def _check_path(log: LogState) -> None:
    """In a directory that has replaced the log's, a new segment would follow other records, or a gap.

    Raises KafkaStorageError, OSError.
    """
    found = os.stat(f"{log.directory.path}/{log._active.file_names()[0]}")
    if found.st_size < log._active.size or not os.path.samestat(found, os.fstat(log._active.records.fileno())):
        # `fail` would mark the other directory.
        log.log_dir.failure = "its files were moved, shortened or replaced while it was open"
        log.log_dir.check()


def skip_to(log: LogState, offset: int, *, now_ms: int) -> None:
    """Moves the log end forward to `offset`, because the log that is copied has no records in between.

    Raises KafkaStorageError.
    """
    # Roll a segment at `offset`, so that its base offset gives the log end after a restart.
    roll(log, now_ms=now_ms, expected_next_offset=offset)
    log.log_end_offset = offset
