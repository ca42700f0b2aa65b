"""Appending to a log as leader and as follower.

Order of an append (UnifiedLog.append; rule append-order):

1. Check the batch.
2. Record the leader epoch, and assign the offsets.
3. Roll the segment if it is full.
4. Check the producer state, which finds duplicates.
5. Write the batch.
6. Update log end, indexes, producer state, transaction index and first unstable offset.

An append that fails changes nothing, except that the log may have rolled.
"""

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
from kstore.log.partition.flush import prepare_append
from kstore.log.partition.log_state import LogState
from kstore.log.partition.rolling import roll_for
from kstore.log.producers.producer_replay import apply_batch
from kstore.log.segment.segment import MAX_RELATIVE_OFFSET, Segment
from kstore.model import NO_PARTITION_LEADER_EPOCH, NO_TIMESTAMP

if TYPE_CHECKING:
    from typing_extensions import Buffer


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
    result is passed as `checked`. A log that needs an fsync first raises DiskWaitError.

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
    if leader_epoch != log.leader_epoch_cache.latest_epoch or log._unsynced:
        # This comes before the buffer is changed, because the batch is checked again after a DiskWaitError.
        prepare_append(log, leader_epoch, first_offset, wait)
    stamp(batch, rules, base_offset=first_offset, leader_epoch=leader_epoch, now_ms=now_ms)
    batch_size = batch.size_in_bytes
    last_offset = batch.last_offset
    max_timestamp = batch.max_timestamp
    segment = log._active
    if not segment.fits(batch_size, last_offset, max_timestamp, now_ms):
        segment = roll_for(log, batch_size, first_offset, now_ms)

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
    log: LogState,
    records: "Buffer",
    position: int = 0,
    size: int = -1,
    *,
    leader_epoch: int,
    now_ms: int,
    wait: bool = True,
) -> LogAppendInfo:
    """Appends fetched batches unchanged, after checking every CRC.

    A torn batch at the end is dropped. So are the first batch whose epoch is above `leader_epoch`, the epoch of the
    fetch request, and all batches after it (rule no-later-epoch). Raises CorruptRecordError,
    UnexpectedAppendOffsetError, KafkaStorageError, and without `wait` DiskWaitError.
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
        if epoch != log.leader_epoch_cache.latest_epoch or log._unsynced:
            prepare_append(log, epoch, start_offset, wait)
    if log._unsynced:
        prepare_append(log, NO_PARTITION_LEADER_EPOCH, first_offset, wait)
    segment = log._active
    if not segment.fits(valid_bytes, next_offset - 1, batches.max_timestamp, now_ms):
        segment = roll_for(log, valid_bytes, first_offset, now_ms)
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
