"""A follower copies the old part of a compacted log from one leader, or begins again (rule one-source).

Replicas compact at different times. The first leader may still have a value whose tombstone the next one has removed.
The old part ends at the leader's high watermark when the copy begins, because rule all-have-it keeps later tombstones.
One leader is safe, because it removes a value in an earlier cleaning than its tombstone (rule own-run-first).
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
    """Takes over this replica's place in the latest metadata. Raises KafkaStorageError.

    A settled replica that is being added was removed in between, and no cleaner has waited for it since.
    """
    log = partition.log
    partition.is_adding, partition.may_be_elected = is_adding, may_be_elected
    if not is_adding:
        with suppress(KafkaStorageError):  # a full disk must not cost the role
            log.set_settled(log.config.compact)
    elif may_be_elected or _is_empty(log):
        log.set_settled(False)
    elif log.is_settled:
        log.mark_cut(log.log_end_offset + 1)


def prepare_copy(partition: Partition, *, high_watermark: int, log_start_offset: int, now_ms: int) -> None:
    """To be called with the leader's offsets, before its response is appended to an empty or marked log.

    Raises KafkaStorageError, and DiskWaitError if the records have to be fetched again.
    """
    log, mark = partition.log, partition.log.copy_mark
    source = partition.leader_id, partition.leader_epoch
    if mark is not None and log.log_end_offset >= mark.end_offset:
        mark = None  # It has no effect any more.
    if mark is not None and _has_same_source(partition, mark):
        log.set_copy_mark(CopyMark(*source, mark.end_offset))
    elif _is_empty(log):
        _begin_copy(partition, high_watermark)
    elif mark is None:
        return
    elif reason := _reason_to_keep(partition, mark, high_watermark):
        logger.warning("%s: log is continued and may have deleted keys, because %s", log.topic_partition, reason)
        log.set_settled(log.is_settled and not partition.is_adding)
        log.set_copy_mark(None)
    else:
        log.begin_again(log_start_offset, now_ms=now_ms, wait=False)
        line = "%s: copy of a compacted log begins again, because tombstones may be gone, leader=%d leader_epoch=%d"
        logger.warning(line, log.topic_partition, *source)
        raise CopyDroppedError(f"{log.topic_partition} begins again")


def _is_empty(log: PartitionLog) -> bool:
    return log.log_end_offset == log.log_start_offset


def _has_same_source(partition: Partition, mark: CopyMark) -> bool:
    return mark.leader_id == partition.leader_id and mark.leader_epoch + 1 >= partition.leader_since_epoch


def _begin_copy(partition: Partition, high_watermark: int) -> None:
    log, mark = partition.log, CopyMark(partition.leader_id, partition.leader_epoch, high_watermark)
    has_old_part = log.config.compact and log.log_end_offset < high_watermark
    if has_old_part and log.durability.is_blocking:
        # After a power cut, removed segments must not be back beside the new mark.
        raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
    log.set_settled(log.is_settled and not partition.is_adding)
    log.set_copy_mark(mark if has_old_part else None)


def _reason_to_keep(partition: Partition, mark: CopyMark, high_watermark: int) -> str | None:
    log = partition.log
    if partition.may_be_elected:
        return "it may be elected"
    if log.log_end_offset >= high_watermark:
        return "it may join the ISR now"
    if log.latest_epoch > mark.leader_epoch:
        return "another release has appended to it, and may have led"
    return None if log.config.compact else "its topic is no longer compacted"
