"""A disk that loses what was not synced. It sees every fsync of the process through `chaos/watched_syncs.c`.

Before each sync it copies the file, or the names in the directory. After a power cut, a directory has either those
names or its latest ones. A file has any mix of synced and later sectors, and any size in between.
"""

import ctypes
import json
import os
import shutil
import signal
import threading
from contextlib import suppress
from pathlib import Path

SECTOR_BYTES = 512


class Disk:
    """`top` must be on tmpfs, which does not use the number of an inode again."""

    def __init__(self, top):
        self.root, self._synced = top / "disk", top / "synced"
        self.root.mkdir()
        self._synced.mkdir()

    def watch(self, syncs):
        """Records the syncs of this process, and kills it before it begins more than so many."""
        lock, self._remaining = threading.Lock(), iter(range(syncs))

        def before_sync(descriptor):
            with lock:
                if next(self._remaining, None) is None:
                    os.kill(os.getpid(), signal.SIGKILL)
                if os.readlink(link := f"/proc/self/fd/{descriptor}").startswith(str(self.root)):
                    self._note(Path(link))

        self._callback = ctypes.CFUNCTYPE(None, ctypes.c_int)(before_sync)
        ctypes.c_void_p.in_dll(ctypes.CDLL(None), "before_sync").value = ctypes.cast(
            self._callback, ctypes.c_void_p
        ).value

    def kill_at_next_sync(self):
        self._remaining = iter(())

    def _note(self, path):
        (self._synced / "next").write_bytes(content_of(path))
        (self._synced / "next").rename(self._synced / str(path.stat().st_ino))

    def sync_all(self):
        for path in [self.root, *self.root.rglob("*")]:
            self._note(path)

    def cut_power(self, chance):
        latest = {path.stat().st_ino: content_of(path) for path in [self.root, *self.root.rglob("*")]}
        # Often the disk has nothing that was not synced, because that shows most faults.
        share, inode = chance.choice([0, 0, 0.5, 0.9]), self.root.stat().st_ino

        def rebuild(path, inode, is_directory):
            synced = b"{}" if is_directory else b""
            with suppress(FileNotFoundError):
                synced = (self._synced / str(inode)).read_bytes()
            if is_directory:
                path.mkdir()
                names = latest.get(inode, synced) if chance.random() < max(share, 0.3) else synced
                for name, entry in sorted(json.loads(names).items()):
                    rebuild(path / name, *entry)
            else:
                path.write_bytes(mixed(synced, latest.get(inode, synced), share, chance))

        shutil.rmtree(self.root)
        rebuild(self.root, inode, True)
        shutil.rmtree(self._synced)
        self._synced.mkdir()
        self.sync_all()


def content_of(path):
    if not path.is_dir():
        return path.read_bytes()
    with os.scandir(path) as entries:
        return json.dumps({entry.name: (entry.inode(), entry.is_dir()) for entry in entries}).encode()


def mixed(synced, latest, share, chance):
    if synced == latest or len(latest) < len(synced):
        return latest if chance.random() < share else synced
    size = len(synced)
    if chance.random() < share:
        size = chance.choice([len(latest), chance.randint(size, len(latest))])
    if chance.random() < 0.5:  # Most file systems write the data of an append before its size.
        last_sector = len(synced) - len(synced) % SECTOR_BYTES
        synced = synced[:last_sector] + latest[last_sector:]
    starts = range(0, size, SECTOR_BYTES)
    sectors = ((latest if chance.random() < share else synced)[at : at + SECTOR_BYTES] for at in starts)
    return b"".join(sector.ljust(SECTOR_BYTES, b"\0") for sector in sectors)[:size]
