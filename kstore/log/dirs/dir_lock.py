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
import os
import threading
from contextlib import suppress
from weakref import WeakValueDictionary

from kstore._native.monitor import Monitor, after_fork
from kstore._native.storage.new_files import note_log_directory, open_file
from kstore._native.system import calls
from kstore._native.system.byte_locks import (
    EXCLUSIVE,
    UNLOCKED,
    find_lock,
    locked_range,
    try_lock,
    try_lock_as_process,
)
from kstore.common.late_imports import hold_across_forks
from kstore.errors import DirectoryInUseError
from kstore.log.file_table import LOCK_FILE

# Above every process id (PID_MAX_LIMIT).
PIDS = 2**22
NOT_SUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP)

_held: WeakValueDictionary[str, DirLock] = WeakValueDictionary()
_registry = Monitor()


def _after_fork() -> None:
    """Closes the files in a forked child, so that the locks end with the parent."""
    _registry.reset_lock()
    for lock in list(_held.values()):
        lock.release()


hold_across_forks(_registry.hold, _registry.let_go)
after_fork(_after_fork)


def process_number() -> int:
    """A number below 2**54 that names this process, also to other pid namespaces."""
    return calls.pid_namespace() * PIDS + os.getpid()


def pid_in(number: int) -> int | None:
    """The process with a `process_number`. None if it is in another pid namespace."""
    return number % PIDS if number // PIDS == calls.pid_namespace() else None


def holder_of(descriptor: int) -> int | None:
    """The process that has locked an open file. None if it is not locked, or locked from another pid namespace."""
    return lock_on(descriptor) or None


def lock_on(descriptor: int) -> int | None:
    """The process whose lock excludes this one: 0 if it is unknown, None without a lock. Raises OSError."""
    found = find_lock(descriptor, 0, 1, as_process=True) or find_lock(descriptor, as_process=True)
    if found is None:
        return None
    start, length, pid = found
    return (pid_in(length) if start == 1 else None) or max(pid, 0)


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
        return lock_on(descriptor) is not None
    finally:
        os.close(descriptor)


def is_locked_by_kafka(directory: str) -> bool:
    """Java locks the whole file, and a broker or store of kstore only a part. Raises OSError."""
    path = os.path.join(os.path.realpath(directory), LOCK_FILE)
    if path in _held or not is_locked(directory):
        return False
    with open(path, "rb") as file:
        return locked_range(file.fileno(), 0, 1) == (0, 0)


def is_replaced_directory(directory: str) -> bool:
    """True if this process has locked a directory at this path, and the path now leads to another log directory."""
    if (lock := _held.get(os.path.join(os.path.realpath(directory), LOCK_FILE))) is not None:
        with suppress(OSError):
            return not os.path.samestat(os.fstat(lock._descriptor), os.stat(lock.path))
    return False


def locks_of_this_thread() -> set[DirLock]:
    return {lock for lock in _registry.run_locked(lambda: list(_held.values())) if lock.thread == threading.get_ident()}


def in_use(path: str, pid: int | None) -> DirectoryInUseError:
    """The error for a lock file that process `pid` has locked."""
    error = DirectoryInUseError(f"failed to acquire the lock {path}: {describe_process(pid)} uses this directory")
    error.pid = pid
    return error


def describe_process(pid: int | None) -> str:
    if pid == os.getpid():
        return "this process"
    if pid is None:
        return "another process"
    return f"process {pid} ({name})" if (name := calls.name_of_process(pid)) else f"process {pid}"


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
        if not (try_lock_as_process(self._descriptor, 0, 1) and self._lock_open_file()):
            raise in_use(self.path, holder_of(self._descriptor))

    def _lock_open_file(self) -> bool:
        try:
            return try_lock(self._descriptor, EXCLUSIVE, 1, process_number())
        except OSError as error:
            if error.errno not in NOT_SUPPORTED:
                raise
        return True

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
                try_lock(self._descriptor, UNLOCKED)
        descriptor, self._descriptor = self._descriptor, -1
        if _held.get(self.path) is self:
            del _held[self.path]
        if descriptor >= 0:
            os.close(descriptor)

    def __del__(self) -> None:
        if getattr(self, "_descriptor", -1) >= 0:
            self.release()
