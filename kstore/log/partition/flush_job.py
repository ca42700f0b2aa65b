"""The rare steps of a flush job, and the judgement of its failure (`_native/log/flush.pyx`)."""

from contextlib import suppress
from typing import override

from kstore._native.log.flush import FlushJobCore, Scope
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.file_table import COPY_FILE, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, TIERED_FILE, TRUNCATION_MARK
from kstore.log.storage.directory import LOG_SUFFIX, SWAP_SUFFIX
from kstore.log.storage.disk_space import BLOCK_BYTES, SMALL_LOAN_BYTES
from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS
from kstore.model import METADATA_TOPIC


class FlushJob(FlushJobCore):
    """The fsyncs of one flush. `error` is set if the job has failed.

    A failed fsync is never repeated, because the kernel reports a lost page only once, and a second fsync would
    succeed. For the same reason the jobs of a log run one after the other, and not at all after the log directory has
    failed. A job is repeated only if a file could not be opened, or could not be replaced (`is_writing`).

    `sealed` and `snapshots` return to the log if the job fails, because they are not durable yet. `changes` is the
    count of `Durability` up to which the job syncs the names of the files.
    """

    __slots__ = ()

    @property
    def is_only_for_epochs(self) -> bool:
        """True if the job only writes leader epochs, and syncs no records or names."""
        return self.epochs is not None and not (self.records or self.changes or self.checkpoints)

    def run_evenly(self) -> None:
        """`run` for a flush that no request waits for (rule even-writeback)."""
        if self.log_dir.writeback is not None:
            for records in self.records:
                self.log_dir.writeback.wait_for(records)
        self.run()

    def abandon(self) -> bool:
        """Leaves the work of an interrupted job to the next flush. False if the job may have half replaced a file."""
        self.durability.sealed[:0] = self.sealed
        self.log.producer_state.snapshots.unsynced[:0] = self.snapshots
        return not self.is_writing

    # --- failures ---

    @property
    def _has_missed_file(self) -> bool:
        """True if the partition was renamed while the job listed its files. That says nothing of the disk."""
        return self.scope == Scope.RECORD_FILES and isinstance(self.error, FileNotFoundError)

    @override
    def _on_error(self, error: OSError) -> None:
        self.error = error
        # The owner of the log judges a failed write, because the partition may have been deleted since. A broken disk
        # goes offline before the next job gets the lock.
        if not (self.is_writing or self._has_missed_file) or error.errno in DISK_FAILURE_ERRNOS:
            self.log_dir.sync_error(f"flushing {self.directory.path}", error)

    @override
    def _raise_error(self) -> None:
        """After a failed fsync the directory stays offline."""
        assert self.error is not None
        self.abandon()
        self.records.clear()  # The traceback keeps the job, and its open files would keep their space on a full disk.
        name, log_dir = self.log.topic_partition, self.log.log_dir
        if self._has_missed_file:
            raise KafkaStorageError(f"a file of {name} was renamed during its flush: {self.error}")
        report = log_dir.io_error if self.is_writing else log_dir.sync_error
        raise report(f"flushing {name}", self.error) from self.error

    # --- in the owner of the log ---

    @override
    def _complete_files(self) -> None:
        log = self.log
        if self.cold_file is not None:
            log.on_end_warmed()
        if self.epochs is not None:
            log.leader_epoch_cache.complete_write(self.epochs)
        if self.truncated_segment is not None and self.truncations == log._truncations:
            self.durability.truncated_segment = None
            if self.truncated_segment is self.segment and self._can_round_follow():
                log.mark_durable(self.offset, self.segment, self.position)
            with suppress(OSError):  # A mark that stays costs the next start one fsync.
                self.directory.delete(TRUNCATION_MARK)

    def _can_round_follow(self) -> bool:
        """True if the sync of a truncation serves as the first flush of its segment (rule direct-first).

        The last batch must end at the log end, which a replay checks. After a truncation into a gap it ends earlier.
        """
        log, segment = self.log, self.segment
        has_durable_name = log.durable_segment is segment or log.recovery_point > segment.base_offset
        if log.log_dir.journal is None or not has_durable_name:
            return False
        with suppress(OSError, KafkaError):
            return segment.read_end() == (self.offset, self.position)
        return False

    # --- in any thread ---

    @override
    def _sync_record_files(self) -> None:
        for name in self.directory.names():
            if name.removesuffix(SWAP_SUFFIX).endswith(LOG_SUFFIX) or name == PARTITION_METADATA:
                self.directory.sync_file(name)
        self.directory.sync()
        self.directory.sync_parent()

    @override
    def _replace_files(self) -> None:
        topic_id_file = self.durability.topic_id_file
        self.is_writing = True
        space = self.log_dir.space
        # Truncations, changes of the metadata and coordinators have to work on a full disk.
        frees_space = self.checkpoints or self.directory.path.endswith(f"/{METADATA_TOPIC}-0")
        with space.loan(SMALL_LOAN_BYTES if frees_space or space.can_spare(2 * BLOCK_BYTES) else 0):
            for replacement in self.checkpoints:
                replacement.run()
            if topic_id_file is not None:
                self.directory.replace_file(PARTITION_METADATA, topic_id_file)
                self.durability.topic_id_file = None
            if self.epochs is not None:
                self.epochs.run()
        self.is_writing = False

    @override
    def _sync_names(self) -> None:
        durability, log_dir = self.durability, self.log_dir
        if durability.is_identity_unsynced:
            self.directory.sync_file(PARTITION_METADATA)
            self.directory.sync_file(LEADER_EPOCH_CHECKPOINT)
            if durability.has_copy_mark:
                self.directory.sync_file(COPY_FILE)
            if durability.has_tiered_note:
                self.directory.sync_file(TIERED_FILE)
        self.directory.sync()
        # One fsync of the log directory is enough for all partition directories that were created before it.
        if durability.name_number > log_dir.partition_dirs_synced:
            created = log_dir.partition_dirs_created
            self.directory.sync_parent()
            log_dir.partition_dirs_synced = max(log_dir.partition_dirs_synced, created)
        durability.synced = self.changes
