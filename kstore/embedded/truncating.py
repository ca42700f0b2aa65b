"""Truncates a log for `Log.truncate_to`. Unlike a follower, a program may name any offset of its log."""

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.recoveries import lower_flushed_offset, note_truncation


def truncate_log(log: PartitionLog, offset: int, now_ms: int) -> None:
    """Removes the batch that contains `offset`, and all later ones. Raises KafkaStorageError, CorruptRecordError."""
    if offset == log.log_end_offset:
        return
    segment = log.segments.floor(offset) or log.segments.first
    try:
        found = segment.translate_offset(offset)
        end_offset = offset if found is None else min(offset, found.base_offset)
        last = segment.batch_before(end_offset)
        stored_end = segment.base_offset if last is None else last.last_offset + 1
        note_truncation(log.directory.path, end_offset)
        lower_flushed_offset(log.directory.path, stored_end)
    except OSError as error:
        raise log.log_dir.io_error(f"looking up offset {offset} of {log.topic_partition}", error) from error
    if end_offset < log.log_start_offset:
        log.truncate_fully_and_start_at(log.log_start_offset, now_ms=now_ms)
    elif stored_end < end_offset:
        log.truncate_in_gap(end_offset, stored_end, now_ms=now_ms)
    else:
        log.truncate_to(end_offset, now_ms=now_ms)
