"""Truncates a log for `Log.truncate_to`. Unlike a follower, a program may name any offset of its log.

A follower that loses a marker fetches it again. Nothing would end the transaction here, and it would hide all later
records from readers at read_committed. So a truncation that separates a transaction from its marker is refused.
"""

from collections.abc import Callable
from typing import NamedTuple

from kstore.embedded.reading.reader import check_range
from kstore.errors import InvalidTxnStateError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_replay import transactions_across
from kstore.log.producers.producer_state import ProducerState
from kstore.log.recoveries import lower_flushed_offset, note_truncation
from kstore.replica.partition import Partition


class Cut(NamedTuple):
    """The new end of a log. Compaction may have removed the offsets from `stored_end` up to it."""

    end_offset: int
    stored_end: int
    # True if the log begins again at its start offset, without its producers.
    is_full: bool


class Truncation:
    """Removes the batch that contains `offset`, and all later ones. Its methods run while the log does not change.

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
            is_full = end_offset < log.log_start_offset or self._splits_deleted_transaction(log, end_offset)
        except OSError as error:
            raise log.log_dir.io_error(f"looking up offset {offset} of {log.topic_partition}", error) from error
        return Cut(end_offset, segment.base_offset if last is None else last.last_offset + 1, is_full)

    def _splits_deleted_transaction(self, log: PartitionLog, end_offset: int) -> bool:
        """Raises InvalidTxnStateError if records of such a transaction would remain."""
        producers = ProducerState(log.topic_partition, log.directory)
        split = transactions_across(producers, log.segments, log.log_start_offset, end_offset)
        if split and end_offset > log.log_start_offset:
            first_offset = max(min(each.start for each in split), log.log_start_offset)
            marker_offset = max(each[-1] for each in split)
            raise InvalidTxnStateError(
                f"{log.topic_partition} is not truncated to offset {self._offset}, because a transaction would lose its"
                f" marker at offset {marker_offset}, and would hide all later records. Truncate to {marker_offset + 1}"
                f" to keep the transaction, or to {first_offset} to remove it"
            )
        return bool(split)

    def run(self, cut: Cut | None, *, raises_epoch: bool = False) -> None:
        if cut is None:
            return
        log = self.partition.log
        try:
            note_truncation(log.directory.path, cut.end_offset, raises_epoch=raises_epoch)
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
