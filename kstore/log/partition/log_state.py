"""The state of one partition's log, and the rules by which its start moves.

`LogCore` (`_native/log/log.pyx`) appends, reads and moves the high watermark. The other modules of this package are
functions on this state, and `PartitionLog` offers them as methods. An underscore marks attributes that only they use
(UnifiedLog.scala).
"""

from threading import Lock
from typing import override

from kstore._native.log.log import LogCore
from kstore._native.log.producers import CompletedTxn
from kstore.errors import OffsetOutOfRangeError
from kstore.log.config import LogConfig
from kstore.log.file_table import LOG_START_OFFSET_CHECKPOINT
from kstore.log.partition.append import AppendRules
from kstore.log.partition.durability import Change, Durability
from kstore.log.partition.future_timestamps import FutureWatch
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.partition.load_options import LoadOptions
from kstore.log.partition.loading import LoadedLog
from kstore.log.segment.cold_ends import ColdEnds, find_cold_ends
from kstore.log.segment.roll_limits import RollLimits, roll_limits
from kstore.log.segment.segment import Segment
from kstore.log.storage.delay import Delay
from kstore.model import LONG_MAX


class LogState(LogCore):
    __slots__ = (
        "_deleted_by_size",
        "_durability",
        "_first_dirty_offset",
        "_truncations",
        "awaits_leader",
        "cleaner_notes",
        "copy_mark",
        "directory",
        "doubtful_gaps",
        "flush_delay",
        "future_segments",
        "future_watch",
        "gap_offset",
        "generation",
        "last_flush_ms",
        "opened_ms",
        "partial_ms",
        "recovered_from_crash",
        "retention_due_ms",
        "rewrite_lock",
        "segments",
        "tiered_note",
    )

    def __init__(self, options: LoadOptions, loaded: LoadedLog) -> None:
        # --- location; only a rename changes `directory.path` ---
        self.directory = options.directory
        # Replaced by a DetachedLogDir when the log is deleted or moved.
        self.log_dir = options.log_dir
        self.topic_partition = options.topic_partition
        # None until a topic id is assigned, then never changed.
        self.topic_id = loaded.topic_id
        # When this process loaded or created the log.
        self.opened_ms = options.now_ms

        # --- contents: appended to by LogCore, removed from by partition_log ---
        # Never empty. Base offsets increase.
        self.segments = loaded.segments
        # Always `segments.active`. Kept here because each append needs it.
        self._active = loaded.segments.active
        # Has an epoch for each record (rule epoch-before-recovery-point).
        self.leader_epoch_cache = loaded.leader_epochs
        # Covers all records below the log end (rule producer-state).
        self.producer_state = loaded.producer_state
        # True once a transaction index has an entry. Reads skip those indexes until then.
        self._has_aborted = any(segment.txn_index.exists for segment in loaded.segments)

        # --- offsets, in the order of rule offset-order ---
        # Moves forward (DeleteRecords, retention), and back only with a truncation.
        self.log_start_offset = loaded.log_start_offset
        # First offset of a transaction that is open, or whose marker is not below the high watermark; -1 if none.
        self.first_unstable_offset = -1
        self.high_watermark = loaded.log_start_offset
        # Offset of the next record.
        self.log_end_offset = loaded.log_end_offset

        # --- durability ---
        # All records below it are fsynced, with the indexes of sealed segments. Only a completed flush raises it.
        self.recovery_point = loaded.recovery_point
        self.last_flush_ms = options.now_ms
        # The wait for `flush.ms` since then (`dirs/manager.py`).
        self.flush_delay: Delay | None = None
        # Changed by `flush`, `rolling` and `partition_log`.
        self._durability = Durability(loaded.log_end_offset if loaded.is_durable else -1)
        # True if the next append must call `prepare_append`, also in the same leader epoch. Only that clears it.
        self._unsynced = True

        # --- truncation and compaction ---
        # Number of truncations. A thread that reads the log compares it to find out that its work is void.
        self._truncations = 0
        # Held while a compaction publishes a finished segment, and while a truncation discards such segments.
        self.rewrite_lock = Lock()
        self._first_dirty_offset = loaded.first_dirty_offset
        # Changed by `store_cleaner_notes`.
        self.cleaner_notes = loaded.cleaner_notes
        # Base offsets of the segments in which the last run of retention found a timestamp from the future.
        self.future_segments: tuple[int, ...] = ()
        # Exists while some of them are further ahead than the log allows.
        self.future_watch: FutureWatch | None = None
        # The delays and sizes of the segments that `retention.bytes` has deleted last.
        self._deleted_by_size: tuple[tuple[Delay, int], ...] = ()
        # The last run of retention has found that another one is needless before this time, unless the log changes.
        self.retention_due_ms = 0
        # In a cluster, true while the partition has no known leader (rule leader-before-retention).
        self.awaits_leader = False
        # True if the last records may be lost.
        self.recovered_from_crash = loaded.recovered_from_crash
        # The base offset of a segment that was removed by hand, or -1 (`gaps`).
        self.gap_offset = loaded.gap_offset
        # Offsets that a power cut may have taken (`Recovery`). A follower fetches them again.
        self.doubtful_gaps = loaded.doubtful_gaps
        # Set while a follower lacks a part of the old records (rule one-source).
        self.copy_mark = loaded.copy_mark
        self._durability.has_copy_mark = loaded.copy_mark is not None
        # When this log last lost its records or its producers, or None (rule wait-briefly).
        self.partial_ms = loaded.partial_ms
        # Set while an archive may have records that this log has released (rule keep-note).
        self.tiered_note = loaded.tiered_note
        # How often the log began again in this process. A future replica has the number of the records that it copies.
        self.generation = 0

        # Sets `config`, and `_rules`, which are derived from it.
        self.config = options.config
        self.update_config(options.config)
        self._update_first_unstable_offset()

    # --- configuration ---

    @property
    def may_be_tiered(self) -> bool:
        return self.config.remote_storage_enable or self.tiered_note is not None

    def update_config(self, config: LogConfig) -> None:
        self.config = config
        self.producer_state.keeps_first_snapshot = self.may_be_tiered
        self._rules = AppendRules(self.topic_partition, config)
        self._active.set_roll_limits(self.roll_limits_at(self._active.base_offset))
        if config.flush_ms < LONG_MAX:
            self.log_dir.has_flush_interval = True
        self.note_change()

    def roll_limits_at(self, base_offset: int) -> RollLimits:
        """The limits of an active segment that begins at this offset."""
        sizes = (segment.size for segment in self.segments if segment.base_offset < base_offset)
        return roll_limits(self.config, self.topic_partition, sizes)

    @property
    def first_dirty_offset(self) -> int:
        """Records below it are compacted. It is -1 if the log was never compacted."""
        return self._first_dirty_offset

    @first_dirty_offset.setter
    def first_dirty_offset(self, offset: int) -> None:
        self._first_dirty_offset = offset
        self.note_change()

    @property
    def size_in_bytes(self) -> int:
        return self.segments.size_in_bytes

    @property
    def truncations(self) -> int:
        """Number of truncations. A thread that reads the log must start again when it has changed."""
        return self._truncations

    @property
    def unflushed_messages(self) -> int:
        return self.log_end_offset - self.recovery_point

    def __repr__(self) -> str:
        return (
            f"PartitionLog({self.topic_partition}, start={self.log_start_offset},"
            f" high_watermark={self.high_watermark}, end={self.log_end_offset},"
            f" {len(self.segments)} segments)"
        )

    # --- offsets ---

    def lower_durable_offset(self, offset: int) -> None:
        """The position of an offset above 0 is unknown, so the next flush is direct."""
        self.synced_offset, self.durable_position = min(self.synced_offset, offset), 0

    @override
    def find_cold_ends(self, is_for_abort: bool = False) -> ColdEnds | None:
        return find_cold_ends(self._active, is_for_abort=is_for_abort)

    @override
    def index_abort(self, segment: Segment, completed: CompletedTxn) -> None:
        self._has_aborted, self.aborted_end_offset = True, completed.last_offset + 1
        try:
            segment.index_aborted_txn(self.producer_state.aborted_txn(completed))
        except OSError as error:
            self.log_dir.io_error(f"appending records to {self.topic_partition}", error)

    def check_start_offset(self, offset: int) -> None:
        self.log_dir.check()
        if offset > self.high_watermark:
            raise OffsetOutOfRangeError(
                f"{self.topic_partition}: log start offset {offset} is above the high watermark {self.high_watermark}"
            )

    @override
    def maybe_increment_log_start_offset(self, offset: int) -> bool:
        """Raises the log start to `offset`, as for DeleteRecords, retention or a follower. True if it moved.

        The next retention run removes the segments. Raises OffsetOutOfRangeError above the high watermark.
        """
        self.check_start_offset(offset)
        if offset <= self.log_start_offset:
            return False
        # Kafka also raises the recovery point. Here it stays, because neither the new log start nor the bytes below it
        # may be on disk, and recovery would not check them after a power loss.
        self.log_start_offset = offset
        self.note_change()
        self.leader_epoch_cache.truncate_from_start(offset)
        self.producer_state.on_log_start_offset(offset)
        self._update_first_unstable_offset()
        return True

    @property
    def stored_start_offset(self) -> int:
        """The log start that the next process finds if this one is killed now."""
        checkpointed = self.log_dir.checkpoints[LOG_START_OFFSET_CHECKPOINT].offsets.get(self.topic_partition, 0)
        return min(self.log_start_offset, max(checkpointed, self.segments.first.base_offset))

    @property
    def latest_epoch(self) -> int:
        return self.leader_epoch_cache.latest_epoch

    @override
    def epoch_end_offset(self, leader_epoch: int) -> EpochEndOffset:
        """The largest epoch not above `leader_epoch`, and its end offset; (-1, -1) if unknown."""
        return self.leader_epoch_cache.end_offset_for(leader_epoch, self.log_end_offset)

    # --- pending syncs ---

    def sync_before_append(self, change: Change) -> None:
        """Holds back the next append until the change is durable. Truncations wait for changed names too."""
        self._unsynced, durability = True, self._durability
        if change is Change.TRUNCATION:
            durability.truncated_segment = self._active
        elif change is not Change.EPOCHS:
            durability.on_names_changed()
            durability.required_change = durability.changes
        if change in (Change.IDENTITY, Change.OWN_NAME):
            durability.identity_change = durability.changes
        if change is Change.IDENTITY:
            self.sync_soon()
        elif change is Change.OWN_NAME:
            self.log_dir.partition_dirs_created += 1
            durability.name_number = self.log_dir.partition_dirs_created

    def sync_soon(self, *, rewrites_epochs: bool = False, is_slow: bool = False) -> None:
        """Lets the background work sync new epochs, and everything that the next append would wait for."""
        self._durability.has_stale_epochs |= rewrites_epochs
        self.log_dir.request_sync(self.topic_partition, is_slow=is_slow)

    def on_names_changed(self) -> None:
        """Makes the next flush sync the directory."""
        self._durability.on_names_changed()

    @property
    def awaits_directory_sync(self) -> bool:
        return self._durability.is_blocking

    @property
    def unflushed_segments(self) -> int:
        """The number of segments that were sealed since the last flush."""
        return len(self._durability.sealed)

    def failure_after_syncs(self) -> str | None:
        """Waits for a running sync, which may get the only report of a lost page. Any thread may call it."""
        with self._durability.lock:
            return self.log_dir.failure
