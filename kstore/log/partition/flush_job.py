"""The part of a flush that waits for the disk. It may run in any thread; `flush` has the steps before and after it."""

import errno
from collections.abc import Sequence

from kstore.log.partition.leader_epoch import EpochWrite
from kstore.log.partition.log_state import LogState
from kstore.log.segment.segment import Segment
from kstore.log.storage.checkpoint_file import LEADER_EPOCH_CHECKPOINT
from kstore.log.storage.directory import PARTITION_METADATA
from kstore.log.storage.disk_space import BLOCK_BYTES, SMALL_LOAN_BYTES
from kstore.log.storage.files import RecordsFile
from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS
from kstore.log.storage.offset_checkpoint import Replacement


class FlushJob:
    """The fsyncs of one flush. `error` is set if the job has failed.

    A failed fsync is never repeated, because the kernel reports a lost page only once, and a second fsync would
    succeed. For the same reason the jobs of a log run one after the other, and not at all after the log directory has
    failed. A job is repeated only if a file could not be opened, or could not be replaced (`is_writing`).

    `sealed` and `snapshots` return to the log if the job fails, because they are not durable yet. `changes` is the
    count of `Durability` up to which the job syncs the names of the files.
    """

    __slots__ = (
        "changes",
        "checkpoints",
        "cut_segment",
        "directory",
        "durability",
        "epochs",
        "error",
        "is_writing",
        "log_dir",
        "names",
        "obsolete_snapshot",
        "offset",
        "records",
        "sealed",
        "snapshots",
        "truncations",
    )

    def __init__(self, log: LogState, offset: int) -> None:
        self.directory = log.directory
        self.log_dir = log.log_dir
        self.durability = log.durability
        self.truncations = log._truncations
        self.offset = offset
        self.records: list[RecordsFile] = []
        self.names: list[str] = []
        self.changes = 0
        self.epochs: EpochWrite | None = None
        self.checkpoints: Sequence[Replacement] = ()
        self.cut_segment: Segment | None = None
        self.obsolete_snapshot = -1
        self.sealed: Sequence[Segment] = ()
        self.snapshots: Sequence[int] = ()
        self.error: OSError | None = None
        self.is_writing = False

    def run(self) -> None:
        with self.durability.lock:
            if self.log_dir.failure is not None:
                self.error = OSError(errno.EIO, self.log_dir.failure)
                return
            try:
                self._sync_files()
                self._replace_files()
                if self.changes > self.durability.synced:
                    self._sync_names()
            except OSError as error:
                self.error = error
                # The owner of the log judges a failed write, because the partition may have been deleted since.
                # A broken disk goes offline before the next job gets the lock.
                if not self.is_writing or error.errno in DISK_FAILURE_ERRNOS:
                    self.log_dir.sync_error(f"flushing {self.directory.path}", error)

    def _sync_files(self) -> None:
        for records in self.records:
            try:
                records.flush()
            except FileNotFoundError:
                # The segment was deleted or renamed since. Make that durable instead.
                self.directory.sync()
        for name in self.names:
            self.directory.sync_file(name)

    def _replace_files(self) -> None:
        topic_id_file = self.durability.topic_id_file
        if self.epochs is None and topic_id_file is None and not self.checkpoints:
            return
        self.is_writing = True
        space = self.log_dir.space
        # Truncations and coordinators have to work on a full disk.
        needed = SMALL_LOAN_BYTES if self.checkpoints else 2 * BLOCK_BYTES
        with space.loan(needed if self.checkpoints or (space.is_short and space.can_spare(needed)) else 0):
            for replacement in self.checkpoints:
                replacement.run()
            if topic_id_file is not None:
                self.directory.replace_file(PARTITION_METADATA, topic_id_file)
                self.durability.topic_id_file = None
            if self.epochs is not None:
                self.epochs.run()
        self.is_writing = False

    def _sync_names(self) -> None:
        durability, log_dir = self.durability, self.log_dir
        if durability.is_identity_unsynced:
            self.directory.sync_file(PARTITION_METADATA)
            self.directory.sync_file(LEADER_EPOCH_CHECKPOINT)
        self.directory.sync()
        # One fsync of the log directory is enough for all partition directories that were created before it.
        if durability.name_number > log_dir.partition_dirs_synced:
            created = log_dir.partition_dirs_created
            self.directory.sync_parent()
            log_dir.partition_dirs_synced = max(log_dir.partition_dirs_synced, created)
        durability.synced = self.changes
