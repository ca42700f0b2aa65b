"""The disks of the simulated brokers: directories in memory that can fail, fill up, or lose unsynced data.

A power loss takes all, some or none of the unsynced end of a segment or transaction index. A file that was replaced
without a sync may get its old content back. A disk that has failed refuses every write and sync with EIO. A full
disk refuses records. A file of the journal keeps any mix of its synced and its later sectors.
"""

import errno
import os
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kstore._native.log.journal import BLOCK_BYTES
from kstore._native.storage.file_records import FileRecords
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import LOG_SUFFIX, DiskDirectory
from kstore.log.storage.disk_space import RESERVE_BYTES
from tests.durable.disk import mixed

EPOCHS = "leader-epoch-checkpoint"


class Disks:
    """All disks of a simulation; `root` holds a directory for each broker."""

    def __init__(self, root: str) -> None:
        self.root = root
        # Path -> number of bytes that survive a power loss.
        self.synced: dict[str, int] = {}
        # Path -> content of the file before it was replaced without a sync.
        self.replaced: dict[str, bytes | None] = {}
        # Path -> content of a journal's file at its last sync.
        self.journals: dict[str, bytearray] = {}
        self.failed: set[str] = set()
        self.full: set[str] = set()
        # The size of each reserve, and by directory the bytes that are left of an open loan (`reserves.py`).
        self.reserve_bytes = 2 * RESERVE_BYTES
        self.lent: dict[str, int] = {}

    def directory_of(self, name: str, number: int = 0) -> str:
        return os.path.join(self.root, name, f"d{number}")

    def check(self, path: str) -> None:
        """Raises OSError if the disk has failed."""
        if self.has_failed(path):
            raise OSError(errno.EIO, "injected: the disk has failed", path)

    def has_failed(self, path: str) -> bool:
        return any(path.startswith(failed) for failed in self.failed)

    def on_synced(self, path: str) -> None:
        """A file of the journal, or a segment in a replay, is synced. Raises OSError if the disk has failed."""
        self.check(path)
        if path.endswith(LOG_SUFFIX):
            self.synced[path] = os.stat(path).st_size
        else:
            self.journals[path] = bytearray(Path(path).read_bytes())

    def on_round_synced(self, path: str, position: int, size: int) -> None:
        """As `on_synced`, for a file of which only the header and these bytes can have changed."""
        synced = self.journals[path]
        with open(path, "rb", buffering=0) as file:
            synced[:BLOCK_BYTES] = file.read(BLOCK_BYTES)
            file.seek(position)
            synced[position : position + size] = file.read(size)

    def is_full(self, path: str) -> bool:
        return any(path.startswith(full) for full in self.full)

    def use_loan(self, path: str, size: int) -> bool:
        """False if no open loan has room for these bytes of a segment."""
        directory = os.path.dirname(os.path.dirname(path))
        if has_room := self.lent.get(directory, -1) >= size:
            self.lent[directory] -= size
        return has_room

    def lose_power(self, name: str, choose: random.Random) -> int:
        """Discards a random part of the unsynced data of a broker's logs. Returns the number of lost bytes."""
        lost = 0
        # All files keep the same share of their unsynced bytes: none, all, or a random part.
        share = choose.choice((0.0, 0.0, 1.0, choose.random()))
        for directory, _, files in sorted(os.walk(os.path.join(self.root, name))):
            for file in sorted(files):
                path = os.path.join(directory, file)
                if file.endswith((LOG_SUFFIX, TXN_INDEX_SUFFIX)):
                    size = os.stat(path).st_size
                    synced = min(self.synced.get(path, 0), size)
                    kept = synced + round((size - synced) * share)
                    if kept < size and choose.random() < 0.9:
                        os.truncate(path, kept)
                        lost += size - kept
                    if file.endswith(TXN_INDEX_SUFFIX):
                        self.synced[path] = size
                elif directory.endswith(JOURNAL_DIR):
                    latest = Path(path).read_bytes()
                    Path(path).write_bytes(mixed(bytes(self.journals.get(path, b"")), latest, share, choose))
                    self.journals[path] = bytearray(Path(path).read_bytes())
                elif path in self.replaced and choose.random() < 0.5:
                    old = self.replaced[path]
                    if old is not None:
                        with open(path, "wb") as found:
                            found.write(old)
        self.forget(name)
        return lost

    def forget(self, name: str) -> None:
        """Marks the broker's files as synced, because all data that is left after a reboot is on the disk."""
        prefix = os.path.join(self.root, name) + os.sep
        for path in [path for path in self.replaced if path.startswith(prefix)]:
            del self.replaced[path]
        for path in [path for path in self.synced if path.startswith(prefix)]:
            if os.path.exists(path):
                self.synced[path] = os.stat(path).st_size
            else:
                del self.synced[path]

    def mark_synced(self, name: str) -> None:
        """Makes all files of a broker survive the next power loss, because they come from a snapshot."""
        for path in Path(self.root, name).rglob("*"):
            if path.name.endswith((LOG_SUFFIX, TXN_INDEX_SUFFIX)):
                self.synced[str(path)] = path.stat().st_size
            elif path.parent.name == JOURNAL_DIR:
                self.journals[str(path)] = bytearray(path.read_bytes())

    def wipe(self, name: str) -> None:
        shutil.rmtree(os.path.join(self.root, name), ignore_errors=True)


