"""The sync of a log directory, which makes the creation and the deletion of its partitions durable."""

from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.log_dir import LogDir


class DirectorySyncWork:
    """One fsync for all partitions that were created or deleted in the directory so far (background_work.Work)."""

    __slots__ = ("_error", "log_dir")

    def __init__(self, log_dir: LogDir) -> None:
        self.log_dir = log_dir
        self._error: OSError | None = None

    def run(self) -> None:
        try:
            fsync_directory(self.log_dir.path)
        except OSError as error:
            self._error = error

    def complete(self, now_ms: int) -> None:
        if self._error is not None:
            self.log_dir.sync_error("syncing the log directory", self._error)
