"""The offset to which a follower truncates its log when it has diverged from the leader (rule truncation-point;
KIP-101, KIP-279).

AbstractFetcherThread.scala, getOffsetTruncationState.
"""

from kstore.errors import KafkaError
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.partition.partition_log import PartitionLog, UnexpectedAppendOffsetError


def truncation_offset(leader_end: EpochEndOffset, own_end: EpochEndOffset, log_end_offset: int) -> int:
    """The offset to truncate the follower's log to. `leader_end` is the end of an epoch at the leader, `own_end` the
    end of that epoch in our log.

    If our log does not have that epoch, `own_end` is the end of our largest epoch below it. The follower truncates
    there and fetches again, because that epoch may have diverged too.
    """
    if own_end.end_offset < 0:
        # Our log has no epochs at all, so only the leader's end counts.
        return min(leader_end.end_offset, log_end_offset)
    if own_end.epoch != leader_end.epoch:
        return min(own_end.end_offset, log_end_offset)
    return min(leader_end.end_offset, own_end.end_offset, log_end_offset)


def restart_at_first_batch(
    log: PartitionLog, error: KafkaError, leader_start_offset: int, *, now_ms: int, wait: bool
) -> bool:
    """Handles the error of an append. True if the log has started again, so that the append can be repeated.

    The first batch at the leader's log start may begin below it. A log without any record that the leader still has
    starts again at that batch (rule log-start-inside-batch). Kafka does this for an empty log only, and stops
    replicating if records were deleted that lay in other batches on both brokers.

    Raises KafkaStorageError, and without `wait` DiskWaitError.
    """
    if not isinstance(error, UnexpectedAppendOffsetError) or error.last_offset < log.log_end_offset:
        return False
    if log.log_end_offset not in (log.log_start_offset, leader_start_offset):
        return False
    log.truncate_fully_and_start_at(error.first_offset, now_ms=now_ms, wait=wait)
    return True
