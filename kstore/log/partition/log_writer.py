"""Appending to a log as leader and as follower, and rolling segments.

Order of an append (UnifiedLog.append; rule append-order):

1. Check the batch, and assign its offsets.
2. Record the leader epoch.
3. Roll the segment if it is full.
4. Check the producer state, which finds duplicates.
5. Write the batch.
6. Update log end, indexes, producer state, transaction index and first unstable offset.

An append that fails changes nothing, except that the log may have rolled.
"""

import logging
from typing import TYPE_CHECKING

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore._native.batches.replicated import ReplicatedBatches
from kstore._native.log.producer_batches import BatchMetadata
from kstore.errors import (
    CorruptRecordError,
    InvalidRecordError,
    KafkaError,
    NotLeaderOrFollowerError,
    RecordListTooLargeError,
)
from kstore.log.partition.append import CLIENT, REPLICATION, CheckedBatch, LogAppendInfo, check, single_batch, stamp
from kstore.log.partition.flush import NAMED_FILES, sync_name
from kstore.log.partition.log_state import LogState
from kstore.log.producers.producer_replay import apply_batch, take_snapshot
from kstore.log.segment.segment import MAX_RELATIVE_OFFSET, Segment, create_segment
from kstore.log.storage.directory import SEGMENT_SUFFIXES, file_name
from kstore.model import NO_PARTITION_LEADER_EPOCH, NO_TIMESTAMP

if TYPE_CHECKING:
    from typing_extensions import Buffer

logger = logging.getLogger(__name__)


class UnexpectedAppendOffsetError(KafkaError):
    """Fetched batches start below the log end of the follower. An empty log may start again at `first_offset` (rule
    log-start-inside-batch)."""

    def __init__(self, message: str, first_offset: int, last_offset: int) -> None:
        super().__init__(message)
        self.first_offset = first_offset
        self.last_offset = last_offset


def append_as_leader(
    log: LogState,
    records: "Buffer",
    position: int,
    size: int,
    *,
    leader_epoch: int,
    now_ms: int,
    origin: str = CLIENT,
    previous_leader_may_hold_batches: bool = False,
    wait: bool = True,
    checked: CheckedBatch | None = None,
) -> LogAppendInfo:
    """Assigns offsets to one batch and appends it. The buffer is changed in place.

    With `previous_leader_may_hold_batches` an unknown producer must start with sequence 0, because the previous
    leader may still have its first batches.

    Without `wait` a batch that is slow to check raises SlowBatchError. Another thread then checks it, and its
    result is passed as `checked`.

    Raises CorruptRecordError, InvalidRecordError, InvalidTimestampError, MessageTooLargeError,
    RecordListTooLargeError, OutOfOrderSequenceError, InvalidProducerEpochError, InvalidTxnStateError,
    UnsupportedForMessageFormatError, NotLeaderOrFollowerError, KafkaStorageError.
    """
    if log.log_dir.failure is not None:
        log.log_dir.check()
    first_offset = log.log_end_offset
    rules = log._rules
    if checked is None or checked.rules is not rules:
        batch = check(single_batch(records, position, size), rules, now_ms=now_ms, origin=origin, wait=wait)
    else:
        batch = checked.batch
    stamp(batch, rules, base_offset=first_offset, leader_epoch=leader_epoch, now_ms=now_ms)
    batch_size = batch.size_in_bytes
    last_offset = batch.last_offset
    max_timestamp = batch.max_timestamp
    if leader_epoch != log.leader_epoch_cache.latest_epoch or log._unsynced:
        _sync_before_append(log, leader_epoch, first_offset)
    segment = log._active
    if not segment.fits(batch_size, last_offset, max_timestamp, now_ms):
        segment = _roll_for(log, batch_size, first_offset, now_ms)

    producer_id = batch.producer_id
    if producer_id >= 0:
        duplicate = _check_producer(
            log, batch, first_offset, origin, previous_leader_may_hold_batches=previous_leader_may_hold_batches
        )
        if duplicate is not None:
            return LogAppendInfo(
                duplicate.first_offset,
                duplicate.last_offset,
                duplicate.timestamp,
                log.log_start_offset,
                batch_size,
                max_timestamp,
                batch.count,
                True,
            )
    try:
        start = segment.append(batch.buffer, batch.position, batch_size, last_offset, max_timestamp)
    except OSError as error:
        raise _append_error(log, error) from error
    log.log_end_offset = last_offset + 1
    if producer_id >= 0:
        _update_producer(log, batch, segment, start, now_ms)
    log.producer_state.map_end_offset = last_offset + 1
    return LogAppendInfo(
        first_offset,
        last_offset,
        now_ms if rules.log_append_time else NO_TIMESTAMP,
        log.log_start_offset,
        batch_size,
        max_timestamp,
        batch.count,
    )


