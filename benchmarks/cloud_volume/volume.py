"""A real file system on a model of a small cloud volume (disk.c): 125 MB/s and 3,000 requests a second.

The model limits dirty pages, but not the page cache, and keeps the written bytes in memory. No real volume was
measured beside it.
"""

import fcntl
import os
import signal
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from tests.judge.home import why_no_mounts
from tests.judge.java import wait_until

SECTOR_BYTES = 512
SECTORS_WRITTEN = 6  # the column in /sys/block/*/stat
QUEUE = {"max_sectors_kb": "256", "nr_requests": "32", "read_ahead_kb": "128", "write_cache": "write through"}
# A machine with 4 GiB allows about 700 MB of dirty pages.
DIRTY_LIMITS = {"strict_limit": "1", "max_bytes": "700000000"}
NO_DIRTY_LIMITS = {"strict_limit": "0", "max_ratio": "100"}
# FS_IOC_SHUTDOWN, and its flag NOLOGFLUSH.
SHUT_DOWN, WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)
FILE_SYSTEMS = {
    "ext4": ("mkfs.ext4", "-q", "-T", "largefile", "-N", "60000", "-E", "nodiscard,assume_storage_prezeroed=1"),
    "xfs": ("mkfs.xfs", "-q", "-K"),
    "btrfs": ("mkfs.btrfs", "-q", "-K"),
}


class Volume(NamedTuple):
    path: Path
    block: Path
    pid: int | None

    def written_bytes(self) -> int:
        return int((self.block / "stat").read_text().split()[SECTORS_WRITTEN]) * SECTOR_BYTES

    def sync(self) -> None:
        run("sync", "-f", self.path)

    def evict(self, *directories: Path) -> None:
        """Writes all dirty pages, and drops the files of the directories from the page cache."""
        self.sync()
        for path in [path for directory in directories for path in directory.iterdir()]:
            drop_pages(path)

    def evict_metadata(self) -> None:
        """Drops the blocks of inodes, directories and bitmaps that ext4 has read."""
        drop_pages(Path("/dev", self.block.name))

    def cut_power(self) -> None:
        """The file system writes nothing more, and fails all changes until `mount_again`."""
        descriptor = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(descriptor, SHUT_DOWN, WITHOUT_FLUSH)
        os.close(descriptor)

    def mount_again(self) -> None:
        self.unmount()
        self.mount()

    def mount(self) -> None:
        run("mount", "-o", "noatime", Path("/dev", self.block.name), self.path)

    def unmount(self) -> None:
        """Another program's mount namespace can keep the dead file system alive, and `mount` would reuse it."""
        device = Path("/dev", self.block.name)

        def is_unused() -> bool:
            with suppress(OSError):
                os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
                return True
            return False

        run("umount", self.path)
        wait_until(is_unused, timeout=600, what=f"{device} is not mounted anywhere")

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """The disk completes no request within this context."""
        assert self.pid is not None
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)


def drop_pages(path: Path) -> None:
    with suppress(FileNotFoundError), path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def configure(directory: Path, values: dict[str, str]) -> None:
    for name, value in values.items():
        (directory / name).write_text(value)


@contextmanager
def local_disk() -> Iterator[Volume]:
    """The disk of temporary files in place of the model. It cannot hang."""
    with tempfile.TemporaryDirectory() as top:
        device = os.stat(top).st_dev
        yield Volume(Path(top), Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve(), None)


def why_no_cloud_volume() -> str | None:
    needs = {
        "/dev/fuse": "no /dev/fuse",
        "/dev/loop-control": "no loop devices",
        "/usr/include/fuse3": "no headers of FUSE (apt-get install libfuse3-dev)",
    }
    reason = why_no_mounts() or next((lack for path, lack in needs.items() if not os.path.exists(path)), None)
    return reason and f"the model of a cloud volume cannot be mounted: {reason}"


@contextmanager
def cloud_volume(gigabytes: int, file_system: str = "ext4", *, is_touched: bool = False) -> Iterator[Volume]:
    """A model that `is_touched` takes all its memory at once, so that no write waits for a page fault."""
    if reason := why_no_cloud_volume():
        sys.exit(reason)
    with ExitStack() as stack:
        top = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        program, file, mount_point = top / "server", top / "file", top / "disk"
        run("cc", "-O2", "-I/usr/include/fuse3", "-o", program, Path(__file__).with_name("disk.c"), "-lfuse3")
        file.touch()
        # Ctrl-C must not end the disk before its file system is unmounted.
        command = ["nice", "-n", "-10", program, file, str(gigabytes), *["touched"] * is_touched]
        server = subprocess.Popen(command, start_new_session=True)
        stack.enter_context(server)
        stack.callback(run, "umount", "--lazy", file)
        wait_until(lambda: file.stat().st_size > 0, timeout=30, what="the model of the volume is mounted")
        block = stack.enter_context(mounted(file, mount_point, file_system, QUEUE, "--direct-io=on"))
        stack.callback(configure, block / "bdi", NO_DIRTY_LIMITS)
        configure(block / "bdi", DIRTY_LIMITS)
        yield Volume(mount_point, block, server.pid)


@contextmanager
def loop_volume(gigabytes: int, file_system: str) -> Iterator[Volume]:
    """A plain loop device in place of the model, on which XFS needs seconds to recover. It cannot hang."""
    with tempfile.TemporaryDirectory() as top:
        file, mount_point = Path(top, "file"), Path(top, "disk")
        run("truncate", "--size", f"{gigabytes}G", file)
        with mounted(file, mount_point, file_system, {}) as block:
            yield Volume(mount_point, block, None)


@contextmanager
def mounted(file: Path, mount_point: Path, file_system: str, queue: dict[str, str], *options: str) -> Iterator[Path]:
    """Makes a file system in the file, and yields the directory of its loop device in /sys."""
    with ExitStack() as stack:
        device = run("losetup", "--find", "--show", *options, file)
        stack.callback(run, "losetup", "--detach", device)
        block = Path("/sys/block", Path(device).name)
        configure(block / "queue", queue)
        run(*FILE_SYSTEMS[file_system], device)
        mount_point.mkdir()
        run("mount", "-o", "noatime", device, mount_point)
        stack.callback(run, "umount", mount_point)
        yield block
