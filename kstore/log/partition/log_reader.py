"""The rare steps of reading a log: aborted transactions, searches by timestamp (UnifiedLog.fetchOffsetByTimestamp), and
records that are not in the page cache. `_native/log/log.pyx` reads by offset.

The event loop reads with `wait=False`: NotCachedError is raised if the disk would be needed, with a `warmup` for
another thread (`page_cache_warmup`).
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from kstore._native.log.log import FetchData
from kstore._native.storage.file_records import FileRecords
from kstore.errors import CorruptRecordError, NotCachedError
from kstore.log.partition.log_state import LogState
from kstore.log.segment.page_cache_warmup import DetachedLogDir, WarmupSegments
from kstore.log.segment.segment import Segment
from kstore.log.segment.segment_reader import TimestampAndOffset
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
    NO_PARTITION_LEADER_EPOCH,
    NO_TIMESTAMP,
)

# Attributes that `warmup_view` copies.
VIEW_STATE = (
    "_has_aborted",
    "first_unstable_offset",
    "high_watermark",
    "log_end_offset",
    "log_start_offset",
    "topic_partition",
)


def aborted_in(log: LogState, data: FetchData, wait: bool) -> list[AbortedTxn]:
    """The aborted transactions that a consumer needs for these records."""
    segment = log.segments.get(data.segment_base_offset)
    assert segment is not None
    upper_bound = segment.fetch_upper_bound(data.position, data.size, wait=wait)
    if upper_bound is None:
        higher = log.segments.higher(segment.base_offset)
        upper_bound = higher.base_offset if higher is not None else log.log_end_offset
    return collect_aborted_transactions(log, data.offset, upper_bound)


def collect_aborted_transactions(log: LogState, start_offset: int, upper_bound_offset: int) -> list[AbortedTxn]:
    """The aborted transactions that overlap [start_offset, upper_bound_offset). Their markers may lie in later
    segments."""
    aborted: list[AbortedTxn] = []
    for segment in log.segments.with_aborts_from(start_offset):
        found, complete = segment.txn_index.collect(start_offset, upper_bound_offset)
        aborted += found
        if complete:
            break
    return aborted


def offset_for_timestamp(log: LogState, timestamp: int, *, wait: bool = True) -> TimestampAndOffset | None:
    """The first record whose timestamp is not below `timestamp`, or None. Also resolves ListOffsets' special
    timestamps, such as LATEST_TIMESTAMP. Raises KafkaStorageError, and without `wait` NotCachedError."""
    log.log_dir.check()
    if timestamp in (EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP):
        epoch = log.leader_epoch_cache.epoch_at_log_start(log.log_start_offset)
        return TimestampAndOffset(NO_TIMESTAMP, log.log_start_offset, epoch)
    if timestamp == LATEST_TIMESTAMP:
        return TimestampAndOffset(NO_TIMESTAMP, log.log_end_offset, log.leader_epoch_cache.latest_epoch)
    if timestamp == LATEST_TIERED_TIMESTAMP:
        return TimestampAndOffset(NO_TIMESTAMP, -1, NO_PARTITION_LEADER_EPOCH)
    try:
        if timestamp == MAX_TIMESTAMP:
            return _offset_of_max_timestamp(log, wait)
        for segment in log.segments.starting_from(log.log_start_offset):
            if segment.largest_timestamp(wait=wait) >= timestamp:
                try:
                    found = segment.find_offset_by_timestamp(timestamp, log.log_start_offset, wait=wait)
                except CorruptRecordError as error:
                    raise log.on_failed_read(segment.base_offset, error) from None
                if found is not None:
                    return found
                # All matching records may lie below the log start. Continue in the next segment.
        return None
    except NotCachedError as error:
        attach_warmup(log, error, offset_for_timestamp, timestamp)
        raise
    except OSError as error:
        raise log.log_dir.io_error(f"searching a timestamp in {log.topic_partition}", error) from error


def _offset_of_max_timestamp(log: LogState, wait: bool) -> TimestampAndOffset | None:
    latest = max(log.segments, key=lambda segment: segment.load_max_timestamp(wait=wait))
    if latest.max_timestamp < 0:
        return None
    # Like Kafka, search only this segment, even if DeleteRecords has deleted the record.
    return latest.find_offset_by_timestamp(latest.max_timestamp, latest.base_offset, wait=wait)


# --- page cache warm-up ---


def attach_warmup(log: LogState, error: NotCachedError, read: Callable[..., object], *arguments: int) -> None:
    """Sets `error.warmup` to a call of `read` on a view of this log, for another thread."""
    _end_freshness(log.segments)
    error.warmup = partial(_read_view, warmup_view(log), read, *arguments)


def attach_read_warmup(log: LogState, error: NotCachedError, offset: int, *arguments: Any) -> None:
    """`attach_warmup` for `log.read` with these arguments. A reader of old records leaves the later segments fresh."""
    _end_freshness(log.segments.starting_from(offset)[:2])
    error.warmup = partial(_read_view, warmup_view(log), LogState.read, offset, *arguments)


def _end_freshness(segments: Iterable[Segment]) -> None:
    for segment in segments:
        if isinstance(records := segment._records, FileRecords):
            records.end_freshness()


def warmup_view(log: LogState) -> LogState:
    """A read-only view of this log as it is now. It opens the files again, so that another thread can read them."""
    view = LogState.__new__(type(log))
    for name in VIEW_STATE:
        setattr(view, name, getattr(log, name))
    view.log_dir = DetachedLogDir(log.log_dir.path)
    segments = view.segments = WarmupSegments(log.segments)
    view._active = segments.active
    view._active.copy_indexes_of(log._active)
    return view


def _read_view(view: LogState, read: Callable[..., object], *arguments: int) -> object:
    try:
        return read(view, *arguments)
    finally:
        assert isinstance(view.segments, WarmupSegments)
        # Close now: a request may have warm-ups for thousands of partitions and keeps all until the last has run.
        view.segments.close_handles()
