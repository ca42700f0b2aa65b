"""Appending to a log that copies another one: a follower, or the future replica in another log directory.

Kafka: ReplicaAlterLogDirsThread.scala. The source of a future replica is truncated and appended to during the copy.
Leader epochs show where both logs diverge, as between brokers (KIP-101).
"""

from functools import partial

from kstore._native.checks.batch_check import BatchCheck
from kstore._native.checks.odd_batches import plain_bytes
from kstore.errors import KafkaError
from kstore.log.checks.epochs import wrong_epochs
from kstore.log.partition.partition_log import LOG_END, FetchData, PartitionLog
from kstore.replica.truncation import restart_at_first_batch, truncation_offset

# A future replica takes batches of every leader epoch.
ANY_EPOCH = 2**31 - 1
# Position and end of the length field in a batch header. The length counts the bytes behind the field.
LENGTH_AT, LENGTH_END = 8, 12


def append_to_copy(
    copy: PartitionLog,
    records: memoryview,
    *,
    max_bytes: int,
    high_watermark: int,
    now_ms: int,
    wait: bool = True,
    is_first: bool = True,
) -> int:
    """Appends records that the source has at the copy's end: up to `max_bytes`, or one larger batch. Returns the number
    of bytes, 0 if `records` has no whole batch. `high_watermark` is the source's: below it the copy needs no state of
    ended transactions. An odd batch is appended only if it `is_first` in a read, which has then checked its offsets.

    Raises CorruptRecordError, UnexpectedAppendOffsetError, KafkaStorageError, and without `wait` DiskWaitError.
    """
    # Limit the size to segment.bytes, which may have been lowered, because one append goes to one segment.
    size = min(max_bytes, copy.config.segment_bytes)
    if len(records) >= LENGTH_END:
        size = max(size, LENGTH_END + int.from_bytes(records[LENGTH_AT:LENGTH_END], "big"))
    size = min(size, len(records))
    if not (plain := plain_bytes(records, 0, size, copy.log_end_offset, -1, 0)) and not is_first:
        return 0
    size = plain or size
    append = partial(copy.append_as_follower, records[:size], leader_epoch=ANY_EPOCH, now_ms=now_ms, wait=wait)
    try:
        info = append()
    except KafkaError as error:
        if not restart_at_first_batch(copy, error, -1, now_ms=now_ms, wait=wait):
            raise
        # Wait for the disk now, because `truncate_copy` would move an empty copy back to the source's log start.
        info = append(wait=True)
    copy.update_high_watermark(high_watermark)
    return info.size_in_bytes


def check_epochs(source: PartitionLog, found: FetchData, records: bytes) -> None:
    """Raises CorruptRecordError if a read has other epochs than its log, unless a check has let them pass."""
    entries, segment = source.leader_epoch_cache.entries, source.segments.get(found.segment_base_offset)
    starts = [entry.start_offset for entry in entries]
    check = BatchCheck(found.segment_base_offset, source.log_end_offset, lambda *_: None, epoch_starts=starts)
    check.feed(records, 0, check_crc=False)
    for run, is_certain in wrong_epochs(check.runs, entries):
        if segment is not None and (is_certain or segment.health.checked_ms is None or segment.health.is_in_doubt):
            raise segment.corruption_error(f"the batch at offset {run.first_offset} has leader epoch {run.epoch}")


def skip_compacted_end(source: PartitionLog, copy: PartitionLog, *, now_ms: int) -> None:
    """Moves the copy to the source's log end if the source has no batch in between, because compaction removed them."""
    copy.copy_epochs_from(source)  # otherwise the copy would be truncated to the start of its last known epoch
    copy.skip_to(source.log_end_offset, now_ms=now_ms)


def bytes_behind(source: PartitionLog, copy: PartitionLog, *, wait: bool = False) -> int:
    """The size of the source's log behind the copy's end. Raises CorruptRecordError, KafkaStorageError, and without
    `wait` NotCachedError."""
    if copy.log_end_offset >= source.log_end_offset:
        return 0
    found = source.read(copy.log_end_offset, max_bytes=1, upper_bound=LOG_END, wait=wait)
    segments = source.segments.starting_from(found.segment_base_offset)
    return sum(segment.size for segment in segments) - found.position


def truncate_copy(source: PartitionLog, copy: PartitionLog, *, now_ms: int, wait: bool = True) -> None:
    """Truncates what the source does not have, or restarts the copy at the source's log start."""
    if copy.log_end_offset < source.log_start_offset or copy.generation != source.generation:
        copy.truncate_fully_and_start_at(source.log_start_offset, now_ms=now_ms, wait=wait)
        copy.generation = source.generation
        return
    epoch = copy.latest_epoch
    if epoch < 0:
        if copy.log_end_offset > source.log_end_offset:
            copy.truncate_to(source.log_end_offset, now_ms=now_ms, wait=wait)
        return
    end = source.epoch_end_offset(epoch)
    if end.epoch < 0 or copy.high_watermark < end.end_offset == source.log_start_offset:
        # The source was truncated fully, or has deleted all records of that epoch (rule no-unchecked-records).
        copy.truncate_fully_and_start_at(source.log_start_offset, now_ms=now_ms, wait=wait)
    elif end.epoch < epoch or end.end_offset < copy.log_end_offset:
        offset = truncation_offset(end, copy.epoch_end_offset(end.epoch), copy.log_end_offset)
        copy.truncate_to(offset, now_ms=now_ms, wait=wait)
