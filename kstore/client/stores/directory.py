"""A store in a directory, which all brokers of a cluster must share.

A file is written under a temporary name, synced and renamed. That name begins with the final one, so the leftover of a
crash expires like its object. A swap holds the `flock` of a hidden file in its folder.
"""

import errno
import fcntl
import os
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import blake2b
from io import BytesIO
from typing import BinaryIO

from kstore._native.checksum import crc32c
from kstore._native.system import calls
from kstore.client.stores.store import Listed, ObjectStore, Stored, StoreError, StoreFullError, SwapConflictError
from kstore.log.storage.checkpoint_file import fsync_directory

LOCK_FILE = ".lock"
FOLDER_MODE = 0o770  # closed to other users, like a data directory
# A paused process may hold the lock for any time, and must not take all threads of the others.
LOCK_WAIT_S = 2
LOCK_RETRY_S = 0.01
CHUNK_BYTES = 1 << 16


class DirectoryStore(ObjectStore):
    def __init__(self, path: str) -> None:
        self.address = f"file://{path}"
        self._root = path
        self._durable_folders = {""}

    def _path(self, key: str) -> str:
        return os.path.join(self._root, key)

    @contextmanager
    def _errors(self, action: str, key: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kind = StoreFullError if error.errno in (errno.ENOSPC, errno.EDQUOT) else StoreError
            raise kind(f"cannot {action} {self.address}/{key}: {error.strerror}") from None

    def prepare(self) -> None:
        with self._errors("create", ""):
            _create_with_parents(self._root)

    def read(self, key: str, max_bytes: int, known_version: str | None = None) -> Stored | None:
        with self._errors("read", key), suppress(FileNotFoundError), open(self._path(key), "rb") as file:
            size = os.fstat(file.fileno()).st_size
            if (version := _version_of(file)) == known_version:
                return Stored(b"", version, 0)
            file.seek(0)
            return Stored(file.read(size) if size <= max_bytes else b"", version, size)
        return None

    def read_range(self, key: str, position: int, size: int) -> bytes | None:
        with self._errors("read", key), suppress(FileNotFoundError), open(self._path(key), "rb", buffering=0) as file:
            size = min(size, os.fstat(file.fileno()).st_size - position)
            return os.pread(file.fileno(), size, position) if size > 0 else b""
        return None

    def write(self, key: str, content: bytes | bytearray) -> None:
        with self._errors("write", key):
            self._create_folder(os.path.dirname(key))
            self._replace(key, content, f".{os.urandom(8).hex()}.tmp")

    def swap(self, key: str, content: bytes, version: str | None) -> str:
        with self._errors("write", key):
            if version is None:
                self._create_folder(os.path.dirname(key))
            with self._lock(os.path.dirname(key)):
                stored = self.read(key, 0)
                if (None if stored is None else stored.version) != version:
                    raise SwapConflictError(f"{self.address}/{key} has changed since it was read")
                self._replace(key, content, ".tmp")
        return _version_of(BytesIO(content))

    def copy(self, key: str, new_key: str) -> bool:
        stored = self.read(key, 1 << 32)
        if stored is not None:
            self.write(new_key, stored.content)
        return stored is not None

    def delete(self, keys: Sequence[str]) -> None:
        for key in keys:
            with self._errors("delete", key), suppress(FileNotFoundError):
                os.unlink(self._path(key))
        for folder in {os.path.dirname(key) for key in keys}:
            with self._errors("sync", folder), suppress(FileNotFoundError):
                fsync_directory(self._path(folder))

    def delete_folder(self, folder: str) -> None:
        with self._errors("delete", folder):
            if os.path.lexists(self._path(folder)):
                shutil.rmtree(self._path(folder))
                fsync_directory(os.path.dirname(self._path(folder)))

    def list_files(self, folder: str) -> Iterator[Listed]:
        for entry in self._entries(folder):
            with self._errors("list", folder), suppress(FileNotFoundError):
                if entry.is_dir():
                    inner = self.list_files(os.path.join(folder, entry.name))
                    yield from (each._replace(name=f"{entry.name}/{each.name}") for each in inner)
                elif not entry.name.startswith("."):
                    yield Listed(entry.name, entry.stat().st_size, entry.stat().st_mtime_ns // 1_000_000)

    def list_folders(self, folder: str) -> list[str]:
        with self._errors("list", folder):
            return [entry.name for entry in self._entries(folder) if entry.is_dir()]

    def _entries(self, folder: str) -> list[os.DirEntry[str]]:
        with self._errors("list", folder):
            os.stat(self._root)
            with suppress(FileNotFoundError), os.scandir(self._path(folder)) as entries:
                return sorted(entries, key=lambda entry: entry.name)
        return []

    def _create_folder(self, folder: str) -> None:
        """Never creates the root, which may be on a disk that is not mounted."""
        if not folder or (folder in self._durable_folders and os.path.isdir(self._path(folder))):
            return
        self._create_folder(os.path.dirname(folder))
        with suppress(FileExistsError):  # Another process may have created it, and not synced it yet.
            os.mkdir(self._path(folder), FOLDER_MODE)
        fsync_directory(self._path(os.path.dirname(folder)))
        self._durable_folders.add(folder)

    def _replace(self, key: str, content: bytes | bytearray, suffix: str) -> None:
        path = self._path(key)
        try:
            with open(path + suffix, "wb") as file:
                file.write(content)
                file.flush()
                calls.sync(file.fileno())
                # The check before a release has to read the disk, and the page cache is better used for the tails.
                calls.drop_pages(file.fileno(), 0, len(content))
            os.replace(path + suffix, path)
        except OSError:
            with suppress(OSError):
                os.unlink(path + suffix)
            raise
        fsync_directory(os.path.dirname(path))

    @contextmanager
    def _lock(self, folder: str) -> Iterator[None]:
        with open(os.path.join(self._path(folder), LOCK_FILE), "ab") as file:
            for _ in range(round(LOCK_WAIT_S / LOCK_RETRY_S)):
                with suppress(BlockingIOError):
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                time.sleep(LOCK_RETRY_S)
            else:
                raise OSError(errno.EBUSY, f"another process has held {LOCK_FILE} for {LOCK_WAIT_S} s")
            try:
                yield
            finally:
                fcntl.flock(file, fcntl.LOCK_UN)  # A forked child may have a copy of the descriptor.


def _version_of(file: BinaryIO) -> str:
    """The first bytes of a manifest tell it from all others. The CRCs of the rest show damage to a cached one."""
    digest = blake2b(file.read(CHUNK_BYTES), digest_size=16)
    while chunk := file.read(CHUNK_BYTES):
        digest.update(crc32c(chunk).to_bytes(4))
    return f"{file.tell()}-{digest.hexdigest()}"


def _create_with_parents(path: str) -> None:
    if not os.path.isdir(path):
        _create_with_parents(os.path.dirname(path))
        os.makedirs(path, FOLDER_MODE, exist_ok=True)
        fsync_directory(os.path.dirname(path))
