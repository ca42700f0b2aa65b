"""The log of one partition: open, retention, truncation, flush, close and delete (UnifiedLog.scala, LocalLog.scala).

One thread owns a log, so it needs no locks. Slow work is a job for another thread (`begin_flush`), or is queued in
`log_dir` (files to unlink). An I/O error takes the whole log directory offline. A full disk only refuses the operation.

`LogState` has all attributes. Appending and reading are native (`_native/log/log.pyx`).
"""

import logging
from contextlib import suppress
from functools import partial
from itertools import pairwise

from kstore._native.log.flush import Scope, begin_flush
from kstore._native.log.log import HIGH_WATERMARK, LOG_END, TXN_COMMITTED, FetchData
from kstore.errors import CorruptRecordError, InconsistentTopicIdError, KafkaStorageError, NotCachedError
from kstore.log.config import LogConfig
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    COPY_FILE,
    GAP_FILE,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    PARTIAL_FILE,
    PARTITION_METADATA,
    RECOVERY_POINT_CHECKPOINT,
    REMOVED_TOMBSTONE_FILE,
    TIERED_FILE,
)
from kstore.log.partition import damage, flush, log_reader, rolling
from kstore.log.partition.damage import UnexpectedAppendOffsetError
from kstore.log.partition.durability import Change
from kstore.log.partition.flush import wait_for_disk
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.future_timestamps import FutureWatch, latest_valid_timestamp
from kstore.log.partition.gaps import NO_GAP
from kstore.log.partition.load_options import LoadOptions
from kstore.log.partition.loading import load, write_partial
from kstore.log.partition.log_state import LogState
from kstore.log.partition.retention import SegmentFacts, deletable_segments, future_segments, next_expiry_ms
from kstore.log.producers.producer_replay import rebuild_producer_state, take_snapshot
from kstore.log.segment.segment import NOT_LOADED, Segment, create_segment
from kstore.log.segment.segment_reader import TimestampAndOffset
from kstore.log.segment.swaps import withdraw_swaps
from kstore.log.storage.cleaner_notes import NO_NOTES, CleanerNotes, write_notes
from kstore.log.storage.copy_mark import CopyMark
from kstore.log.storage.delay import Delay
from kstore.log.storage.directory import (
    DELETED_SUFFIX,
    LOG_SUFFIX,
    SWAP_SUFFIX,
    DiskDirectory,
    file_name,
    format_partition_metadata,
)
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import DeletedFiles, LogDir
from kstore.log.storage.reader_files import find_readers, sync_readers
from kstore.log.storage.tiered_note import TieredNote
from kstore.model import LONG_MAX, NO_LEADER, TopicPartition, uuid_to_text

logger = logging.getLogger(__name__)

# File descriptors that a truncation needs: three files of the segment, a snapshot, another segment and the directory.
TRUNCATION_DESCRIPTORS = 8
DEFAULT_DELETE_DELAY_MS = LogConfig().file_delete_delay_ms

__all__ = [
    "HIGH_WATERMARK",
    "LOG_END",
    "TXN_COMMITTED",
    "FetchData",
    "PartitionLog",
    "TimestampAndOffset",
    "UnexpectedAppendOffsetError",
]