def append_as_follower(
    log: LogState, records: "Buffer", position: int = 0, size: int = -1, *, leader_epoch: int, now_ms: int
) -> LogAppendInfo:
    """Appends fetched batches unchanged, after checking every CRC.

    A torn batch at the end is dropped. So are the first batch whose epoch is above `leader_epoch`, the epoch of the
    fetch request, and all batches after it (rule no-later-epoch). Raises CorruptRecordError,
    UnexpectedAppendOffsetError, KafkaStorageError.
    """
    log.log_dir.check()
    limit = -1 if size < 0 else position + size
    batches = ReplicatedBatches(records, position, limit, next_offset=log.log_end_offset, max_leader_epoch=leader_epoch)
    if batches.misplaced is not None:
        raise _wrong_offset_error(log, batches.misplaced, batches.next_offset, is_first=batches.size_in_bytes == 0)
    _check_markers(log, batches.with_producer)
    valid_bytes = batches.size_in_bytes
    if not valid_bytes:
        return LogAppendInfo(-1, -1, NO_TIMESTAMP, log.log_start_offset, 0, NO_TIMESTAMP, 0)
    first_offset, next_offset = batches.first_offset, batches.next_offset
    if next_offset - 1 - first_offset > MAX_RELATIVE_OFFSET:
        raise RecordListTooLargeError(
            f"{log.topic_partition}: offsets {first_offset} to {next_offset - 1} do not fit into one segment"
        )
    for epoch, start_offset in batches.epochs:
        log.leader_epoch_cache.assign(epoch, start_offset)
    _sync_before_append(log, NO_PARTITION_LEADER_EPOCH, first_offset)
    segment = log._active
    if not segment.fits(valid_bytes, next_offset - 1, batches.max_timestamp, now_ms):
        segment = _roll_for(log, valid_bytes, first_offset, now_ms)
    start = segment.size
    index_state = batches.index_points(
        start,
        segment.bytes_since_index_entry,
        segment.index_interval_bytes,
        segment.max_timestamp,
        segment.max_timestamp_offset,
    )
    try:
        segment.append_indexed(records, position, valid_bytes, batches.max_timestamp, *index_state)
    except OSError as error:
        raise _append_error(log, error) from error
    log.log_end_offset = next_offset
    for batch in batches.with_producer:
        _update_producer(log, batch, segment, start + batch.position - position, now_ms)
    log.producer_state.map_end_offset = next_offset
    return LogAppendInfo(
        first_offset,
        next_offset - 1,
        NO_TIMESTAMP,
        log.log_start_offset,
        valid_bytes,
        batches.max_timestamp,
        next_offset - first_offset,
        False,
        batches.last_leader_epoch,
    )


def _check_markers(log: LogState, batches: list[RecordBatch]) -> None:
    """Raises CorruptRecordError for an invalid marker, before anything is written."""
    for batch in batches:
        if batch.is_control:
            try:
                batch.control_record()
            except InvalidRecordError as error:
                raise CorruptRecordError(f"{log.topic_partition}, offset {batch.base_offset}: {error}") from error


def _wrong_offset_error(log: LogState, batch: RecordBatch, next_offset: int, *, is_first: bool) -> KafkaError:
    base_offset = batch.base_offset
    if base_offset < next_offset and not is_first:
        return CorruptRecordError(
            f"{log.topic_partition}: batch at offset {base_offset} follows a batch that ends at {next_offset - 1}"
        )
    if base_offset < next_offset:
        return UnexpectedAppendOffsetError(
            f"{log.topic_partition}: batch at offset {base_offset} is below the log end offset {next_offset}"
            f" (log start offset {log.log_start_offset})",
            base_offset,
            batch.last_offset,
        )
    return CorruptRecordError(
        f"{log.topic_partition}: batch at offset {base_offset} has last offset delta {batch.last_offset_delta}"
    )


def _append_error(log: LogState, error: OSError) -> KafkaError:
    return log.log_dir.io_error(f"appending records to {log.topic_partition}", error)


def _sync_before_append(log: LogState, leader_epoch: int, offset: int) -> None:
    """Makes topic id and leader epochs durable before the first record that needs them."""
    if leader_epoch != NO_PARTITION_LEADER_EPOCH:
        log.leader_epoch_cache.assign(leader_epoch, offset)
    try:
        # The epochs of a new log are synced below, together with its other files.
        log.leader_epoch_cache.flush(sync=not log._names_unsynced)
    except OSError as error:
        log._unsynced = True  # The next append tries again, because the epoch is in memory but not on disk.
        raise _append_error(log, error) from error
    if log._names_unsynced:
        try:
            for name in NAMED_FILES:
                log.directory.sync_file(name)
            log.directory.sync()
            sync_name(log.directory, log.log_dir, log._name_number)
        except OSError as error:
            raise log.log_dir.sync_error(f"syncing the directory of {log.topic_partition}", error) from error
    log._unsynced = log._names_unsynced = False


