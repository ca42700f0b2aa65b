"""The lock of a log directory, so that only one process uses it.

Two fcntl locks lie on `.lock`. Java's FileChannel.tryLock locks the whole file, so either of them excludes Kafka.

    byte 0                      a POSIX lock, for which the kernel names the process in any pid namespace
    from byte 1 on, n bytes     a lock of the open file (F_OFD_SETLK), with n = pid namespace * 2**22 + pid

A process loses its POSIX lock when it closes any descriptor of the file, as a copy of the directory does. The second
lock stays then, and its length still names the process. A forked child would share that one, so it closes the file at
once. A file system without such locks has only the first, which does not exclude other threads. Therefore a registry
has the locks of this process.
"""

import errno
import fcntl
import os
import struct
import threading
from contextlib import suppress
from weakref import WeakValueDictionary

from kstore._native.monitor import Monitor, after_fork
from kstore._native.storage.new_files import note_log_directory, open_file
from kstore.errors import DirectoryInUseError
from kstore.log.file_table import LOCK_FILE

# struct flock: type, whence, start, len, pid (fcntl(2); 64 bit Linux).
FLOCK = struct.Struct("hhqqi4x")
# Above every process id (PID_MAX_LIMIT).
PIDS = 2**22
NOT_SUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP)

_held: "WeakValueDictionary[str, DirLock]" = WeakValueDictionary()
_registry = Monitor()


def _after_fork() -> None:
    """Closes the files in a forked child, so that the locks end with the parent."""
    _registry.reset_lock()
    for lock in list(_held.values()):
        lock.release()


os.register_at_fork(before=_registry.hold, after_in_parent=_registry.let_go)
after_fork(_after_fork)