# Set while a simulation runs.
disks: Disks | None = None


class SimRecords(FileRecords):
    """A segment file that records how many of its bytes are synced."""

    def takes_direct_append(self, size: int) -> bool:
        return not (disks is not None and (disks.failed or disks.full)) and super().takes_direct_append(size)

    def append(self, buffer: Any, position: int = 0, size: int = -1) -> int:
        if disks is not None and disks.failed:
            disks.check(str(self.path))
        is_full = disks is not None and disks.full and disks.is_full(str(self.path))
        if is_full and not disks.use_loan(str(self.path), len(buffer) - position if size < 0 else size):
            raise OSError(errno.ENOSPC, "injected: the disk is full", str(self.path))
        return super().append(buffer, position, size)

    def truncate_to(self, size: int) -> int:
        assert disks is not None
        path = str(self.path)
        disks.check(path)
        cut = super().truncate_to(size)
        if path in disks.synced:
            disks.synced[path] = min(disks.synced[path], size)
        return cut

    def flush(self) -> None:
        assert disks is not None
        path = str(self.path)
        disks.check(path)
        # The sync covers the whole file, because no append can run during a simulated sync.
        disks.synced[path] = self.size_in_bytes


def patched_methods() -> dict[str, Callable[..., Any]]:
    """Replacements for methods of DiskDirectory. They raise on a failed disk, and record syncs for `lose_power`."""
    replace_file, rename, create = DiskDirectory.replace_file, DiskDirectory.rename, DiskDirectory.create
    truncate_file = DiskDirectory.truncate_file

    def sim_replace_file(self: DiskDirectory, name: str, content: bytes, *, sync: bool = True) -> None:
        assert disks is not None
        path = os.path.join(self.path, name)
        disks.check(path)
        if name == EPOCHS:
            if sync:
                disks.replaced.pop(path, None)
            elif path not in disks.replaced:
                disks.replaced[path] = self.read_file(name)
        # No real sync is needed, because `Disks` decides which data survives.
        replace_file(self, name, content, sync=False)

    def sim_rename(self: DiskDirectory, name: str, new_name: str) -> bool:
        assert disks is not None
        disks.check(self.path)
        found = rename(self, name, new_name)
        old = os.path.join(self.path, name)
        if old in disks.synced:
            disks.synced[os.path.join(self.path, new_name)] = disks.synced.pop(old)
        return found

    def sim_create(self: DiskDirectory) -> bool:
        assert disks is not None
        disks.check(self.path)
        return create(self)

    def no_sync(self: DiskDirectory, *_: Any) -> None:
        assert disks is not None
        disks.check(self.path)

    def sim_sync_file(self: DiskDirectory, name: str) -> None:
        assert disks is not None
        disks.check(self.path)
        path = os.path.join(self.path, name)
        disks.replaced.pop(path, None)
        if name.endswith((LOG_SUFFIX, TXN_INDEX_SUFFIX)) and os.path.exists(path):
            disks.synced[path] = os.stat(path).st_size

    def sim_truncate_file(self: DiskDirectory, name: str, size: int) -> None:
        assert disks is not None
        disks.check(self.path)
        truncate_file(self, name, size)
        path = os.path.join(self.path, name)
        disks.synced[path] = min(disks.synced.get(path, 0), size)

    return {
        "replace_file": sim_replace_file,
        "rename": sim_rename,
        "create": sim_create,
        "sync": no_sync,
        "sync_parent": no_sync,
        "sync_file": sim_sync_file,
        "truncate_file": sim_truncate_file,
    }
