"""The calls of the ordinary build. `posix` has the same names. Functions raise OSError unless they say otherwise."""

import errno
import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache

from kstore._native.system.dirty_limit import background_dirty_bytes as background_dirty_bytes

# The members of a shared log need the same one. It rises when a release cannot share the page or the locks.
SHARED_FORMAT: int | str = 1
# False if a flock excludes the byte locks of its file.
KEEPS_LOCKS_APART = True
# A socket may bind an address that another one holds without listening.
BINDS_HELD_ADDRESS = True
HAS_POLLER = True
JOINS_REAL_CLUSTERS = True
MEMORY_DIRECTORY = "/dev/shm"
MOUNT_TABLE = "/proc/self/mounts"
# It also shows which directory of its file system each mount has (proc_pid_mountinfo(5)).
MOUNT_SOURCES = "/proc/self/mountinfo"
DIRECT_READS = os.O_DIRECT
# A Python that was built for an old glibc, such as some of conda's, lacks these two in `os`.
SEEK_DATA, SEEK_HOLE = 3, 4
DAMAGE_ERRNOS: tuple[int, ...] = (errno.EUCLEAN,)
# The number of descriptors that stands for no limit, and the one that a broker within a program asks for.
MOST_DESCRIPTORS, GUEST_DESCRIPTORS = 1 << 30, 0

AT_FDCWD, RENAME_EXCHANGE, MFD_CLOEXEC = -100, 2, 1


# --- files ---


def sync(descriptor: int) -> None:
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    os.fdatasync(descriptor)


def sync_file_system(path: str) -> None:
    import ctypes

    with ExitStack() as files:
        files.callback(os.close, descriptor := os.open(path, os.O_RDONLY))
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor) < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)


def copy_acl(source: str, descriptor: int) -> None:
    """Raises OSError, even if the source has no access control list."""
    attribute = "system.posix_acl_access"
    os.setxattr(descriptor, attribute, os.getxattr(source, attribute))


def allocate(descriptor: int, start: int, size: int) -> None:
    os.posix_fallocate(descriptor, start, size)


def reserve(descriptor: int, start: int, size: int) -> None:
    """As `allocate`, but only if that is cheap."""
    os.posix_fallocate(descriptor, start, size)


def drop_pages(descriptor: int, start: int, size: int) -> bool:
    """Starts to write the dirty pages of a range, and drops the others from the cache. False if it cannot.

    Size 0 means all.
    """
    os.posix_fadvise(descriptor, start, size, os.POSIX_FADV_DONTNEED)
    return True


def stop_read_ahead(descriptor: int) -> None:
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)


@cache
def read_ahead_bytes(device: int) -> int | None:
    """The kernel's own reads from this device create no larger pages than this. None if it is unknown."""
    directory = f"/sys/dev/block/{os.major(device)}:{os.minor(device)}"
    for disk in (directory, f"{directory}/.."):  # A partition has the setting of its disk.
        with suppress(OSError), open(f"{disk}/queue/read_ahead_kb", "rb") as setting:
            return int(setting.read()) << 10
    return None


def read_attribute(file: int | str, name: str) -> bytes:
    return os.getxattr(file, name)


def write_attribute(file: int | str, name: str, value: bytes) -> None:
    os.setxattr(file, name, value)


def exchange(one: str, other: str) -> bool:
    """Swaps two names in one step. False if the C library or the file system cannot do it."""
    import ctypes

    rename = getattr(ctypes.CDLL(None, use_errno=True), "renameat2", None)
    if rename is None:
        return False
    if rename(AT_FDCWD, os.fsencode(one), AT_FDCWD, os.fsencode(other), RENAME_EXCHANGE) == 0:
        return True
    if (number := ctypes.get_errno()) not in (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP):
        raise OSError(number, os.strerror(number), other)
    return False


def available_cores() -> int:
    """Leaves out the cores that this process may not use, for example after `taskset`."""
    try:
        return len(os.sched_getaffinity(0))
    except OSError:  # A sandbox may forbid the call.
        return 1


def umask() -> int:
    """The umask, or the usual one if it is unknown. `os.umask` would change it for all threads."""
    with suppress(OSError, IndexError, ValueError), open("/proc/self/status", "rb", buffering=0) as status:
        return int(status.read(256).partition(b"Umask:")[2].split()[0], 8)
    return 0o022