def _pid_namespace() -> int:
    """The number of this process's pid namespace, or 0 if it is unknown."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino % 2**32
    except OSError:
        return 0


def process_number() -> int:
    """A number below 2**54 that names this process, also to other pid namespaces."""
    return _pid_namespace() * PIDS + os.getpid()


def pid_in(number: int) -> int | None:
    """The process with a `process_number`. None if it is in another pid namespace."""
    return number % PIDS if number // PIDS == _pid_namespace() else None


def _flock(kind: int, start: int, length: int) -> bytes:
    return FLOCK.pack(kind, os.SEEK_SET, start, length, 0)


def try_lock(descriptor: int, kind: int, start: int = 0, length: int = 0) -> bool:
    """Sets a lock of the open file, by default on all of it. False if another lock excludes it. Raises OSError."""
    try:
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _flock(kind, start, length))
    except (BlockingIOError, PermissionError):
        return False
    return True


def locked_range(descriptor: int, start: int, length: int) -> tuple[int, int] | None:
    """Start and length of a lock that another open file has in a range. Length 0 has no end. Raises OSError."""
    found = fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, _flock(fcntl.F_WRLCK, start, length))
    kind, _, start, length, _ = FLOCK.unpack(found)
    return None if kind == fcntl.F_UNLCK else (start, length)


def holder_of(descriptor: int) -> int | None:
    """The process that has locked an open file. None if it is not locked, or locked from another pid namespace."""
    kind, pid = lock_on(descriptor)
    return pid if kind != fcntl.F_UNLCK and pid > 0 else None


def lock_on(descriptor: int) -> tuple[int, int]:
    """Type and process of the lock that excludes this process. The type is F_UNLCK if there is none.

    The process is 0 or -1 if it is in another pid namespace. Raises OSError.
    """
    for asked in (1, 0):  # the first byte, then the whole file
        found = fcntl.fcntl(descriptor, fcntl.F_GETLK, _flock(fcntl.F_WRLCK, 0, asked))
        kind, _, start, length, pid = FLOCK.unpack(found)
        if kind != fcntl.F_UNLCK:
            break
    if kind != fcntl.F_UNLCK and start == 1:
        pid = pid_in(length) or pid
    return kind, pid


def is_locked(directory: str) -> bool:
    """True if this or another process has locked `directory`. Raises OSError."""
    return _registry.run_locked(_is_locked, os.path.join(os.path.realpath(directory), LOCK_FILE))


def _is_locked(path: str) -> bool:
    if path in _held:
        return True  # to open and close the file would release the POSIX lock
    try:
        # The flags refuse a symlink, and do not wait for the writer of a FIFO.
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        return lock_on(descriptor)[0] != fcntl.F_UNLCK
    finally:
        os.close(descriptor)


def is_locked_by_kafka(directory: str) -> bool:
    """Java locks the whole file, and a broker or store of kstore only a part. Raises OSError."""
    path = os.path.join(os.path.realpath(directory), LOCK_FILE)
    if path in _held or not is_locked(directory):
        return False
    with open(path, "rb") as file:
        return locked_range(file.fileno(), 0, 1) == (0, 0)


def locks_of_this_thread() -> "set[DirLock]":
    return {lock for lock in _registry.run_locked(lambda: list(_held.values())) if lock.thread == threading.get_ident()}


def in_use(path: str, pid: int | None) -> DirectoryInUseError:
    """The error for a lock file that process `pid` has locked."""
    error = DirectoryInUseError(f"failed to acquire the lock {path}: {describe_process(pid)} uses this directory")
    error.pid = pid
    return error


def describe_process(pid: int | None) -> str:
    if pid == os.getpid():
        return "this process"
    return "another process" if pid is None else f"process {pid}{_name_of(pid)}"


def _name_of(pid: int) -> str:
    """The name of a process as ` (command)`, as in ps, or an empty string if it cannot be read."""
    try:
        with open(f"/proc/{pid}/comm", encoding="utf-8", errors="replace") as file:
            return f" ({file.read().strip()})"
    except OSError:
        return ""


class DirLock:
    __slots__ = ("__weakref__", "_descriptor", "_pid", "path", "thread")

    def __init__(self, directory: str) -> None:
        """Takes the lock. Raises DirectoryInUseError if the directory is locked, OSError."""
        self._descriptor = -1
        self._pid, self.thread = os.getpid(), threading.get_ident()
        self.path = os.path.join(os.path.realpath(directory), LOCK_FILE)
        note_log_directory(directory)
        try:
            _registry.run_locked(self._take)
        except BaseException:
            self.release()
            raise

    def _take(self) -> None:
        if _held.setdefault(self.path, self) is not self:
            raise in_use(self.path, self._pid)
        self._descriptor = open_file(self.path, os.O_RDWR | os.O_CREAT)
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
            self._lock_open_file()
        except (BlockingIOError, PermissionError):
            raise in_use(self.path, holder_of(self._descriptor)) from None

    def _lock_open_file(self) -> None:
        length = process_number()
        try:
            fcntl.fcntl(self._descriptor, fcntl.F_OFD_SETLK, _flock(fcntl.F_WRLCK, 1, length))
        except OSError as error:
            if error.errno not in NOT_SUPPORTED:
                raise

    def id_in(self, boot_id: str) -> str:
        """An id of this lock in one boot of the machine. Only one live process can have it, because a copy of the
        directory has another inode, and an inode is not used again while it is open."""
        import hashlib  # only a member of a cluster needs it

        found = os.fstat(self._descriptor)
        return hashlib.sha256(f"{boot_id} {found.st_dev} {found.st_ino}".encode()).hexdigest()[:32]

    def release(self) -> None:
        _registry.run_locked(self._release)

    def _release(self) -> None:
        if self._descriptor >= 0 and self._pid == os.getpid():
            # Closing is not enough while a child that was just forked still has the file.
            with suppress(OSError):
                fcntl.fcntl(self._descriptor, fcntl.F_OFD_SETLK, _flock(fcntl.F_UNLCK, 0, 0))
        descriptor, self._descriptor = self._descriptor, -1
        if _held.get(self.path) is self:
            del _held[self.path]
        if descriptor >= 0:
            os.close(descriptor)

    def __del__(self) -> None:
        if getattr(self, "_descriptor", -1) >= 0:
            self.release()
