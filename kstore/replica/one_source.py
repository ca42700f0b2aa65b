"""A follower copies the old part of a compacted log from one leader, or begins again (rule one-source).

Replicas compact at different times. The first leader may still have a value whose tombstone the next one has removed.
The old part ends at the leader's high watermark when the copy begins, because rule all-have-it keeps later tombstones.
One leader is safe, because it removes a value in an earlier cleaning than its tombstone (rule own-run-first).
"""

import logging

from kstore.errors import DiskWaitError
from kstore.log.storage.copy_mark import CopyMark
from kstore.replica.partition import Partition

logger = logging.getLogger(__name__)


class CopyDroppedError(DiskWaitError):
    """The log is empty now, so the response does not continue it."""


def prepare_copy(partition: Partition, *, high_watermark: int, log_start_offset: int, now_ms: int) -> None:
    """To be called with the leader's offsets, before its response is appended to an empty or marked log.

    Raises KafkaStorageError, and DiskWaitError if the records have to be fetched again.
    """
    log, mark = partition.log, partition.log.copy_mark
    source = partition.leader_id, partition.leader_epoch
    if mark is not None and (log.log_end_offset >= mark.end_offset or (mark.leader_id, mark.leader_epoch) == source):
        return
    if not log.config.compact or log.log_end_offset >= high_watermark:
        log.set_copy_mark(None)
    elif log.log_end_offset == log.log_start_offset:
        if log.durability.is_blocking:
            # After a power cut, removed segments must not be back beside the new mark.
            raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
        log.set_copy_mark(CopyMark(*source, high_watermark))
    elif mark is None:
        return
    elif mark.leader_id == partition.leader_id and mark.leader_epoch + 1 >= partition.leader_since_epoch:
        log.set_copy_mark(CopyMark(*source, mark.end_offset))
    elif partition.may_be_elected or log.latest_epoch > mark.leader_epoch:
        # Records of a later epoch were appended by a program that does not know the mark, and it may have led.
        log.set_copy_mark(None)
    else:
        log.begin_again(log_start_offset, now_ms=now_ms, wait=False)
        logger.warning(
            "%s: copy of a compacted log begins again, because this leader may lack its tombstones, leader=%d"
            " leader_epoch=%d",
            log.topic_partition,
            *source,
        )
        raise CopyDroppedError(f"{log.topic_partition} begins again")
