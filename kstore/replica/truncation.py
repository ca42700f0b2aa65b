"""The offset to which a follower truncates its log when it has diverged from the leader (rule truncation-point;
KIP-101, KIP-279).

AbstractFetcherThread.scala, getOffsetTruncationState.
"""

from kstore.log.partition.leader_epoch import EpochEndOffset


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