def file_system_of(path: str) -> bytes:
    """The type of the file system, or nothing if it is unknown."""
    # The number of the device would not do, because each subvolume of btrfs has its own.
    with suppress(OSError), ExitStack() as files:
        files.callback(os.close, descriptor := os.open(path, os.O_PATH))
        facts = files.enter_context(open(f"/proc/self/fdinfo/{descriptor}", "rb")).read()
        mount_id = facts.partition(b"mnt_id:")[2].split()[:1]
        for line in files.enter_context(open("/proc/self/mountinfo", "rb")):
            if line.split()[:1] == mount_id:
                return line.partition(b" - ")[2].split()[0]
    return b""


@contextmanager
def secret_file(content: bytes) -> Iterator[str]:
    """A path for code that reads only paths, valid in this process until the block ends. It reaches no file system."""
    with open(_create_in_memory(), "wb") as file:
        file.write(content)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"


def _create_in_memory() -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create("kstore")
    # A Python that was built for an old glibc, such as conda's, lacks the function although the system has it.
    import ctypes

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(b"kstore", MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


# --- this machine and this process ---


def boot_id() -> str:
    with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
        return file.read().strip()


def count_descriptors() -> int:
    # Linux 6.2 and later have the number in the size of the directory. Counting thousands takes milliseconds.
    return os.stat("/proc/self/fd").st_size or len(os.listdir("/proc/self/fd"))


def cpu_clock_of(thread_id: int) -> int:
    return time.pthread_getcpuclockid(thread_id)


def keepalive_options(idle_s: int, interval_s: int, count: int) -> dict[int, int]:
    from _socket import TCP_KEEPCNT, TCP_KEEPIDLE, TCP_KEEPINTVL

    return {TCP_KEEPIDLE: idle_s, TCP_KEEPINTVL: interval_s, TCP_KEEPCNT: count}


# --- processes and their locks. These raise nothing. ---


def pid_namespace() -> int:
    """The number of this process's pid namespace, or 0 if it is unknown."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino % 2**32
    except OSError:
        return 0


def name_of_process(pid: int) -> str:
    """As in ps, or empty if it is unknown."""
    return _read(f"/proc/{pid}/comm").decode(errors="replace").strip()


def is_stopped(pid: int) -> bool:
    return _read(f"/proc/{pid}/stat").rpartition(b") ")[2][:1] in (b"T", b"t")


def has_posix_lock(inode: int) -> bool:
    """True if this process has one now, as SQLite does. To close any descriptor of that file would end it."""
    return bool(_find_locks(rb" POSIX .* %d \w+:\w+:%d " % (os.getpid(), inode)))


def flock_holder(path: str) -> int | None:
    """The process with the exclusive flock of a file. None if it is unknown, as in another pid namespace."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    found = _find_locks(rb"(?m)^\d+: FLOCK +\w+ +WRITE +([1-9]\d*) (\w+:\w+):%d " % status.st_ino)
    # btrfs and overlayfs show another device here than in stat.
    device = b"%02x:%02x" % (os.major(status.st_dev), os.minor(status.st_dev))
    return int(max(found, key=lambda each: each[1] == device)[0]) if found else None


def share_freed_memory() -> None:
    """Lets all threads reuse each other's large buffers. glibc would keep up to 32 MB of freed ones for each thread.

    With a single arena it would return them to the kernel too eagerly, so this also sets the thresholds (mallopt(3)).
    """
    import ctypes

    is_tuned = any(name.startswith("MALLOC_") for name in os.environ) or "malloc" in os.environ.get(
        "GLIBC_TUNABLES", ""
    )
    if not is_tuned and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
        trim_threshold, mmap_threshold, arena_max = -1, -3, -8
        for option, value in ((arena_max, 1), (mmap_threshold, 20 << 20), (trim_threshold, 48 << 20)):
            mallopt(option, value)


def _find_locks(pattern: bytes) -> list[tuple[bytes, ...]]:
    import re

    return re.findall(pattern, _read("/proc/locks"))


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError:
        return b""
