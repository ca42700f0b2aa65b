"""A machine that loses power, with a real file system on a loop device.

A power cut drops all that is not flushed, and empties the page cache. The machine then has another boot id, its disk
has another device number, and its clock may be wrong. docs/internals/testing.md has the whole list.
"""

import signal
from contextlib import contextmanager
from pathlib import Path

from benchmarks.cloud_volume.volume import loop_volume, run
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer


class Disk:
    """A volume that returns from each power cut under the other of two device numbers."""

    def __init__(self, volume, image, other_block):
        self.path = volume.path
        self._volume, self._image, self._other_block = volume, image, other_block
        self._snapshot = image.with_name("snapshot")
        self._is_restored = False

    def sync(self):
        self._volume.sync()

    def take_snapshot(self):
        """Copies the blocks of the frozen file system, as the snapshot of a cloud volume does."""
        run("fsfreeze", "--freeze", self.path)
        try:
            run("cp", "--sparse=always", self._image, self._snapshot)
        finally:
            run("fsfreeze", "--unfreeze", self.path)

    def restore_at_next_cut(self):
        self._is_restored = True

    def cut_power(self):
        self._volume.cut_power()

    def mount_again(self):
        self._volume.unmount()
        if self._is_restored:
            run("cp", "--sparse=always", self._snapshot, self._image)
        self._volume, self._other_block = self._volume._replace(block=self._other_block), self._volume.block
        self._is_restored = False
        self._volume.mount()


@contextmanager
def new_disk(file_system):
    with loop_volume(1, file_system) as volume:
        image = Path((volume.block / "loop/backing_file").read_text().strip())
        other_device = run("losetup", "--find", "--show", image)
        try:
            yield Disk(volume, image, Path("/sys/block", Path(other_device).name))
        finally:
            run("losetup", "--detach", other_device)


def cut_power(servers, volumes):
    """All servers lose power at the same moment. Their machines boot again, and mount their volumes."""
    running = [server for server in servers if server.is_running]
    for server in running:
        server.signal(signal.SIGSTOP)
    brokers = [server for server in running if isinstance(server, KstoreServer)]
    wait_until(lambda: all(map(_has_stopped, brokers)), timeout=120, what="all threads have stopped", interval=0.001)
    for volume in volumes:
        volume.cut_power()
    for server in running:
        server.kill()
    for server in servers:
        if isinstance(server, KstoreServer):
            server.reboot()
    for volume in volumes:
        volume.mount_again()


def _has_stopped(server):
    """A thread that still ran would notice that its disk has failed, which no thread does in a real power cut."""
    try:
        states = [path.read_text().rpartition(") ")[2][0] for path in Path(f"/proc/{server.pid}/task").glob("*/stat")]
    except OSError:
        return False
    return set(states) <= set("TZ")
