"""Completes a log from that of another replica, while neither leads (rule compare-before-leading).

The other replica may be stale, even with a later leader epoch. So this log gives way only to records below the other
one's high watermark, and otherwise only grows.
"""

from contextlib import nullcontext

from kstore._native.checks.sound_part import sound_part
from kstore.errors import KafkaError
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.partition import Partition
from kstore.replica.truncation import truncation_offset


def complete_log(partition: Partition, result: FetchResponse.PartitionData, now_ms: int) -> bool:
    """Applies the answer to `peer_questions.tail_of`, and returns true if the log end has changed.

    Raises KafkaError, and DiskWaitError if the call has to be repeated after a sync.
    """
    log, end_offset = partition.log, partition.log.log_end_offset
    if result.records:
        with log.log_dir.space.loan_for_append(len(result.records)) if log.log_dir.space.is_short else nullcontext():
            _append(partition, result, now_ms)
    elif lacks_committed_records(partition, result):
        if (other_end := _diverging_end(result)) is not None:
            partition.truncate_to_diverging(other_end, now_ms=now_ms, wait=False)
        elif result.log_start_offset > end_offset:
            log.begin_again(result.log_start_offset, now_ms=now_ms, wait=False)
    # Records that the other replica has deleted must not return.
    if log.log_start_offset < result.log_start_offset <= _common_end(partition, result):
        log.update_high_watermark(max(log.high_watermark, result.log_start_offset))
        log.maybe_increment_log_start_offset(result.log_start_offset)
    return log.log_end_offset != end_offset


def lacks_committed_records(partition: Partition, result: FetchResponse.PartitionData) -> bool:
    """True if the high watermark of the other replica lies above the records that both logs have."""
    return result.high_watermark > _common_end(partition, result)


def _common_end(partition: Partition, result: FetchResponse.PartitionData) -> int:
    log, other_end = partition.log, _diverging_end(result)
    if other_end is None:
        return log.log_end_offset
    return truncation_offset(other_end, log.epoch_end_offset(other_end.epoch), log.log_end_offset)


def _diverging_end(result: FetchResponse.PartitionData) -> EpochEndOffset | None:
    diverging = result.diverging_epoch
    return EpochEndOffset(diverging.epoch, diverging.end_offset) if diverging.epoch >= 0 else None


def _append(partition: Partition, result: FetchResponse.PartitionData, now_ms: int) -> None:
    log, epoch, records = partition.log, partition.leader_epoch, bytes(result.records or b"")
    size, _ = sound_part(records, log.log_end_offset)
    try:
        log.append_as_follower(records, size=size, leader_epoch=epoch, now_ms=now_ms, wait=False)
    except KafkaError as error:
        if not partition.restart_log_for(error, result.log_start_offset, now_ms):
            raise
        log.append_as_follower(records, size=size, leader_epoch=epoch, now_ms=now_ms, wait=False)
