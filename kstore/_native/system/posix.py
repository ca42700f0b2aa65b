"""The calls of the portable build. `linux` describes them. A call that only saves time or space does nothing here."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache

from kstore._native.system.build import sync
from kstore._native.system.byte_locks import find_lock
from kstore._native.system.dirty_limit import ASSUMED_BYTES

# Its appenders lock another file, so they would not exclude the ones of the ordinary build.
SHARED_FORMAT = "portable 1"
KEEPS_LOCKS_APART = BINDS_HELD_ADDRESS = HAS_POLLER = JOINS_REAL_CLUSTERS = False
MEMORY_DIRECTORY = ""
# There is no file that lists the mounts, so no disk is known to be missing.
MOUNT_TABLE = MOUNT_SOURCES = os.devnull
DIRECT_READS = 0
SEEK_DATA, SEEK_HOLE = (4, 3) if os.uname().sysname == "Darwin" else (3, 4)
DAMAGE_ERRNOS = ()
# OPEN_MAX of macOS, whose kernel caps a higher limit without a word. A process begins with 256 there.
MOST_DESCRIPTORS = GUEST_DESCRIPTORS = 10_240

sync_data = sync


def sync_file_system(path: str) -> None:
    os.sync()


def copy_acl(source: str, descriptor: int) -> None:
    """POSIX has no call for access control lists."""


def allocate(descriptor: int, start: int, size: int) -> None:
    while (end := os.fstat(descriptor).st_size) < start + size:
        os.pwrite(descriptor, bytes(start + size - end), end)


def reserve(descriptor: int, start: int, size: int) -> None:
    pass


def drop_pages(descriptor: int, start: int, size: int) -> bool:
    return False


def stop_read_ahead(descriptor: int) -> None:
    pass


def read_ahead_bytes(device: int) -> int | None:
    return None


def read_attribute(file: int | str, name: str) -> bytes:
    return b""


def write_attribute(file: int | str, name: str, value: bytes) -> None:
    pass


def exchange(one: str, other: str) -> bool:
    return False


def available_cores() -> int:
    return os.cpu_count() or 1


def umask() -> int:
    return 0o022


def file_system_of(path: str) -> bytes:
    return b""


def background_dirty_bytes(directory: str, *, directories: int = 1) -> int:
    return ASSUMED_BYTES // directories


@contextmanager
def secret_file(content: bytes) -> Iterator[str]:
    """The file has the mode 0600. It is removed at the end of the block, or after a kill by the next call."""
    from glob import escape, glob
    from tempfile import NamedTemporaryFile, gettempdir

    for path in glob(f"{escape(gettempdir())}/kstore-secret-*-*"):
        with suppress(OSError, ValueError, OverflowError):
            try:
                os.kill(int(os.path.basename(path).split("-")[2]), 0)
            except ProcessLookupError:
                os.unlink(path)
    with NamedTemporaryFile(prefix=f"kstore-secret-{os.getpid()}-") as file:
        file.write(content)
        file.flush()
        yield file.name


@cache
def boot_id() -> str:
    """Only the clusters of fixtures ask, and they end with this process."""
    return os.urandom(16).hex()


def count_descriptors() -> int:
    return len(os.listdir("/dev/fd"))


def cpu_clock_of(thread_id: int) -> int:
    return time.CLOCK_PROCESS_CPUTIME_ID


def keepalive_options(idle_s: int, interval_s: int, count: int) -> dict[int, int]:
    return {}


def pid_namespace() -> int:
    return 0


def name_of_process(pid: int) -> str:
    return os.path.basename(_ask_ps(pid, "comm"))


def is_stopped(pid: int) -> bool:
    return _ask_ps(pid, "stat").startswith("T")


def _ask_ps(pid: int, field: str) -> str:
    import subprocess

    try:
        done = subprocess.run(["/bin/ps", "-p", str(pid), "-o", f"{field}="], capture_output=True)
    except OSError:
        return ""
    return done.stdout.decode(errors="replace").strip()


def has_posix_lock(inode: int) -> bool:
    """A process with such a lock has a descriptor of the file, which can be asked without closing one."""
    for descriptor in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):
            if os.fstat(descriptor).st_ino == inode and (found := find_lock(descriptor)) and found[2] > 0:
                return True
    return False


def flock_holder(path: str) -> int | None:
    return None


def share_freed_memory() -> None:
    """Only glibc needs it."""
