"""The directory of a backup. A new backup is built beside it, and takes its place in one step.

DST/.kstore_backup         the manifest
.DST.kstore-backup/new     the next backup. The directory above it is locked during a run
.DST.kstore-backup/old     the previous one, between two renames on a file system that cannot exchange them
DST.before-deletion-TIME   a backup that has the records of a topic which was then deleted
"""

import json
import os
import shutil
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from kstore._native.system import calls
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.process.locks import try_flock
from kstore.errors import BackupError
from kstore.log.dirs.contents import partitions_in
from kstore.log.dirs.dir_lock import is_locked
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.file_table import BACKUP_FILE, LOCK_FILE, is_desktop_file
from kstore.log.storage.checkpoint_file import fsync_directory, replace_file


class Manifest(NamedTuple):
    source: str
    # By their paths in the backup: the version and end of each sealed segment, and size and mtime of each file.
    segments: dict[str, str]
    files: dict[str, str]


class Target:
    """Its methods raise BackupError and OSError."""

    def __init__(self, path: str, source: str) -> None:
        self.path = path
        self._source = source
        self._parent, name = os.path.split(path)
        self._work = f"{self._parent}/.{name}.kstore-backup"
        self.new, self._old, self._kept = (f"{self._work}/{each}" for each in ("new", "old", "kept"))

    @contextmanager
    def locked(self) -> Iterator[None]:
        self._check_place()
        os.makedirs(self._work, 0o700, exist_ok=True)
        with ExitStack() as stack:
            stack.callback(os.close, descriptor := os.open(self._work, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW))
            if not self._try_lock(descriptor):
                raise BackupError(f"another backup is writing {self.path}")
            stack.callback(os.rmdir, self._work)
            stack.callback(self.clear)
            self.clear()
            yield

    def _check_place(self) -> None:
        refuse_unmounted(self.path)
        if os.path.ismount(self.path):
            raise BackupError(f"{self.path} is a mount point, which cannot be replaced: name a directory inside it")
        with suppress(OSError):
            if os.path.samefile(self.path, os.curdir):  # The caller would stay in the replaced one, which is empty.
                raise BackupError(
                    f"{self.path} is the current directory, which a backup replaces: change to another directory first"
                )
        refuse_inside_log(self.path)

    def _try_lock(self, descriptor: int) -> bool:
        with suppress(FileNotFoundError):
            return try_flock(descriptor) and os.path.samestat(os.fstat(descriptor), os.stat(self._work))
        return False

    def clear(self) -> None:
        """Removes the rest of an attempt, also of one that was killed."""
        if os.path.exists(self._old) and not os.path.exists(f"{self.path}/{BACKUP_FILE}"):
            os.rename(self._old, self.path)  # It replaces an empty directory, and fails for any other.
        for path in filter(os.path.exists, (self.new, self._old, self._kept)):
            shutil.rmtree(path)

    def previous(self) -> Manifest | None:
        """None for a missing or empty directory. It raises if a new backup would destroy anything else."""
        if not os.path.exists(self.path) or all(map(is_desktop_file, os.listdir(self.path))):
            return None
        try:
            manifest = Manifest(**json.loads(Path(self.path, BACKUP_FILE).read_bytes()))
        except FileNotFoundError, ValueError, TypeError:
            raise BackupError(
                f"{self.path} contains other files and is not a backup: name a new or empty directory"
            ) from None
        if manifest.source != self._source:
            raise BackupError(f"{self.path} is a backup of another source: {manifest.source}, not {self._source}")
        if is_locked(self.path):
            raise BackupError(f"{self.path} is in use: name a new directory")
        if changed := _list_files(self.path).items() ^ manifest.files.items():
            raise BackupError(f"{self.path} was written to since its backup ({min(changed)[0]}): name a new directory")
        return manifest

    def keep_previous(self) -> str:
        """Links its files into a directory of its own, which it returns. A run never changes a linked file."""
        shutil.copytree(self.path, self._kept, copy_function=link_or_copy)
        calls.sync_file_system(self._kept)
        made = time.gmtime(os.stat(f"{self.path}/{BACKUP_FILE}").st_mtime)
        names = (f"{self.path}.before-deletion-{time.strftime('%Y%m%dT%H%M%SZ', made)}{'+' * each}" for each in count())
        os.rename(self._kept, path := next(each for each in names if not os.path.lexists(each)))
        fsync_directory(self._parent)
        return path

    def install(self, segments: dict[str, str]) -> None:
        """The files in `new` are durable already."""
        with suppress(OSError):  # A private target stays private.
            os.chmod(self.new, os.stat(self.new).st_mode & (os.stat(self.path).st_mode | 0o7700))
        manifest = Manifest(self._source, segments, _list_files(self.new))
        replace_file(f"{self.new}/{BACKUP_FILE}", json.dumps(manifest._asdict()).encode())
        if self.previous() is None:
            for path in Path(self.path).glob("*"):
                if is_desktop_file(path.name):
                    path.unlink()
            os.rename(self.new, self.path)
        elif not calls.exchange(self.new, self.path):
            os.rename(self.path, self._old)
            os.rename(self.new, self.path)
        fsync_directory(self._parent)


def refuse_inside_log(path: str) -> None:
    above = next(filter(Path.is_dir, Path(path).parents))
    is_marked = (above / LOCK_FILE).exists() or (above / BACKUP_FILE).exists()
    if is_marked and any(has_segments(f"{above}/{name}") for name in partitions_in(str(above))):
        raise BackupError(f"{above} is the directory of another log or backup: name a directory outside of it")


def check_apart(roots: Iterable[str], path: str) -> None:
    for root in roots:
        if os.path.commonpath([root, path]) in (root, path):
            raise BackupError(f"the source {root} and the target {path} must not contain each other")


def link_or_copy(old: str | Path, new: str | Path) -> None:
    try:
        os.link(old, new)
    except OSError:  # The file system may have no links.
        shutil.copy2(old, new)


def _list_files(directory: str) -> dict[str, str]:
    found = {}
    for path in Path(directory).rglob("*"):
        name = str(path.relative_to(directory))
        if name not in (BACKUP_FILE, LOCK_FILE) and not is_desktop_file(path.name):
            status = path.lstat()
            found[name] = "" if path.is_dir() else f"{status.st_size} {status.st_mtime_ns}"
    return found