def _roll_for(log: LogState, size: int, first_offset: int, now_ms: int) -> Segment:
    """Rolls to a new segment for `size` bytes. Raises RecordListTooLargeError, KafkaStorageError."""
    if size > log.config.segment_bytes:
        raise RecordListTooLargeError(
            f"{log.topic_partition}: {size} bytes exceed segment.bytes={log.config.segment_bytes}"
        )
    return roll(log, now_ms=now_ms, expected_next_offset=first_offset)


def _check_producer(
    log: LogState, batch: RecordBatch, offset: int, origin: str, *, previous_leader_may_hold_batches: bool
) -> BatchMetadata | None:
    """Returns the stored batch if this one is a duplicate. Raises if the producer may not append this batch."""
    state = log.producer_state
    producer_id = batch.producer_id
    epoch = batch.producer_epoch
    if batch.is_control:
        marker = batch.control_record()
        if marker is not None:
            _, coordinator_epoch = marker
            state.check_marker(producer_id, epoch, coordinator_epoch, offset)
        return None
    first_sequence = batch.base_sequence
    client = origin == CLIENT
    if client:
        duplicate = state.find_duplicate(producer_id, epoch, first_sequence, batch.last_sequence)
        if duplicate is not None:
            return duplicate
        if previous_leader_may_hold_batches and first_sequence > 0 and producer_id not in state.producers:
            raise NotLeaderOrFollowerError(
                f"{log.topic_partition}: producer {producer_id} starts with sequence {first_sequence} at a new"
                " leader; the previous leader may still have the batches before it"
            )
    if origin != REPLICATION:
        state.check_data(
            producer_id,
            epoch,
            first_sequence,
            offset,
            check_sequence=client,
            transactional=batch.is_transactional,
        )
    return None


def _update_producer(log: LogState, batch: RecordBatch, segment: Segment, position: int, now_ms: int) -> None:
    """Adds a written batch to the producer state."""
    state = log.producer_state
    if batch.is_control:
        marker = batch.control_record()
        if marker is not None and marker[0] in (ABORT_MARKER, COMMIT_MARKER):
            log.end_transaction(segment, batch.producer_id, batch.producer_epoch, *marker, batch.base_offset, now_ms)
        return
    apply_batch(state, batch, segment.base_offset, position, now_ms=now_ms)
    if state.ongoing or state.unreplicated or log.first_unstable_offset >= 0:
        log._update_first_unstable_offset()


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
    try:
        for suffix in SEGMENT_SUFFIXES:
            if log.directory.delete(file_name(new_offset, suffix)):
                logger.warning(
                    "%s: deleted %s, which had the name of a new segment's file",
                    log.topic_partition,
                    file_name(new_offset, suffix),
                )
        log._durable_end_offset = -1
        segment = create_segment(log.directory, new_offset, log.config, now_ms)
    except OSError as error:
        raise log.log_dir.io_error(f"rolling a segment of {log.topic_partition}", error) from error
    try:
        active.seal()
    except OSError as error:
        # Index entries that could not be written stay in memory. The next flush writes them.
        log.log_dir.io_error(f"sealing a segment of {log.topic_partition}", error)
    log.segments.add(segment)
    log._sealed.append(active)
    log._active = segment
    # Write a producer snapshot at the new base offset, so that recovery can start there.
    log.producer_state.map_end_offset = new_offset
    take_snapshot(log.producer_state, log.log_dir)
    if log.high_watermark == log.log_end_offset:
        log._set_high_watermark(log.high_watermark)
    log.log_dir.unflushed_partitions.append(log.topic_partition)
    return segment


def skip_to(log: LogState, offset: int, *, now_ms: int) -> None:
    """Moves the log end forward to `offset`, because the log that is copied has no records in between.

    Raises KafkaStorageError.
    """
    # Roll a segment at `offset`, so that its base offset gives the log end after a restart.
    roll(log, now_ms=now_ms, expected_next_offset=offset)
    log.log_end_offset = offset


def copy_state_from(log: LogState, other: LogState) -> None:
    """Copies everything but the records, which are the same, from another log. Raises OSError."""
    log.copy_epochs_from(other)
    log.producer_state.copy_from(other.producer_state)
    log._update_first_unstable_offset()
    log.first_dirty_offset = other.first_dirty_offset
