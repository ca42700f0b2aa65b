"""Flushing a log, in three steps so that the fsyncs can run in another thread (LocalLog.flush, UnifiedLog.flush).

    job = log.begin_flush()       owner of the log: selects the files and writes buffered index entries
    job.run()                     any thread: fsync
    log.complete_flush(job)       owner of the log: raises the recovery point

Recovery does not check records below the recovery point, so it is raised only after the fsync, and only when sealed
segments are durable with their indexes and file names. Offset and time index of the active segment are not synced,
because recovery checks them. Its transaction index is, because recovery rebuilds only entries above the recovery point.
"""

import errno
from collections.abc import Sequence
from threading import Lock

from kstore.log.segment.segment import Segment
from kstore.log.storage.checkpoint_file import LEADER_EPOCH_CHECKPOINT
from kstore.log.storage.directory import PARTITION_METADATA
from kstore.log.storage.files import Directory, RecordsFile
from kstore.log.storage.log_dir import LogDir

# Files of a new log besides its segment.
NAMED_FILES = (PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT)


class FlushJob:
    """The fsyncs of one flush. `error` is set if one failed.

    A failed fsync is never repeated, because the kernel reports a lost page only once, and a second fsync would
    succeed. For the same reason the jobs of a log run one after the other, and not at all after the log directory has
    failed. A job is repeated only if it failed because a file could not be opened.

    `sealed` and `snapshots` return to the log if the job fails, because they are not durable yet. `name_number` is
    explained at `sync_name`.
    """

    __slots__ = (
        "directory",
        "error",
        "lock",
        "log_dir",
        "name_number",
        "names",
        "obsolete_snapshot",
        "offset",
        "records",
        "sealed",
        "snapshots",
        "sync_directory",
        "truncations",
    )

    def __init__(
        self,
        directory: Directory,
        log_dir: LogDir,
        lock: Lock,
        offset: int,
        records: list[RecordsFile],
        names: list[str],
        *,
        sync_directory: bool,
        truncations: int,
        obsolete_snapshot: int = -1,
        name_number: int = 0,
        sealed: Sequence[Segment] = (),
        snapshots: Sequence[int] = (),
    ) -> None:
        self.directory = directory
        self.log_dir = log_dir
        self.lock = lock
        self.offset = offset
        self.records = records
        self.names = names
        self.sync_directory = sync_directory
        self.truncations = truncations
        self.obsolete_snapshot = obsolete_snapshot
        self.name_number = name_number
        self.sealed = sealed
        self.snapshots = snapshots
        self.error: OSError | None = None

    def run(self) -> None:
        with self.lock:
            if self.log_dir.failure is not None:
                self.error = OSError(errno.EIO, self.log_dir.failure)
                return
            try:
                for records in self.records:
                    try:
                        records.flush()
                    except FileNotFoundError:
                        # The segment was deleted or renamed since. Make that durable instead.
                        self.sync_directory = True
                for name in self.names:
                    self.directory.sync_file(name)
                if self.sync_directory:
                    self.directory.sync()
                sync_name(self.directory, self.log_dir, self.name_number)
            except OSError as error:
                self.error = error
                self.log_dir.sync_error(f"flushing {self.directory.path}", error)


def sync_name(directory: Directory, log_dir: LogDir, number: int) -> None:
    """Makes the name of a partition's directory durable. It was the `number`-th one created in `log_dir`.

    One fsync of `log_dir` is enough for all directories that were created before it. Raises OSError.
    """
    if number > log_dir.partition_dirs_synced:
        created = log_dir.partition_dirs_created
        directory.sync_parent()
        log_dir.partition_dirs_synced = max(log_dir.partition_dirs_synced, created)
