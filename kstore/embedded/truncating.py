"""Truncates a log for `Log.truncate_to`. Unlike a follower, a program may name any offset of its log.

A follower that loses a marker fetches it again. Nothing would end the transaction here, and it would hide all later
records from readers at read_committed. So a truncation that separates a transaction from its marker is refused.
So is one within a batch, because it would remove the earlier records of that batch too.
"""

from collections.abc import Callable
from typing import NamedTuple

from kstore.embedded.reading.reader import check_range
from kstore.errors import InvalidTxnStateError, OffsetOutOfRangeError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_replay import transactions_across
from kstore.log.producers.producer_state import ProducerState
from kstore.log.recoveries import Kind, begin_recoveries, lower_flushed_offset, note_loss
from kstore.replica.partition import Partition


class Cut(NamedTuple):
    """The new end of a log. Compaction may have removed the offsets from `stored_end` up to it."""

    end_offset: int
    stored_end: int
    # True if the log begins again at its start offset, without its producers.
    is_full: bool


class Truncation:
    """Removes the records from `offset` on. Its methods run while the log does not change.

    They raise OffsetOutOfRangeError, InvalidTxnStateError, KafkaStorageError and CorruptRecordError.
    """

    def __init__(self, partition: Partition, offset: int, now_ms: int, on_truncated: Callable[[int], None]) -> None:
        self.partition = partition
        self.now_ms = now_ms
        # The end of the log afterwards.
        self.end_offset = offset
        self._offset = offset
        self._on_truncated = on_truncated

    def find_cut(self) -> Cut | None:
        """None if there is nothing to remove."""
        log, offset = self.partition.log, self._offset
        check_range(log.topic_partition, offset, log.log_start_offset, log.log_end_offset)
        if offset == log.log_end_offset:
            return None
        segment = log.segments.floor(offset) or log.segments.first
        try:
            found = segment.translate_offset(offset)
            end_offset = offset if found is None else min(offset, found.base_offset)
            last = segment.batch_before(end_offset)
            split = _split_at(log, end_offset) if end_offset >= log.log_start_offset else []
            if split and end_offset > log.log_start_offset:
                raise self._refusal(split)
            if found is not None and (first_offset := max(end_offset, log.log_start_offset)) < offset:
                raise OffsetOutOfRangeError(
                    f"{log.topic_partition} is not truncated to offset {offset}, because the offsets {first_offset} to"
                    f" {found.last_offset} are stored as one batch. Truncate to {found.last_offset + 1} to keep the"
                    f" batch, or to {first_offset} to remove it"
                )
        except OSError as error:
            raise log.log_dir.io_error(f"looking up offset {offset} of {log.topic_partition}", error) from error
        # If retention has deleted the first records of a split transaction, its state has to go with the whole log.
        is_full = end_offset < log.log_start_offset or bool(split)
        return Cut(end_offset, segment.base_offset if last is None else last.last_offset + 1, is_full)

    def _refusal(self, split: list[range]) -> InvalidTxnStateError:
        """Transactions overlap, so the nearest offsets that split none may be several transactions away."""
        log, above, below = self.partition.log, split, split
        higher = lower = self._offset
        while above:
            above = _split_at(log, higher := max(each.stop for each in above))
        while below and lower > log.log_start_offset:
            below = _split_at(log, lower := max(min(each.start for each in below), log.log_start_offset))
        return InvalidTxnStateError(
            f"{log.topic_partition} is not truncated to offset {self._offset}, because a transaction would lose its"
            f" marker at offset {split[0][-1]}, and would hide all later records. Truncate to {higher} to keep the"
            f" transaction, or to {lower} to remove it"
        )

    def run(self, cut: Cut | None, *, raises_epoch: bool = False) -> None:
        if cut is None:
            return
        log = self.partition.log
        try:
            # A continuous backup tells a truncation from an older copy of the log by this note.
            begin_recoveries(log.directory.path, max(log.latest_epoch, self.partition.leader_epoch))
            note_loss(log.directory.path, Kind.TRUNCATION, cut.end_offset, raises_epoch=raises_epoch)
            lower_flushed_offset(log.directory.path, cut.stored_end)
        except OSError as error:
            raise log.log_dir.io_error(f"noting the truncation of {log.topic_partition}", error) from error
        if cut.is_full:
            log.truncate_fully_and_start_at(log.log_start_offset, now_ms=self.now_ms)
        elif cut.stored_end < cut.end_offset:
            log.truncate_in_gap(cut.end_offset, cut.stored_end, now_ms=self.now_ms)
        else:
            log.truncate_to(cut.end_offset, now_ms=self.now_ms)
        self.end_offset = log.log_end_offset
        self._on_truncated(self.end_offset)

    def run_alone(self) -> None:
        """For a log without a metadata log of its own."""
        self.run(self.find_cut())


def _split_at(log: PartitionLog, offset: int) -> list[range]:
    producers = ProducerState(log.topic_partition, log.directory)
    return transactions_across(producers, log.segments, log.log_start_offset, offset)
