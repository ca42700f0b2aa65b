"""The lock of a log directory, so that only one process uses it.

It is an fcntl (POSIX) lock on `.lock`, like that of Java's FileChannel.tryLock, so Kafka and kstore exclude each other.
Such a lock does not exclude other threads of the same process, and it is released if any descriptor of the file is
closed. Therefore a registry has the locks of this process. A forked child inherits no locks, so its registry is empty.
"""

import fcntl
import os
import struct
import threading

from kstore.errors import DirectoryInUseError

LOCK_FILE = ".lock"

# struct flock: type, whence, start, len, pid (fcntl(2); 64 bit Linux).
FLOCK = struct.Struct("hhqqi4x")

_held: set[str] = set()
_registry = threading.Lock()


def _clear_registry() -> None:
    """Empties the registry in a forked child, because the parent has the locks, and one of its threads may have held
    `_registry`."""
    global _registry
    _registry = threading.Lock()
    _held.clear()


os.register_at_fork(after_in_child=_clear_registry)


def holder_of(descriptor: int) -> int | None:
    """The process that has locked an open file. None if it is not locked, or locked from another pid namespace."""
    kind, pid = lock_on(descriptor)
    return pid if kind != fcntl.F_UNLCK and pid > 0 else None


def lock_on(descriptor: int) -> tuple[int, int]:
    """Type and process of the lock that excludes this process. The type is F_UNLCK if there is none.

    The process is 0 or -1 if it is in another pid namespace. Raises OSError.
    """
    request = FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    kind, _, _, _, pid = FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_GETLK, request))
    return kind, pid


def is_locked(directory: str) -> bool:
    """True if this or another process has locked `directory`. Raises OSError."""
    path = os.path.join(os.path.realpath(directory), LOCK_FILE)
    with _registry:
        if path in _held:
            return True  # to open and close the file would release the lock
        try:
            # The flags refuse a symlink, and do not wait for the writer of a FIFO.
            descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
        except FileNotFoundError:
            return False
        try:
            return lock_on(descriptor)[0] != fcntl.F_UNLCK
        finally:
            os.close(descriptor)


def in_use(path: str, pid: int | None) -> DirectoryInUseError:
    """The error for a lock file that process `pid` has locked."""
    if pid == os.getpid():
        owner = "this process"
    elif pid is None:
        owner = "another process"
    else:
        owner = f"process {pid}{_name_of(pid)}"
    error = DirectoryInUseError(f"failed to acquire the lock {path}: {owner} uses this directory")
    error.pid = pid
    return error


def _name_of(pid: int) -> str:
    """The name of a process as ` (command)`, as in ps, or an empty string if it cannot be read."""
    try:
        with open(f"/proc/{pid}/comm", encoding="utf-8", errors="replace") as file:
            return f" ({file.read().strip()})"
    except OSError:
        return ""


class DirLock:
    __slots__ = ("_descriptor", "path")

    def __init__(self, directory: str) -> None:
        """Takes the lock. Raises DirectoryInUseError if the directory is locked, OSError."""
        self.path = os.path.join(os.path.realpath(directory), LOCK_FILE)
        self._descriptor = -1
        with _registry:
            if self.path in _held:
                raise in_use(self.path, os.getpid())
            descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
            try:
                fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except (BlockingIOError, PermissionError):
                pid = holder_of(descriptor)
                os.close(descriptor)
                raise in_use(self.path, pid) from None
            except OSError:
                os.close(descriptor)
                raise
            self._descriptor = descriptor
            _held.add(self.path)

    def id_in(self, boot_id: str) -> str:
        """An id of this lock in one boot of the machine. Only one live process can have it, because a copy of the
        directory has another inode, and an inode is not used again while it is open."""
        import hashlib  # only a member of a cluster needs it

        found = os.fstat(self._descriptor)
        return hashlib.sha256(f"{boot_id} {found.st_dev} {found.st_ino}".encode()).hexdigest()[:32]

    def release(self) -> None:
        with _registry:
            if self._descriptor >= 0:
                os.close(self._descriptor)
                self._descriptor = -1
                _held.discard(self.path)
