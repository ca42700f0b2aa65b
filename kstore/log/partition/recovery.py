"""Recovery of a log after an unclean shutdown.

Batches below the recovery point were fsynced and are trusted. From there on the CRC of every batch is checked, and the
log is truncated at the first batch that is torn or damaged. If that batch had been flushed, a crash cannot explain the
damage, so the removed bytes are kept beside the log (`damaged_end`). A log without other replicas always keeps the
segments after the cut there.

The same pass rebuilds indexes, leader epochs, transaction index and producer state from the batch headers. A batch is
never read into memory as a whole, because a damaged header may claim the rest of the segment as its size
(LogSegment.recover, LogLoader.recoverLog; rules producer-state and recovery-bounds).
"""

import logging
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property

from kstore._native.log.replay import SegmentRecovery
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.partition.known_loss import refuse_cut
from kstore.log.partition.leader_epoch import FoundEpochs, LeaderEpochCache
from kstore.log.partition.load_options import LoadOptions
from kstore.log.producers.producer_replay import load_state, take_snapshot
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.damaged_end import keep_damaged_end, keep_segment
from kstore.log.segment.end_verdict import EndState, Writer, flushed_offset_of, judge_end
from kstore.log.segment.gap_verdict import collect_facts, judge_gap
from kstore.log.segment.segment import Segment
from kstore.log.segment.segments import Segments
from kstore.log.segment.torn_writes import Rest, start_of_zeros
from kstore.log.storage.cleaner_notes import CleanerNotes
from kstore.log.storage.delay import Delay
from kstore.log.storage.directory import DELETED_SUFFIX, FUTURE_DIR_SUFFIX
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Header
from kstore.log.storage.log_dir import DeletedFiles
from kstore.log.storage.lost_pages import has_failed, restore_lost_pages

logger = logging.getLogger(__name__)

# Recovery of a segment of this size takes long enough for a log line of its own.
LARGE_SEGMENT_BYTES = 256 * 1024 * 1024
TORN = "a crash has left an unflushed append incomplete"


class SegmentOverflowError(Exception):
    """A segment whose offsets do not fit its indexes, written before Kafka 1.1 (KAFKA-6264). It must be split."""

    def __init__(self, segment: Segment) -> None:
        super().__init__(f"segment {segment.base_offset} has offsets beyond {segment.last_possible_offset}")
        self.segment = segment


def is_unflushed(options: LoadOptions, segments: Segments, segment: Segment) -> bool:
    """True if the segment may have changed between the last checkpointed flush and a crash."""
    following = segments.higher(segment.base_offset)
    return not options.clean_shutdown and (following is None or following.base_offset > options.recovery_point)


