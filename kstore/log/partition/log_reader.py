"""Reading a log by offset, with Kafka's rules for `max_bytes`, and by timestamp (LocalLog.read, LogSegment.read,
UnifiedLog.fetchOffsetByTimestamp).

The event loop reads with `wait=False`: NotCachedError is raised if the disk would be needed, with a `warmup` for
another thread (`page_cache_warmup`).
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from kstore._native.storage.file_records import FileSlice
from kstore.errors import NotCachedError, OffsetOutOfRangeError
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

# Upper bound of a read: for followers, for `read_uncommitted` and for `read_committed` (FetchIsolation).
LOG_END = "log_end"
HIGH_WATERMARK = "high_watermark"
TXN_COMMITTED = "txn_committed"

# Attributes that `warmup_view` copies.
VIEW_STATE = (
    "_has_aborted",
    "_hw_position",
    "_lso_position",
    "first_unstable_offset",
    "high_watermark",
    "log_end_offset",
    "log_start_offset",
    "topic_partition",
)


class FetchData:
    """Result of a read (FetchDataInfo).

    `records` is b"" if there is nothing to read. `aborted_transactions` is None unless the read was bounded by the last
    stable offset. Offset `offset` lies at `position` of the segment. `is_old_segment` is true if later segments may
    have more records to read.
    """

    __slots__ = (
        "aborted_transactions",
        "first_entry_incomplete",
        "is_old_segment",
        "offset",
        "position",
        "records",
        "segment_base_offset",
    )

    def __init__(
        self,
        offset: int,
        records: FileSlice | bytes,
        segment_base_offset: int,
        position: int,
        first_entry_incomplete: bool = False,
        aborted_transactions: list[AbortedTxn] | None = None,
        is_old_segment: bool = False,
    ) -> None:
        self.is_old_segment = is_old_segment
        self.offset = offset
        self.records = records
        self.segment_base_offset = segment_base_offset
        self.position = position
        self.first_entry_incomplete = first_entry_incomplete
        self.aborted_transactions = aborted_transactions


def read(
    log: LogState,
    fetch_offset: int,
    *,
    max_bytes: int,
    upper_bound: str = LOG_END,
    min_one_message: bool = True,
    wait: bool = True,
) -> FetchData:
    """Reads from the batch that contains `fetch_offset` up to the bound. `max_bytes` may cut the last batch.

    With `min_one_message` the first batch is always complete, even if it is larger than `max_bytes`. An offset
    between the bound and the log end gives an empty result. Raises OffsetOutOfRangeError, KafkaStorageError,
    CorruptRecordError, and without `wait` NotCachedError.
    """
    if log.log_dir.failure is not None:
        log.log_dir.check()
    if not log.log_start_offset <= fetch_offset <= log.log_end_offset:
        raise OffsetOutOfRangeError(
            f"{log.topic_partition}: offset {fetch_offset} is not in [{log.log_start_offset}, {log.log_end_offset}]"
        )
    committed = upper_bound == TXN_COMMITTED
    try:
        if upper_bound == LOG_END:
            bound_offset = log.log_end_offset
            bound_segment = log._active
            bound_position = bound_segment.size
        elif committed and 0 <= log.first_unstable_offset < log.high_watermark:
            bound_offset = log.first_unstable_offset
            if log._lso_segment is None:
                log._lso_segment, log._lso_position = _locate(log, bound_offset, wait)
            bound_segment = log._lso_segment
            bound_position = log._lso_position
        else:
            bound_offset = log.high_watermark
            if log._hw_segment is None:
                log._hw_segment, log._hw_position = _locate(log, bound_offset, wait)
            bound_segment = log._hw_segment
            bound_position = log._hw_position
        if fetch_offset >= bound_offset:
            if fetch_offset == bound_offset:
                log._tail_offset = fetch_offset
                log._tail_segment = bound_segment
                log._tail_position = bound_position
            return FetchData(
                fetch_offset,
                b"",
                bound_segment.base_offset,
                bound_position,
                False,
                [] if committed else None,
            )
        if fetch_offset == log._tail_offset and log._tail_segment is bound_segment:
            # A consumer at the tail: its position is known from the last read.
            start = log._tail_position
            size = bound_position - start
            if 0 < size <= max_bytes:
                log._tail_offset = bound_offset
                log._tail_position = bound_position
                aborted = (
                    _aborted_transactions(log, fetch_offset, bound_segment, start, size, wait) if committed else None
                )
                records = bound_segment.slice(start, size)
                return FetchData(fetch_offset, records, bound_segment.base_offset, start, False, aborted)
        return _read_segments(
            log, fetch_offset, max_bytes, min_one_message, bound_offset, bound_segment, bound_position, committed, wait
        )
    except NotCachedError as error:
        again = partial(read, max_bytes=max_bytes, upper_bound=upper_bound, min_one_message=min_one_message)
        attach_warmup(log, error, again, fetch_offset)
        raise
    except OSError as error:
        raise log.log_dir.io_error(f"reading from {log.topic_partition}", error) from error


def _read_segments(
    log: LogState,
    fetch_offset: int,
    max_bytes: int,
    min_one_message: bool,
    bound_offset: int,
    bound_segment: Segment,
    bound_position: int,
    committed: bool,
    wait: bool,
) -> FetchData:
    active = log._active
    segment = active if fetch_offset >= active.base_offset else log.segments.floor(fetch_offset)
    if max_bytes <= 0 and not min_one_message:
        segment = None  # The result is empty; skip the search.
    while segment is not None and segment.base_offset <= bound_segment.base_offset:
        batch = segment.translate_offset(fetch_offset, wait=wait)
        if batch is None:
            # Continue in the next segment, because compaction or truncation may leave no batch at the end of this one.
            segment = log.segments.higher(segment.base_offset)
            continue
        start = batch.position
        end = bound_position if segment is bound_segment else segment.size
        wanted = max(max_bytes, batch.size) if min_one_message else max_bytes
        size = min(end - start, wanted)
        if size <= 0:
            break
        if segment is bound_segment and start + size == end:
            log._tail_offset = bound_offset
            log._tail_segment = segment
            log._tail_position = end
        aborted = _aborted_transactions(log, fetch_offset, segment, start, size, wait) if committed else None
        return FetchData(
            fetch_offset,
            segment.slice(start, size),
            segment.base_offset,
            start,
            wanted < batch.size,
            aborted,
            segment is not bound_segment,
        )
    return FetchData(fetch_offset, b"", bound_segment.base_offset, bound_position, False, [] if committed else None)


def _locate(log: LogState, offset: int, wait: bool) -> tuple[Segment, int]:
    """Segment and position of the batch that contains `offset`, or of the next batch."""
    if offset >= log.log_end_offset:
        return log._active, log._active.size
    for segment in log.segments.starting_from(offset):
        batch = segment.translate_offset(offset, wait=wait)
        if batch is not None:
            return segment, batch.position
    return log._active, log._active.size


def _aborted_transactions(
    log: LogState, fetch_offset: int, segment: Segment, position: int, size: int, wait: bool
) -> list[AbortedTxn]:
    if not log._has_aborted:
        return []
    upper_bound = segment.fetch_upper_bound(position, size, wait=wait)
    if upper_bound is None:
        higher = log.segments.higher(segment.base_offset)
        upper_bound = higher.base_offset if higher is not None else log.log_end_offset
    return collect_aborted_transactions(log, fetch_offset, upper_bound)


def collect_aborted_transactions(log: LogState, start_offset: int, upper_bound_offset: int) -> list[AbortedTxn]:
    """The aborted transactions that overlap [start_offset, upper_bound_offset). Their markers may lie in later
    segments."""
    aborted: list[AbortedTxn] = []
    for segment in log.segments.starting_from(start_offset):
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
        earliest = log.leader_epoch_cache.earliest_entry()
        known = earliest is not None and earliest.start_offset <= log.log_start_offset
        epoch = earliest.epoch if earliest is not None and known else NO_PARTITION_LEADER_EPOCH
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
                found = segment.find_offset_by_timestamp(timestamp, log.log_start_offset, wait=wait)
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
    error.warmup = partial(_read_view, warmup_view(log), read, *arguments)


def warmup_view(log: LogState) -> LogState:
    """A read-only view of this log as it is now. It opens the files again, so that another thread can read them."""
    with suppress(OSError):
        log._active.flush_indexes()  # so that the view finds the index entries that are only in memory
    view = LogState.__new__(LogState)
    for name in VIEW_STATE:
        setattr(view, name, getattr(log, name))
    view.log_dir = DetachedLogDir(log.log_dir.path)
    segments = view.segments = WarmupSegments(log.segments)
    view._active = segments.active
    view._hw_segment = log._hw_segment and segments.get(log._hw_segment.base_offset)
    view._lso_segment = log._lso_segment and segments.get(log._lso_segment.base_offset)
    view._tail_offset = -1
    view._tail_segment = None
    return view


def _read_view(view: LogState, read: Callable[..., object], *arguments: int) -> None:
    try:
        read(view, *arguments)
    finally:
        assert isinstance(view.segments, WarmupSegments)
        # Close now: a request may have warm-ups for thousands of partitions and keeps all until the last has run.
        view.segments.close_handles()
