"""The directory that a restore fills. It may be a mount point, so the files are built inside it and then moved up.

The metadata log is moved last, because a broker refuses partitions without it.
"""

import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from kstore._native.storage.new_files import Rights, set_rights
from kstore._native.system import calls
from kstore.client.stores.background import map_ahead
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.embedded.process.locks import try_flock
from kstore.errors import BackupError
from kstore.log.dirs.dir_lock import is_locked
from kstore.log.dirs.emptiness import first_stored_name
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.file_table import BOOTSTRAP_CHECKPOINT, META_PROPERTIES, RESTORING_DIR
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.operations.backups.target import refuse_inside_log

DIRECTORY_MODE, FILE_MODE = 0o750, 0o640


class Destination:
    """Its methods raise BackupError and OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.new = f"{path}/{RESTORING_DIR}"
        self._require_empty()
        refuse_unmounted(path)
        refuse_inside_log(path)

    def _require_empty(self) -> None:
        if (name := first_stored_name(self.path)) is not None:
            advice = "a restore was interrupted: empty it" if os.path.isdir(self.new) else "name a new directory"
            raise BackupError(f"{self.path} is not empty, but has {name}: {advice}")
        if os.path.isdir(self.path) and is_locked(self.path):
            raise BackupError(f"{self.path} is in use: name a new directory")

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Creates `new`. After a failure the directory is as it was."""
        with ExitStack() as stack:
            if not os.path.isdir(self.path):
                os.makedirs(os.path.dirname(self.path), exist_ok=True)
                os.mkdir(self.path, DIRECTORY_MODE)
                fsync_directory(os.path.dirname(self.path))
                stack.callback(_remove_if_empty, self.path)
            stack.callback(os.close, descriptor := os.open(self.path, os.O_RDONLY | os.O_DIRECTORY))
            if not try_flock(descriptor):
                raise BackupError(f"another restore is writing {self.path}")
            self._require_empty()
            shutil.rmtree(self.new, ignore_errors=True)
            os.mkdir(self.new, 0o700)
            try:
                yield
            finally:
                shutil.rmtree(self.new, ignore_errors=True)

    def require_space(self, size: int) -> None:
        disk = shutil.disk_usage(self.path)
        if disk.total and disk.free < size:  # Some file systems report no sizes.
            raise BackupError(f"{self.path} needs {size:,} bytes of free space, and has {disk.free:,}")

    def make_durable(self) -> None:
        """Also gives all files the owner of the directory, and closes them to other users."""
        owner = os.stat(self.path)

        def complete(path: Path) -> None:
            descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
            try:
                mode = DIRECTORY_MODE if stat.S_ISDIR(os.fstat(descriptor).st_mode) else FILE_MODE
                rights = Rights(owner.st_uid, owner.st_gid, mode & (owner.st_mode | 0o700), is_exact=True)
                set_rights(descriptor, rights)
                if mode == FILE_MODE:
                    calls.sync(descriptor)
            finally:
                os.close(descriptor)
            if mode == DIRECTORY_MODE:
                fsync_directory(str(path))

        for _ in map_ahead(complete, Path(self.new).rglob("*")):
            pass
        self._require_empty()

    def install(self) -> None:
        with suppress(PermissionError):
            os.chmod(self.path, os.stat(self.path).st_mode & ~stat.S_IRWXO)
        for name in (META_PROPERTIES, BOOTSTRAP_CHECKPOINT):  # Those of a formatted directory.
            Path(self.path, name).unlink(missing_ok=True)
        # Files come before partitions, so that no log is ever opened without its start offset.
        entries = sorted(os.scandir(self.new), key=lambda each: (each.name == str(METADATA_PARTITION), each.is_dir()))
        for entry in entries:
            if entry is entries[-1]:
                fsync_directory(self.path)
            os.rename(entry.path, f"{self.path}/{entry.name}")
        fsync_directory(self.path)


def _remove_if_empty(path: str) -> None:
    with suppress(OSError):
        os.rmdir(path)
