"""A follower copies the old part of a compacted log from one leader, or begins again (rule one-source).

Replicas compact at different times. The first leader may still have a value whose tombstone the next one has removed.
The old part ends at the leader's high watermark when the copy begins, because rule all-have-it keeps later tombstones.
One leader is safe, because it removes a value in an earlier cleaning than its tombstone (rule own-run-first).

A replica that is being added may still have the log of an earlier assignment, for which no cleaner has waited. So its
records count only with a mark that names the current leader, and that mark stays until the move has ended.
"""

import logging
from contextlib import suppress

from kstore.errors import DiskWaitError, KafkaStorageError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.copy_mark import CopyMark
from kstore.replica.partition import Partition

logger = logging.getLogger(__name__)


class CopyDroppedError(DiskWaitError):
    """The log is empty now, so the response does not continue it."""


def take_standing(partition: Partition, *, is_adding: bool, may_be_elected: bool) -> None:
    """Takes over this replica's place in the latest metadata."""
    partition.is_adding, partition.may_be_elected = is_adding, may_be_elected
    end_copy(partition)
    if partition.log.config.compact:
        note_compaction(partition.log)


def note_compaction(log: PartitionLog) -> None:
    """Lists a log in the cleaner's checkpoint, because a copy has gaps before its own first cleaning."""
    if log.first_dirty_offset < 0:
        log.first_dirty_offset = log.log_start_offset


def is_copying(partition: Partition) -> bool:
    return partition.log.copy_mark is not None or _is_added(partition)


def end_copy(partition: Partition) -> None:
    """Removes a mark that has no effect any more."""
    log = partition.log
    if log.copy_mark is not None and log.durable_offset >= log.copy_mark.end_offset and not _is_added(partition):
        with suppress(KafkaStorageError):  # logged by the log directory
            log.set_copy_mark(None)


def prepare_copy(partition: Partition, *, high_watermark: int, log_start_offset: int, now_ms: int) -> None:
    """To be called with the leader's offsets, before its response is appended to an empty or copying log.

    Raises KafkaStorageError, and DiskWaitError if the records have to be fetched again.
    """
    log, mark = partition.log, partition.log.copy_mark
    source = partition.leader_id, partition.leader_epoch
    is_added = _is_added(partition)
    is_unfinished = mark is not None and log.log_end_offset < mark.end_offset
    if mark is not None and (is_unfinished or is_added) and _has_same_source(partition, mark):
        log.set_copy_mark(CopyMark(*source, mark.end_offset))
    elif _is_empty(log):
        _begin_copy(partition, high_watermark)
    elif not (is_unfinished or is_added):
        return
    elif reason := _reason_to_keep(partition, mark if is_unfinished else None, high_watermark):
        if is_unfinished:
            logger.warning("%s: log is continued and may have deleted keys, because %s", log.topic_partition, reason)
        log.set_copy_mark(CopyMark(*source, 0) if is_added else None)
    else:
        log.begin_again(log_start_offset, now_ms=now_ms, wait=False)
        line = "%s: copy of a compacted log begins again, because tombstones may be gone, leader=%d leader_epoch=%d"
        logger.warning(line, log.topic_partition, *source)
        raise CopyDroppedError(f"{log.topic_partition} begins again")


def _is_added(partition: Partition) -> bool:
    """The other replicas may have removed tombstones even if the topic is not compacted now."""
    log = partition.log
    return partition.is_adding and (log.config.compact or log.first_dirty_offset >= 0)


def _is_empty(log: PartitionLog) -> bool:
    return log.log_end_offset == log.log_start_offset


def _has_same_source(partition: Partition, mark: CopyMark) -> bool:
    return mark.leader_id == partition.leader_id and mark.leader_epoch + 1 >= partition.leader_since_epoch


def _begin_copy(partition: Partition, high_watermark: int) -> None:
    log, mark = partition.log, CopyMark(partition.leader_id, partition.leader_epoch, high_watermark)
    needs_mark = _is_added(partition) or (log.config.compact and log.log_end_offset < high_watermark)
    if needs_mark and log.awaits_directory_sync:
        # After a power cut, removed segments must not be back beside the new mark.
        raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
    log.set_copy_mark(mark if needs_mark else None)


def _reason_to_keep(partition: Partition, mark: CopyMark | None, high_watermark: int) -> str | None:
    log = partition.log
    if partition.may_be_elected:
        return "it may be elected"
    if log.log_end_offset >= high_watermark:
        return "it may join the ISR now"
    if mark is not None and log.latest_epoch > mark.leader_epoch:
        return "another release has appended to it, and may have led"
    return None if log.config.compact or _is_added(partition) else "its topic is no longer compacted"