class PartitionLog(LogState):
    __slots__ = ()

    # False in a shared log, which leaves each roll to an appender.
    rolls_itself = True

    aborted_in = log_reader.aborted_in
    attach_read_warmup = log_reader.attach_read_warmup
    offset_for_timestamp = log_reader.offset_for_timestamp
    collect_aborted_transactions = log_reader.collect_aborted_transactions
    attach_warmup = log_reader.attach_warmup
    warmup_view = log_reader.warmup_view

    check_gap = damage.check_gap
    end_of = damage.end_of
    damage_at = damage.damage_at
    may_have_gaps = damage.may_have_gaps
    on_active_segment_removed = damage.on_active_segment_removed
    on_missing_file = damage.on_missing_file
    on_failed_read = damage.on_failed_read
    request_check = damage.request_check

    wrong_offset_error = damage.wrong_offset_error
    postpone_roll = rolling.postpone_roll
    roll = rolling.roll
    roll_for = rolling.roll_for
    skip_to = rolling.skip_to

    prepare_append = flush.prepare_append
    begin_flush = begin_flush
    _begin_partial_flush = flush.begin_partial_flush
    _add_segments = flush.add_segments
    _snapshot_at_end = flush.snapshot_at_end
    _job_type = FlushJob
    flush = flush.flush

    @classmethod
    def open(
        cls,
        directory: Directory | str,
        topic_partition: TopicPartition,
        config: LogConfig,
        *,
        log_dir: LogDir | None = None,
        log_start_offset: int = 0,
        high_watermark: int | None = None,
        recovery_point: int = 0,
        clean_shutdown: bool = True,
        now_ms: int,
        topic_id: bytes | None = None,
        producer_id_expiration_ms: int = 24 * 60 * 60 * 1000,
        is_durable: bool = False,
        marks_gap: bool = False,
        first_dirty_offset: int = -1,
        durable_offset: int = 0,
    ) -> PartitionLog:
        """Loads the log in `directory`, with recovery unless `clean_shutdown`. An empty directory becomes an empty log.

        The offsets are those of the checkpoints. With `high_watermark`, a log start above both it and the log end is
        ignored. Raises OSError, UnsupportedForMessageFormatError, InconsistentTopicIdError.
        """
        if isinstance(directory, str):
            directory = DiskDirectory(directory)
        if log_dir is None:
            log_dir = LogDir(directory.parent)
        options = LoadOptions(
            directory,
            log_dir,
            topic_partition,
            config,
            log_start_offset,
            high_watermark,
            recovery_point,
            clean_shutdown,
            now_ms,
            producer_id_expiration_ms,
            is_durable,
            marks_gap,
            first_dirty_offset,
            durable_offset,
        )
        loaded = load(options)
        log = cls(options, loaded)
        log._cut_cleaner_notes(first_dirty_offset)
        if clean_shutdown and not (config.compact or marks_gap):
            log._note_checkpoint()  # No cleaning is under way, so a later gap is a loss (`collect_facts`).
        if loaded.is_new or loaded.recovered_from_crash:
            # A process that was killed may not have synced the files that it created.
            log.sync_before_append(Change.OWN_NAME)
        if loaded.has_unsynced_truncation:
            log.sync_before_append(Change.TRUNCATION)
        if loaded.is_new or loaded.has_unsynced_truncation:
            log.sync_soon()
        if config.remote_storage_enable:
            log.note_tiering(saw_switch=False)
        if topic_id is not None:
            log.assign_topic_id(topic_id)
        if log_dir.space.was_refused:
            # The next flush writes the index entries for which recovery found no space.
            log._durability.sealed = [each for each in log.segments if each.is_writable and each is not log._active]
        if f"{directory.path}/{log._active.file_names()[0]}" in log_dir.replayed_segments and not clean_shutdown:
            log.mark_all_durable()
        if loaded.recovered_from_crash and log.must_flush:
            # The records may be in the page cache only, and `flush.messages` hides them until they are on the disk.
            with suppress(KafkaStorageError):  # logged by the log directory; a background flush tries it again
                if (job := log.begin_flush()) is not None:
                    job.note = None  # The old note may prove that records are lost, and the caller has yet to read it.
                    job.run()
                    job.complete(now_ms)
        return log

    def mark_all_durable(self) -> None:
        """Notes that all segments of a loaded log are on the disk, so its first flush need not be direct."""
        self.mark_durable(self.log_end_offset, self._active, self._active.size)

    @property
    def is_as_closed(self) -> bool:
        """True if no file has changed since a clean shutdown."""
        return self._durability.end_offset == self.log_end_offset

    # --- identity and leader epochs ---

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Sets the topic id. Raises InconsistentTopicIdError if the log belongs to another topic of the same name."""
        if self.topic_id == topic_id:
            return
        if self.topic_id is not None:
            raise InconsistentTopicIdError(
                f"the log of {self.topic_partition} belongs to the topic with id {uuid_to_text(self.topic_id)},"
                f" not to {uuid_to_text(topic_id)}"
            )
        self.topic_id = topic_id
        self.write_topic_id()

    def write_topic_id(self) -> None:
        """Raises KafkaStorageError."""
        assert self.topic_id is not None
        content = format_partition_metadata(uuid_to_text(self.topic_id))
        self.sync_before_append(Change.IDENTITY)
        if self.log_end_offset > 0:
            # A job replaces the file with an fsync, because a torn file beside records would count as damage.
            self._durability.topic_id_file = content
            return
        try:
            self.directory.replace_file(PARTITION_METADATA, content, sync=False)
        except OSError as error:
            self._durability.topic_id_file = content  # The first append waits for another attempt.
            raise self.log_dir.io_error(f"writing partition metadata of {self.topic_partition}", error) from error

    def assign_epoch_start_offset(self, leader_epoch: int, offset: int) -> None:
        """Records the epoch of a newly elected leader (rule epoch-before-append)."""
        if self.leader_epoch_cache.assign(leader_epoch, offset):
            self.sync_before_append(Change.EPOCHS)

    def copy_epochs_from(self, other: LogState) -> None:
        """Copies the leader epochs of `other`, which has the same records. The records alone do not show an epoch in
        which nothing was appended."""
        if self.leader_epoch_cache.replace_entries(other.leader_epoch_cache.entries):
            self.sync_before_append(Change.EPOCHS)

    def copy_state_from(self, other: LogState) -> None:
        """Copies everything but the records, which are the same, from another log. Raises OSError."""
        self.copy_epochs_from(other)
        self.producer_state.copy_from(other.producer_state)
        self._update_first_unstable_offset()
        self.first_dirty_offset = other.first_dirty_offset
        self.store_cleaner_notes(other.cleaner_notes)
        if removed_tombstone := other.directory.read_file(REMOVED_TOMBSTONE_FILE):
            self.directory.write_file(REMOVED_TOMBSTONE_FILE, removed_tombstone)
        # A copy that began above offset 0 keeps its own mark, because its older snapshots lack the released producers.
        if other.partial_ms is not None:
            self.mark_partial(max(other.partial_ms, self.partial_ms or 0))
        elif self.log_start_offset == 0:
            self.end_partial()
        self.set_copy_mark(other.copy_mark)
        self.set_tiered_note(other.tiered_note)
        if self.copy_mark is not None or self.tiered_note is not None:
            wait_for_disk(self, wait=True)

    # --- unfinished copies (rule one-source) ---

    def set_copy_mark(self, mark: CopyMark | None) -> None:
        """The next append or truncation waits until the change is durable. Raises KafkaStorageError."""
        if mark == self.copy_mark:
            return
        try:
            if mark is None:
                self.directory.delete(COPY_FILE)
            else:
                with self.log_dir.space.loan():
                    self.directory.append_file(COPY_FILE, mark.encode(), 0)
        except OSError as error:
            raise self.log_dir.io_error(f"marking the copy of {self.topic_partition}", error) from error
        self.copy_mark = mark
        self._durability.has_copy_mark = mark is not None
        self.sync_before_append(Change.IDENTITY)

    def require_full_copy(self, end_offset: int) -> None:
        """Notes that the log loses old records below `end_offset`. Raises KafkaStorageError."""
        mark = self.copy_mark
        if self.config.compact and (mark is None or not mark.needs_full_copy or mark.end_offset < end_offset):
            end_offset = max(end_offset, mark.end_offset if mark else 0)
            self.set_copy_mark(CopyMark(NO_LEADER, self.latest_epoch, end_offset))

    def begin_again(self, offset: int, *, now_ms: int, wait: bool) -> None:
        """As `truncate_fully_and_start_at`, for records that are fetched again. A future replica drops them too."""
        self.generation += 1
        self.truncate_fully_and_start_at(offset, now_ms=now_ms, wait=wait)

    # --- the note of a tiered log (rule keep-note) ---

    def update_config(self, config: LogConfig) -> None:
        if config.remote_storage_enable and not self.config.remote_storage_enable:
            self.note_tiering(saw_switch=True)
            if self.partial_ms is not None:
                with suppress(KafkaStorageError):  # logged by the log directory
                    self._store_partial(self.partial_ms, is_new=True)
        elif config.is_tiering_turned_off:
            if self.config.remote_storage_enable:
                self.set_tiered_note(None)
            if self.partial_ms is not None:
                self._delete_partial()
        super().update_config(config)

    def note_tiering(self, *, saw_switch: bool) -> None:
        self.set_tiered_note(self.tiered_note or TieredNote(self.log_start_offset, saw_switch))

    def set_tiered_note(self, note: TieredNote | None) -> None:
        """The next append waits until the change is durable."""
        if note != self.tiered_note:
            self.tiered_note, self._durability.must_write_tiered_note = note, True
            self.producer_state.keeps_first_snapshot = self.may_be_tiered
            self.store_tiered_note()
            self.note_change()

    def store_tiered_note(self) -> None:
        """The broker repeats this after each change of the log, in case a full disk has refused the file."""
        if not self._durability.must_write_tiered_note:
            return
        note = self.tiered_note
        try:
            self.directory.delete(TIERED_FILE)
            if note is not None:
                with self.log_dir.space.loan():
                    self.directory.append_file(TIERED_FILE, note.encode(), 0)
        except OSError as error:
            self.log_dir.io_error(f"noting whether {self.topic_partition} is tiered", error)
            return
        self._durability.must_write_tiered_note = False
        self._durability.has_tiered_note = note is not None
        self.sync_before_append(Change.IDENTITY)

    @property
    def has_unexplained_note(self) -> bool:
        """True if the log has missed the end of tiering, or if its settings are older than the log."""
        return self.tiered_note is not None and not self.config.remote_storage_enable

    # --- tiered logs that lack records or producers (rule wait-briefly) ---

    def mark_partial(self, now_ms: int) -> None:
        """The next append or truncation waits until the mark is durable. Raises KafkaStorageError.

        Other logs only remember the time, because their broker may not have learned yet that they are tiered.
        """
        if self.may_be_tiered:
            self._store_partial(now_ms, is_new=self.partial_ms is None)
        self.partial_ms = now_ms

    def _store_partial(self, partial_ms: int, *, is_new: bool) -> None:
        try:
            with self.log_dir.space.loan():
                write_partial(self.directory, partial_ms)
        except OSError as error:
            raise self.log_dir.io_error(f"marking the log of {self.topic_partition} as partial", error) from error
        if is_new:
            self.sync_before_append(Change.NAMES)

    def end_partial(self) -> None:
        was_partial, self.partial_ms = self.partial_ms is not None, None
        if was_partial and self.config.remote_storage_enable:
            self._delete_partial()

    def _delete_partial(self) -> None:
        self.on_names_changed()
        with suppress(OSError):  # A mark that stays only makes the next leader wait for its store.
            self.directory.delete(PARTIAL_FILE)

    # --- compaction ---

    def store_cleaner_notes(self, notes: CleanerNotes) -> None:
        if notes != self.cleaner_notes:
            self.cleaner_notes = notes
            self.note_change()
            write_notes(self.directory, notes)

    def _note_checkpoint(self) -> None:
        """Kafka's cleaner records its work only in the checkpoint."""
        if self.first_dirty_offset > self.cleaner_notes.clean_offset:
            self.store_cleaner_notes(self.cleaner_notes.with_clean_offset(self.first_dirty_offset))

    def _cut_cleaner_notes(self, checkpoint: int = -1) -> None:
        """After a cut into the compacted part, the notes excuse the gaps before the new end, and no later one."""
        if max(self.cleaner_notes.clean_offset, checkpoint) > self.log_end_offset:
            self.store_cleaner_notes(self.cleaner_notes.with_clean_offset(self.log_end_offset))

    def replace_segments(self, base_offsets: list[int], new: list[Segment], *, now_ms: int) -> None:
        """Replaces segments by `new`, whose files are durable and named `.swap`.

        Loading the log after a crash would do the same. Reads of the old segments that have started continue. Raises
        KafkaStorageError.
        """
        old = [segment for base_offset in base_offsets if (segment := self.segments.get(base_offset)) is not None]
        self._remove_segments(old, now_ms, keep_snapshot_at=new[0].base_offset)
        for segment in new:
            self.on_segment_changed(segment)

    def on_segment_changed(self, segment: Segment) -> None:
        """Takes a sealed segment that is new, or has other damaged ranges or files."""
        self.segments.add(segment)
        self.note_change()
        self._has_aborted |= segment.txn_index.exists
        self.reset_positions()

    def complete_replacement(self, new: Segment) -> None:
        """Removes the `.swap` suffix, after the renames of the old segments are durable. Raises KafkaStorageError."""
        if self.segments.get(new.base_offset) is not new or not new.suffix:
            return  # The segment was deleted since, or a truncation has already removed the suffix.
        self._remove_suffix(new)

    def _remove_suffix(self, segment: Segment) -> None:
        self.on_names_changed()
        try:
            segment.change_suffix("")
        except OSError as error:
            raise self.log_dir.fail(f"replacing segments of {self.topic_partition}", error) from error

    def finish_replacements(self, *, wait: bool = True) -> None:
        """Completes replacements that an aborted compaction left with a `.swap` suffix.

        Raises KafkaStorageError, and without `wait` DiskWaitError.
        """
        unfinished = [segment for segment in self.segments if segment.suffix]
        if unfinished and self._durability.changes > self._durability.synced:
            self.sync_before_append(Change.NAMES)
            wait_for_disk(self, wait)
        for segment in unfinished:
            self._remove_suffix(segment)

    def _discard_compacted_segments(self, wait: bool) -> None:
        """Deletes segments that a running compaction has finished but not yet installed, before a truncation.

        They contain records that the truncation removes. Loading the log after a crash would install them over newer
        records. Raises OSError, KafkaStorageError, DiskWaitError.
        """
        self.finish_replacements(wait=wait)
        with self.rewrite_lock:
            self._truncations += 1
            if any(name.endswith(SWAP_SUFFIX) for name in self.directory.names()):
                self.sync_before_append(Change.NAMES)
                withdraw_swaps(self.directory, self.directory.sync)

    # --- retention and truncation ---

    def segment_facts(self, now_ms: int, with_times: bool, wait: bool) -> list[SegmentFacts]:
        """Raises KafkaStorageError, and without `wait` NotCachedError."""
        segments = list(self.segments)
        ends = [segment.base_offset for segment in segments[1:]] + [self.log_end_offset]
        try:
            return [
                SegmentFacts(s.base_offset, end, s.size, self._timestamp_of(s, end, wait) if with_times else now_ms)
                for s, end in zip(segments, ends, strict=True)
            ]
        except NotCachedError as error:
            self.attach_warmup(error, _read_timestamps)
            raise
        except OSError as error:
            raise self.log_dir.io_error(f"looking for old segments of {self.topic_partition}", error) from error

    def _timestamp_of(self, segment: Segment, end_offset: int, wait: bool) -> int:
        """Closes the files that it has to open, because a broker may have more segments than descriptors."""
        is_known = segment.max_timestamp != NOT_LOADED and segment.is_time_confirmed is not None
        timestamp = segment.largest_timestamp(wait=wait)
        if not is_known and segment is not self._active:
            segment.release_descriptors(is_durable=end_offset <= self.recovery_point)
        return timestamp

    def delete_old_segments(self, now_ms: int, *, wait: bool = True) -> int:
        """Deletes segments beyond the retention limits, and returns how many.

        Without `wait`, NotCachedError is raised and nothing is deleted if a timestamp must be read from disk, or if
        queues or cursors must be flushed. `RetentionWork` then does both without the lock, and repeats the call.
        """
        self.log_dir.check()
        self.retention_due_ms = now_ms
        config = self.config
        segments = list(self.segments)
        need_times = (config.delete and config.retention_ms >= 0) or (
            config.compact and config.min_compaction_lag_ms > 0
        )
        facts = self.segment_facts(now_ms, need_times, wait)
        ends = [each.end_offset for each in facts]
        # The leader of a tiered partition applies its limits, and moves the log start (rule release-last).
        has_limits = config.delete and self.tiered_note is None
        is_held = self.awaits_leader and not self.log_dir.space.is_full
        verdict = deletable_segments(
            self._with_arrival_times(facts, now_ms, wait) if has_limits else facts,
            high_watermark=self.high_watermark,
            log_start_offset=self.log_start_offset,
            retention_bytes=config.retention_bytes,
            retention_ms=-1 if is_held else config.retention_ms,
            delete_policy=has_limits,
            now_ms=now_ms,
            includes_active=self.log_dir.space.is_full or config.remote_storage_enable,
        )
        doubtful = [each for each in segments if each.is_time_confirmed is False and each.health.checked_ms is None]
        for segment in doubtful:
            self.request_check(segment.base_offset)
        self._note_future_segments(future_segments(facts[verdict.segments :], now_ms), now_ms)
        if not (verdict.segments or doubtful or self.future_segments or is_held):
            self.retention_due_ms = next_expiry_ms(facts, config.retention_ms if has_limits else -1, now_ms)
        if not verdict.segments or self.log_dir.keeps_segments:
            return 0
        if not wait and verdict.segments > verdict.by_log_start and self._find_readers():
            if not self.log_dir.space.is_full:
                raise NotCachedError(f"the queues and cursors of {self.topic_partition} have to be flushed")
            self.sync_readers()  # On a full disk the caller goes on to unlink the files at once.
        if not wait and verdict.segments == len(segments):
            rolling.check_roll_is_cached(self)
        logger.info(
            "%s: deleting %d segments up to offset %d: %d below log start, %d by retention.bytes, %d by retention.ms",
            self.topic_partition,
            verdict.segments,
            ends[verdict.segments - 1],
            verdict.by_log_start,
            verdict.by_size,
            verdict.by_time,
        )
        sealed = min(verdict.segments, len(segments) - 1)
        if sealed:
            self.maybe_increment_log_start_offset(ends[sealed - 1])
            delay = self._remove_segments(segments[:sealed], now_ms)
            if verdict.by_size:
                self._limit_deleted_files(delay, sum(segment.size for segment in segments[:sealed]))
        if sealed < verdict.segments and not (wait and self.rolls_itself) and self.postpone_roll():
            return sealed
        if sealed < verdict.segments:
            # Roll and delete the active segment last, because rolling needs space, which a full disk may have only now.
            with self.log_dir.space.loan():
                self.roll(now_ms=now_ms)
            self.maybe_increment_log_start_offset(ends[sealed])
            self._remove_segments(segments[sealed:], now_ms)
        return verdict.segments

    def _with_arrival_times(self, facts: list[SegmentFacts], now_ms: int, wait: bool) -> list[SegmentFacts]:
        """Replaces timestamps that are too far ahead. Raises KafkaStorageError, and without `wait` NotCachedError."""
        latest = latest_valid_timestamp(self.config, now_ms)
        if all(each.largest_timestamp <= latest for each in facts):
            self.future_watch = None
            return facts

        def modified_ms(base_offset: int) -> int:
            try:
                return self.directory.modified_ms(file_name(base_offset, LOG_SUFFIX), wait=wait)
            except FileNotFoundError:  # The segment is missing, or a compaction is replacing it.
                return now_ms

        watch = self.future_watch = self.future_watch or FutureWatch()
        try:
            return watch.with_arrival_times(facts, latest, modified_ms, now_ms)
        except NotCachedError as error:
            self.attach_warmup(error, _read_file_times)
            raise
        except OSError as error:
            raise self.log_dir.io_error(f"looking for old segments of {self.topic_partition}", error) from error

    def _limit_deleted_files(self, delay: Delay, size: int) -> None:
        """Ends the delays of earlier deletions once their files exceed `retention.bytes` too.

        Otherwise the disk would also have to hold all that producers write within `file.delete.delay.ms`.
        """
        config, earlier = self.config, self._deleted_by_size
        if not config.has_strict_limits or config.file_delete_delay_ms != DEFAULT_DELETE_DELAY_MS:
            return
        earlier = tuple((each, size) for each, size in earlier if each.due_ms > delay.began_ms)
        if sum(size for _, size in earlier) + size > config.retention_bytes:
            for each, _ in earlier:
                each.end()
            earlier = ()
        self._deleted_by_size = (*earlier, (delay, size))

    def sync_readers(self) -> None:
        """Any thread may call it. It ignores errors, because retention has to free the space in any case."""
        with suppress(OSError):
            sync_readers(self._find_readers())

    def _find_readers(self) -> set[str]:
        """A broker looks for none, so its event loop never waits for them."""
        if self.log_dir.policy.looks_for_readers:
            with suppress(OSError):
                return find_readers(self.directory.path, has_own_root=self.log_dir.has_single_log)
        return set()

    def _note_future_segments(self, found: list[SegmentFacts], now_ms: int) -> None:
        """Warns once of each segment."""
        known = set(self.future_segments)
        self.future_segments = tuple(segment.base_offset for segment in found)
        if new := [segment for segment in found if segment.base_offset not in known]:
            logger.warning(
                "%s: timestamp from the future, segment=%d timestamp=%d ahead_s=%d segments=%d. %s. DeleteRecords and"
                " retention.bytes remove them, and message.timestamp.after.max.ms refuses such records",
                self.topic_partition,
                new[0].base_offset,
                new[0].largest_timestamp,
                (new[0].largest_timestamp - now_ms) // 1000,
                len(found),
                "Until then retention.ms and min.compaction.lag.ms keep this segment and all later ones"
                if self.future_watch is None
                else "For such segments retention.ms counts from their arrival, but min.compaction.lag.ms does not",
            )

    def _remove_segments(self, segments: list[Segment], now_ms: int, *, keep_snapshot_at: int = -1) -> Delay:
        """Removes segments. Their files are renamed now, and unlinked after the returned delay, because readers may use
        them."""
        names: list[str] = []
        delay = Delay(now_ms, self.config.file_delete_delay_ms)
        moves_start = self.segments.first in segments and self.segments.first.base_offset != keep_snapshot_at
        if moves_start and self.log_dir.stores_starts:
            self.sync_soon(rewrites_epochs=True)
        self.note_change()
        self.on_names_changed()
        try:
            for segment in segments:
                self.segments.remove(segment)
                for name in segment.file_names():
                    if self._mark_deleted(name):
                        names.append(name + DELETED_SUFFIX)
                segment.drop_handles()
                # The last flush before a roll leaves a snapshot inside the segment.
                following = self.segments.higher(segment.base_offset)
                end_offset = segment.base_offset + 1 if following is None else following.base_offset
                for offset in self.producer_state.snapshots.between(segment.base_offset, end_offset):
                    if offset != keep_snapshot_at and (snapshot := self._mark_snapshot_deleted(offset)) is not None:
                        names.append(snapshot)
        except OSError as error:
            raise self.log_dir.fail(f"deleting segments of {self.topic_partition}", error) from error
        finally:
            if names:
                files = DeletedFiles(self.directory, names, delay)
                if moves_start:
                    following = self.segments.higher(segments[-1].base_offset)
                    end_offset = LONG_MAX if following is None else following.base_offset
                    files = files._replace(is_needed=partial(self._awaits_start, end_offset))
                self.log_dir.files_to_unlink.append(files)
        return delay

    def _awaits_start(self, end_offset: int) -> bool:
        """True while only their renamed files show that segments below this offset were deleted (rule
        start-before-unlink).

        A full disk cannot wait for that. Later deletions do not count, because a busy log always has one.
        """
        log_dir, epochs = self.log_dir, self.leader_epoch_cache
        if not log_dir.stores_starts or log_dir.space.is_full or self.directory.is_deleted:
            return False
        if is_waiting := epochs.may_start_below(
            min(end_offset, self.segments.first.base_offset, self.log_start_offset)
        ):
            self.sync_soon(rewrites_epochs=True)
        return is_waiting

    def _mark_deleted(self, name: str) -> bool:
        """Gives a file its `.deleted` name, and returns true if it has it. Raises OSError."""
        try:
            return self.directory.rename(name, name + DELETED_SUFFIX)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
        # The longer name needs a block that the disk does not have.
        self.directory.delete(name)
        return False

    def _mark_snapshot_deleted(self, offset: int) -> str | None:
        """As `_mark_deleted`, for the producer snapshot at `offset`. Returns its new name."""
        try:
            return self.producer_state.snapshots.mark_deleted(offset)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
        self.producer_state.snapshots.delete(offset)
        return None

    def delete_snapshot_later(self, offset: int, now_ms: int) -> None:
        """Leaves the unlink to a broker's thread, because freeing a block may need a read. Raises KafkaStorageError."""
        try:
            name = self._mark_snapshot_deleted(offset)
        except OSError as error:
            raise self.log_dir.io_error(f"deleting a producer snapshot of {self.topic_partition}", error) from error
        if name is not None:
            self.log_dir.files_to_unlink.append(DeletedFiles(self.directory, [name], Delay(now_ms, 0)))

    def settle_gap(self, *, is_leader: bool, now_ms: int) -> None:
        """To be called when the partition has a leader, and before this replica takes its role (`gaps`).

        Raises KafkaError, OSError.
        """
        known_offset = max(self.first_dirty_offset, self.log_start_offset)
        if not is_leader and (gaps := [gap for gap in self.doubtful_gaps if gap.stop > known_offset]):
            self.truncate_to(max(gaps[0].start, known_offset), now_ms=now_ms)
        self.doubtful_gaps = ()
        if self.gap_offset == NO_GAP:
            return
        if is_leader:
            logger.error("%s: leading without a removed segment, offset=%d", self.topic_partition, self.gap_offset)
        else:
            self.require_full_copy(max(self.high_watermark, self.gap_offset + 1))
            self.truncate_to(self.gap_offset, now_ms=now_ms)
        self.directory.delete(GAP_FILE)
        self.directory.sync()
        self.gap_offset = NO_GAP

    def truncate_to(self, offset: int, *, now_ms: int, wait: bool = True) -> bool:
        """Removes all records from `offset` on. False if there were none (rule truncation-point).

        If `offset` is inside a batch or a damaged range, all of it goes. Raises KafkaStorageError, and
        CorruptRecordError with nothing removed. Without `wait` it raises DiskWaitError if it needs an fsync; whole
        segments above `offset` may be removed by then.
        """
        self.log_dir.check()
        if offset < 0:
            raise ValueError(f"{self.topic_partition}: cannot truncate to offset {offset}")
        if offset >= self.log_end_offset:
            # Remove an epoch without records, which is left if this broker led and appended nothing.
            self.leader_epoch_cache.truncate_from_end(self.log_end_offset)
            self.sync_before_append(Change.EPOCHS)
            return False
        if self.segments.first.base_offset > offset:
            self.truncate_fully_and_start_at(offset, now_ms=now_ms, wait=wait)
            return True
        if (damaged := self.damage_at(offset)) is not None:
            offset = damaged.first_offset
        survivor = self.segments.floor(offset)
        try:
            if survivor is not None:
                damage.check_truncation(self, survivor, offset)
        except OSError as error:
            raise self.log_dir.io_error(f"truncating {self.topic_partition}", error) from error
        self._prepare_truncation(offset, min(offset, self.log_start_offset), wait)
        logger.info("%s: truncating to offset %d, log_end_offset=%d", self.topic_partition, offset, self.log_end_offset)
        above = self.segments.above(offset)
        with self.log_dir.space.loan():
            if above:
                # Later segments go first, and for good before this one is cut, or a crash would leave a gap.
                self._remove_segments(above[::-1], now_ms)
                self.sync_before_append(Change.NAMES)
                try:
                    self._truncate(above[0].base_offset, now_ms)
                except CorruptRecordError:
                    wait = True  # The segment is damaged behind `offset`, so the log cannot end there meanwhile.
                wait_for_disk(self, wait)
            self._truncate(offset, now_ms)
        if wait:
            wait_for_disk(self, wait)
        return True

    def truncate_in_gap(self, offset: int, stored_end: int, *, now_ms: int) -> None:
        """As `truncate_to`, if compaction has removed the offsets from `stored_end` to `offset`.

        No batch shows such an end to the next start, so an empty segment does. A crash in between ends the log at
        `stored_end`, which must not look like a loss.
        """
        self._prepare_truncation(stored_end, self.log_start_offset, wait=True)
        self.truncate_to(offset, now_ms=now_ms)
        with self.log_dir.space.loan():
            self.roll(now_ms=now_ms)
        self.sync_before_append(Change.NAMES)
        wait_for_disk(self, wait=True)

    def _truncate(self, offset: int, now_ms: int) -> None:
        """Ends the log at `offset`, in its last segment."""
        active = self._active = self.segments.active
        try:
            if active.health.is_missing:
                for name in set(active.file_names()).difference(self.directory.names()):
                    self.directory.write_file(name, b"")
                self.on_names_changed()
            active.become_writable()
            active.truncate_to(offset, now_ms)
            active.set_roll_limits(self.roll_limits_at(active.base_offset))
        except OSError as error:
            raise self.log_dir.fail(f"truncating {self.topic_partition}", error) from error
        self._after_truncation(offset, min(offset, self.log_start_offset), now_ms)

    def truncate_fully_and_start_at(
        self, offset: int, *, now_ms: int, log_start_offset: int | None = None, wait: bool = True
    ) -> None:
        """Deletes all records. The next record will have offset `offset`.

        Raises KafkaStorageError, and without `wait` DiskWaitError with nothing deleted.
        """
        self.log_dir.check()
        log_start_offset = offset if log_start_offset is None else log_start_offset
        self.mark_partial(now_ms)
        self._prepare_truncation(offset, log_start_offset, wait, removes_all=True)
        logger.info("%s: deleting all records and starting at offset %d", self.topic_partition, offset)
        with self.log_dir.space.loan():
            self._start_at(offset, log_start_offset, now_ms)
        if wait:
            wait_for_disk(self, wait)

    def _start_at(self, offset: int, log_start_offset: int, now_ms: int) -> None:
        self._remove_segments(list(self.segments), now_ms)
        try:
            # This comes first, because after a crash an old snapshot at `offset` would fit the new segment.
            self.producer_state.truncate_fully_and_start_at(offset)
            segment = create_segment(self.directory, offset, self.config, self.roll_limits_at(offset), now_ms)
            self.segments.add(segment)
            self._active = segment
            self.store_cleaner_notes(NO_NOTES)
            self.leader_epoch_cache.clear()
        except OSError as error:
            raise self.log_dir.fail(f"truncating {self.topic_partition}", error) from error
        self.sync_before_append(Change.NAMES)
        self._after_truncation(offset, log_start_offset, now_ms)

    def _prepare_truncation(
        self, end_offset: int, log_start_offset: int, wait: bool, *, removes_all: bool = False
    ) -> None:
        """Lowers all checkpoints to the truncation point, and voids the journal's entries, before anything is removed.

        Otherwise, if the machine crashes before the next checkpoint, records that are appended after the truncation
        would count as flushed, committed, deleted or compacted. And a replay would bring the removed ones back.
        """
        void_offset = 0 if removes_all else end_offset
        try:
            # Check for free file descriptors first, because without them the truncation would stop half-way.
            self.directory.check_descriptors(TRUNCATION_DESCRIPTORS)
            self._discard_compacted_segments(wait)
        except OSError as error:
            raise self.log_dir.io_error(f"truncating {self.topic_partition}", error) from error
        last = self.segments.floor(end_offset)
        if last is not None and self.first_dirty_offset > last.base_offset:
            self._note_checkpoint()  # The lowered checkpoint no longer covers the gaps in the last segment.
        limits = {
            RECOVERY_POINT_CHECKPOINT: end_offset,
            # Lower the checkpointed high watermark to the new log end (rule watermark-checkpoint).
            HIGH_WATERMARK_CHECKPOINT: max(end_offset, log_start_offset),
            LOG_START_OFFSET_CHECKPOINT: log_start_offset,
            # The new active segment counts as dirty (LogCleanerManager.maybeTruncateCheckpoint).
            CLEANER_OFFSET_CHECKPOINT: end_offset if last is None else last.base_offset,
        }
        if self.journal_end_offset > void_offset:  # After the void entry, a power cut may end the log there.
            limits[HIGH_WATERMARK_CHECKPOINT] = min(
                limits[HIGH_WATERMARK_CHECKPOINT], max(void_offset, self.recovery_point)
            )
        checkpoints = self.log_dir.checkpoints
        lowered = [checkpoints[name].begin_lowering(self.topic_partition, limit) for name, limit in limits.items()]
        may_have_note = self.log_dir.notes_flushes and end_offset < self.log_end_offset
        note = self._durability.flush_note.begin_lowering(self.directory, end_offset) if may_have_note else None
        self._durability.checkpoints = [step for step in (*lowered, note) if step is not None]
        if self._durability.checkpoints or self._durability.is_blocking:
            wait_for_disk(self, wait)
        if self.log_dir.journal is not None and self.log_dir.journal.request_void(self, void_offset):
            raise flush.void_pending_error(self, wait)

    def _after_truncation(self, end_offset: int, log_start_offset: int, now_ms: int) -> None:
        self.note_change()
        self.on_names_changed()
        self._durability.txn_index_base = -1
        self.future_watch = None
        self.sync_before_append(Change.TRUNCATION)
        self.log_end_offset = end_offset
        self.log_start_offset = log_start_offset
        self.recovery_point = min(self.recovery_point, end_offset)
        self.lower_durable_offset(end_offset)
        self.aborted_end_offset = min(self.aborted_end_offset, end_offset)
        if self.first_dirty_offset >= 0:
            with suppress(OSError, ValueError):  # A cut offset would hide the lower ones that follow from cursors.
                if int(self.directory.read_file(REMOVED_TOMBSTONE_FILE) or b"") >= end_offset:
                    self.directory.delete(REMOVED_TOMBSTONE_FILE)
        self.first_dirty_offset = min(self.first_dirty_offset, self._active.base_offset)
        self._cut_cleaner_notes()
        self.leader_epoch_cache.truncate_from_end(end_offset)
        try:
            rebuild_producer_state(self.producer_state, self.segments, log_start_offset, end_offset, now_ms=now_ms)
        except OSError as error:
            raise self.log_dir.fail(f"rebuilding the producer state of {self.topic_partition}", error) from error
        if self.producer_state.take_incomplete():
            with suppress(KafkaStorageError):  # logged by the log directory
                self.mark_partial(now_ms)
        take_snapshot(self.producer_state, self.log_dir)
        self.reset_positions()
        self.first_unstable_offset = -1
        if self.high_watermark >= end_offset or self.high_watermark < log_start_offset:
            self.update_high_watermark(self.high_watermark)
        self._update_first_unstable_offset()

    def remove_expired_producers(self, now_ms: int) -> int:
        return self.producer_state.remove_expired(now_ms)

    # --- closing ---

    def release_descriptors(self) -> None:
        """Closes file descriptors that the next access opens again. The one for appends stays open."""
        for segment, following in pairwise(self.segments):
            segment.release_descriptors(is_durable=following.base_offset <= self.recovery_point)
        self._active.release_descriptors(is_durable=False)

    def begin_close(self) -> FlushJob | None:
        """A job for the last flush. `close` follows when it is complete. None if there is nothing to do."""
        if self._is_durable():
            return None
        try:
            self._active.records.trim()
            self._active.write_last_time_entry()
            self._active.flush_indexes()
        except OSError as error:
            raise self.log_dir.io_error(f"closing {self.topic_partition}", error) from error
        return self.begin_flush(Scope.CLOSING)

    def _is_durable(self) -> bool:
        """True if a clean shutdown has nothing to flush, because no file has changed since the last one."""
        return (
            self.is_as_closed
            and not self._active.has_rebuilt_indexes
            and not self.producer_state.snapshots.unsynced
            and not self.leader_epoch_cache.has_changed_below(self.log_end_offset)
        )

    def inherit_pending_flush(self, closed: PartitionLog, job: FlushJob | None) -> None:
        """Takes over the work of a flush that did not run.

        This log was opened on the files of `closed`, and `job` is the last flush of that. The next flush or append of
        this log then makes the same files durable.
        """
        self.recovery_point = closed.recovery_point
        self.note_change()
        self.on_names_changed()
        if closed._durability.is_blocking:
            self.sync_before_append(Change.IDENTITY)
        if closed._durability.truncated_segment is not None:
            self.sync_before_append(Change.TRUNCATION)
        self.sync_soon()
        if job is not None:
            sealed = [self.segments.get(segment.base_offset) for segment in job.sealed]
            self._durability.sealed[:0] = [segment for segment in sealed if segment is not None]
            self.producer_state.snapshots.unsynced[:0] = job.snapshots

    def close(self) -> None:
        """Closes the files. Only index entries that are still in memory are written."""
        for segment in self.segments:
            segment.close_handles()


def _read_file_times(log: LogState) -> None:
    for segment in log.segments:
        log.directory.modified_ms(file_name(segment.base_offset, LOG_SUFFIX))


def _read_timestamps(log: LogState) -> None:
    """Reads each segment's largest timestamp into the page cache, so that `delete_old_segments` need not wait."""
    for segment in log.segments:
        segment.largest_timestamp()
        segment.close_handles()  # close each at once, because there may be more segments than file descriptors