class Recovery:
    """Changes `segments`, `state` and `epochs` until they fit the batches on disk.

    Records below `recovery_point` had been fsynced. After a clean shutdown that holds for all records, but not for
    preallocated space.
    """

    def __init__(
        self,
        options: LoadOptions,
        segments: Segments,
        state: ProducerState,
        epochs: LeaderEpochCache,
        notes: CleanerNotes,
        log_start_offset: int,
    ) -> None:
        self._options = options
        self.directory = options.directory
        self.log_dir = options.log_dir
        self.topic_partition = options.topic_partition
        self.config = options.config
        self.recovery_point = options.recovery_point
        self._writer = Writer.CLOSED if options.clean_shutdown else Writer.CRASHED
        self._is_only_copy = not (options.marks_gap or self.directory.path.endswith(FUTURE_DIR_SUFFIX))
        self.now_ms = options.now_ms
        self.segments = segments
        self.state = state
        self.epochs = epochs
        self._found_epochs = FoundEpochs(epochs)
        # Below this offset, records are deleted or the file has their epochs (rule epoch-before-recovery-point).
        self._epochs_known_offset = max(log_start_offset, options.recovery_point if epochs.entries else 0)
        # True once files may have changed.
        self.has_run = False
        # True once offsets are missing within a segment, as compaction leaves them.
        self._has_gaps = False
        # The offsets between unflushed segments that compaction or a crash has removed, or before a damaged offset.
        self.doubtful_gaps: tuple[range, ...] = ()
        self._log_start_offset = log_start_offset
        self._gap_facts = collect_facts(
            log_start_offset,
            options.first_dirty_offset,
            notes,
            is_compacted=self.config.compact or None,
            is_replica=options.marks_gap,
        )

    @cached_property
    def _flushed_offset(self) -> int:
        return flushed_offset_of(self.directory.path, self.recovery_point, self._writer)

    def rebuild_indexes(self, segment: Segment) -> None:
        """Rebuilds missing or damaged indexes of a segment, up to its first damaged batch."""
        self.has_run = True
        # Use a temporary producer state to rebuild the transaction index. The log's own comes from its latest snapshot.
        state = ProducerState(self.topic_partition, self.directory)
        load_state(state, self.segments, segment.base_offset, self._log_start_offset, now_ms=self.now_ms)
        segment.become_writable()
        # Only the end of the log is truncated. Damage before it stays, and reads report it.
        self._read_segment(segment, segment.base_offset, state, truncate=segment is self.segments.active)
        segment.write_last_time_entry()
        segment.flush_indexes()
        segment.become_sealed()

    def recover(self, recovery_point: int) -> None:
        """Checks all batches from the recovery point on, and truncates the log at the first damaged one.

        A damaged batch in a segment below the log start does not truncate the log. Its segment and those before it are
        removed instead.
        """
        self.has_run = True
        unflushed = self.segments.starting_from(recovery_point)
        first_offset = max(recovery_point, unflushed[0].base_offset)
        if first_offset > unflushed[0].base_offset:
            unflushed[0].open_indexes_before_recovery()
        self.state.snapshots.distrust_after(first_offset)
        load_state(self.state, self.segments, first_offset, self._log_start_offset, now_ms=self.now_ms)
        before = self.segments.lower(first_offset)
        if before is not None and unflushed[0].base_offset == first_offset:
            # Complete the indexes of the previous segment. If it was sealed after the last flush, its batches are
            # durable, but its indexes may not be.
            self._complete_indexes(before, first_offset)
        for index, segment in enumerate(unflushed):
            # Small segments are logged at DEBUG, because there may be thousands. The log manager reports progress.
            logger.log(
                logging.INFO if segment.size > LARGE_SEGMENT_BYTES else logging.DEBUG,
                "%s: recovering segment %d from offset %d (%d of %d)",
                self.topic_partition,
                segment.base_offset,
                max(first_offset, segment.base_offset),
                index + 1,
                len(unflushed),
            )
            segment.become_writable()
            if segment.base_offset > first_offset:
                self.state.map_end_offset = segment.base_offset
                take_snapshot(self.state, self.log_dir)
            removed, end_offset = self._read_segment(segment, max(first_offset, segment.base_offset), self.state)
            if self._write_indexes(segment) and segment is not unflushed[-1]:
                segment.become_sealed()
            following = unflushed[index + 1 :]
            if not removed and not self._has_lost_records(end_offset, following):
                continue
            if following and following[0].base_offset <= self._log_start_offset:
                # Remove the segments up to the gap and continue, because the missing records are below the log start.
                self._remove(self.segments.between(0, following[0].base_offset), keep_files=False)
                continue
            if following:
                self._remove_after(end_offset, following)
            break
        self.epochs.flush_if_space()

    def _remove_after(self, end_offset: int, following: list[Segment]) -> None:
        if not self._is_known_power_cut(end_offset):
            self.log_dir.record_lost_batches()
        level = logging.INFO if self._is_cut_by_power(end_offset) else logging.WARNING
        self._remove(following, keep_files=self._is_only_copy or end_offset < self._flushed_offset, level=level)

    def _complete_indexes(self, segment: Segment, end_offset: int) -> None:
        """Completes the indexes of a sealed segment that ends at `end_offset`. Its batches are trusted."""
        segment.become_writable()
        self._read_segment(segment, end_offset, self.state, truncate=False)
        if self._write_indexes(segment):
            segment.become_sealed()

    def _write_indexes(self, segment: Segment) -> bool:
        """False if the disk is full. The entries then stay in memory until a flush, and the log can be read."""
        segment.write_last_time_entry()
        try:
            segment.flush_indexes()
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self.log_dir.io_error(f"writing the indexes of {self.topic_partition}", error)
            return False
        return True

    def _has_lost_records(self, end_offset: int, following: list[Segment]) -> bool:
        """True if records are missing between `end_offset` and the next segment.

        A power loss may keep the name of a segment and lose the records before it. Compaction also removes offsets,
        even if the log has another policy by now.
        """
        if not following or following[0].base_offset <= end_offset:
            return False
        facts = self._gap_facts._replace(has_inner_gaps=self._has_gaps)
        if not judge_gap(following[0].base_offset - 1, facts).is_damage:
            if self.log_dir.may_have_lost_pages:
                self.doubtful_gaps += (range(end_offset, following[0].base_offset),)
            return False
        missing = self.topic_partition, end_offset, following[0].base_offset - 1
        if self._is_cut_by_power(end_offset):
            logger.info("%s: a power cut has removed the unacknowledged records at offsets %d to %d", *missing)
        else:
            logger.warning("%s: records at offsets %d to %d are lost", *missing)
        return True

    def _is_unacknowledged(self, offset: int) -> bool:
        """True if the log flushes what it acknowledges, and nothing shows that a flush has passed this offset."""
        is_durable = self._writer is Writer.CRASHED and self.config.flush_messages == 1
        return is_durable and offset >= max(self._flushed_offset, self._options.durable_offset)

    def _is_cut_by_power(self, offset: int) -> bool:
        """True if a power cut explains why the log ends here. Only a broker in a cluster can rule one out."""
        return self._is_unacknowledged(offset) and (self.log_dir.may_have_lost_pages or not self._options.marks_gap)

    def _is_known_power_cut(self, offset: int) -> bool:
        """As `_is_cut_by_power`, in a cluster whose elections already allow for such an end of this broker's logs."""
        return self.log_dir.may_have_lost_pages and self._is_unacknowledged(offset)

    def _read_segment(
        self, segment: Segment, from_offset: int, state: ProducerState, *, truncate: bool = True
    ) -> tuple[int, int]:
        """Checks all batches from `from_offset` on and rebuilds what is derived from them.

        Returns the number of bytes behind the last valid batch, and the offset after that batch.
        """
        position = segment.prepare_recovery(from_offset, self.recovery_point)
        if has_failed(self.log_dir.path):
            restore_lost_pages(f"{self.directory.path}/{segment.file_names()[0]}", position)
        checked = segment.records.check(position)
        headers, recovered = iter(checked), SegmentRecovery(segment, state, position, from_offset, self.now_ms)
        error: CorruptRecordError | None = None
        last_gap, had_gaps = None, False
        while True:
            batch = self._next_odd_batch(segment, recovered, headers)
            if recovered.position > position:
                last_gap = None
            position, next_offset = recovered.position, recovered.next_offset
            if batch is None:
                break
            last_offset = batch.last_offset
            if last_offset > segment.last_possible_offset and self._fits_neighbours(segment, batch, next_offset):
                raise SegmentOverflowError(segment)
            if not next_offset <= batch.base_offset <= last_offset <= segment.last_possible_offset:
                error = CorruptRecordError(
                    f"batch at position {position} has the offsets {batch.base_offset} to {last_offset},"
                    f" expected {next_offset} or more"
                )
                break
            is_gap = batch.base_offset > max(next_offset, self._log_start_offset)
            last_gap = None
            if is_gap and (position == 0 or next_offset > segment.base_offset):
                last_gap, had_gaps = range(next_offset, batch.base_offset), self._has_gaps
                self._has_gaps = True
            if last_offset >= self._epochs_known_offset:
                self._found_epochs.add(batch)
            recovered.add(batch)
            position = recovered.position
        state.map_end_offset = max(state.map_end_offset, next_offset)
        removed = 0
        if last_gap and error and truncate and not had_gaps:
            refuse_cut(self._options, last_gap.start)  # The batch before the cut has a raised offset.
        if position < segment.size:
            removed = self._end_segment(segment, position, next_offset, error, checked.error, truncate=truncate)
        is_log_end = truncate and (removed or segment is self.segments.active)
        if last_gap and is_log_end and (error or not had_gaps):
            self.doubtful_gaps += (last_gap,)  # No later batch shows whether the offset of the last one is right.
        return removed, next_offset

    def _end_segment(
        self, segment: Segment, position: int, next_offset: int, wrong_offsets: object, fault: object, *, truncate: bool
    ) -> int:
        """Acts on the verdict on the bytes from `position` on. Returns their number, or 0 for spare zeros."""
        verdict = judge_end(segment.records, position, next_offset, self._writer, self._flushed_offset)
        size, following = segment.size - position, self.segments.higher(segment.base_offset)
        is_complete = verdict.lost_until is None if following is None else next_offset == following.base_offset
        if verdict.rest is Rest.ZEROS and is_complete:
            level = logging.INFO if verdict.state is EndState.SPARE or following is not None else logging.WARNING
            logger.log(level, "%s: removing %d zeros after offset %d", self.topic_partition, size, next_offset - 1)
            segment.truncate_at(position)
            if following is not None:
                segment.records.flush()  # The log syncs only the truncation of its active segment.
            return 0
        if not truncate and next_offset >= self.recovery_point and is_unflushed(self._options, self.segments, segment):
            return size  # `recover` comes to this end next, and judges it.
        is_torn = truncate and verdict.state is not EndState.DAMAGED
        reason = TORN if is_torn else wrong_offsets or fault or "not a record batch"
        count, last_offset = _count_batches_after(segment, position)
        if count:
            reason = f"{reason}; {count} batches up to offset {last_offset} follow {'it' if is_torn else 'the damage'}"
        line, level = "%s: segment %d ends at position %d of %d: %s", logging.WARNING if is_torn else logging.ERROR
        is_explained = self._is_cut_by_power if verdict.needs_more_than_kill else self._is_unacknowledged
        if is_torn and is_explained(next_offset):
            level = logging.INFO
        logger.log(level, line, self.topic_partition, segment.base_offset, position, segment.size, reason)
        if not truncate:
            segment.is_time_confirmed = False
            self.log_dir.request_check(self.topic_partition, segment.base_offset)
            return size
        if following is None or following.base_offset > max(next_offset, self._log_start_offset):
            refuse_cut(self._options, next_offset)
        # No checksum covers wrong offsets, so they do not show whether the batch had been flushed.
        if not is_torn and (verdict.lost_until or wrong_offsets or self._writer is Writer.CLOSED):
            keep_damaged_end(self.directory, segment, position)
        if verdict.needs_more_than_kill and not (is_torn and self._is_known_power_cut(next_offset)):
            self.log_dir.record_lost_batches()
        segment.truncate_at(position)
        return size

    def _next_odd_batch(self, segment: Segment, recovered: SegmentRecovery, headers: Iterator[Header]) -> Header | None:
        """Recovers the batches before the next one with a gap, wrong offsets or a new leader epoch, and returns that.

        None after the last valid batch. Raises UnsupportedForMessageFormatError for messages of format 0 or 1.
        """
        try:
            return recovered.add_ordinary(headers, self._found_epochs.max_known_epoch, self._epochs_known_offset)
        except UnsupportedForMessageFormatError as error:
            if error.position is None or segment.holds_old_message(error.position):
                raise
            return None

    def _fits_neighbours(self, segment: Segment, batch: Header, next_offset: int) -> bool:
        """False if damage explains a base offset that is too large for its segment."""
        following = self.segments.higher(segment.base_offset)
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
            for header in segment.records.batch_headers(batch.position + batch.size_in_bytes, segment.size):
                return header.base_offset > batch.last_offset
        if following is not None:
            return following.base_offset > batch.last_offset
        return (batch.base_offset ^ next_offset).bit_count() > 1

    def remove(self, segments: list[Segment], *, keep_files: bool) -> None:
        """Removes segments whose records are lost. With `keep_files` their `.log` files are kept as `.damaged`."""
        if segments:
            self.log_dir.record_lost_batches()
            self._remove(segments, keep_files=keep_files)

    def _remove(self, segments: list[Segment], *, keep_files: bool, level: int = logging.WARNING) -> None:
        names = []
        for segment in segments:
            logger.log(level, "%s: removing segment %d", self.topic_partition, segment.base_offset)
            self.segments.remove(segment)
            if keep_files and start_of_zeros(segment.records) > 0:
                keep_segment(self.directory, segment)
            for name in segment.file_names():
                if self.directory.rename(name, name + DELETED_SUFFIX):
                    names.append(name + DELETED_SUFFIX)
            segment.drop_handles()
            snapshot = self.state.snapshots.mark_deleted(segment.base_offset)
            if snapshot is not None:
                names.append(snapshot)
        # Sync the directory, so that after a power loss the old names do not appear beside segments written now.
        self.directory.sync()
        if names:
            delay = Delay(self.now_ms, self.config.file_delete_delay_ms)
            self.log_dir.files_to_unlink.append(DeletedFiles(self.directory, names, delay))


def _count_batches_after(segment: Segment, position: int) -> tuple[int, int]:
    """Number and last offset of the batches after the damaged one at `position`, found by their headers."""
    count = last_offset = -1
    try:
        for header in segment.records.batch_headers(position, segment.size):
            count += 1
            last_offset = header.last_offset
    except CorruptRecordError, UnsupportedForMessageFormatError:
        pass
    return max(count, 0), last_offset
