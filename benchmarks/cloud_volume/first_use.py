"""The longest wait of a small producer while other clients first use groups, codecs, transactions and administration.

The broker runs from a copy of its code on the volume, and has its data in memory, so only code can wait for the disk.
With `cached` the files stay in the page cache. With `evicted` they leave it, and another program writes to the volume
at full speed. A second use of the same features shows the wait that has other causes.
"""

import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.apis.producer import SmallProducer, Traffic, small_producer
from benchmarks.cloud_volume.volume import Volume, cloud_volume, drop_pages, local_disk
from benchmarks.report import figures_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from benchmarks.side_by_side.brokers import CHECKOUT, first_ack_seconds, make_broker
from benchmarks.side_by_side.machine import memory_mb
from tests.judge.home import REPOSITORY
from tests.server.first_uses import SETTINGS, use_features

CHOICES = {"only": ("cached", "evicted")}
CODEC_PACKAGES = ("cramjam", "lz4", "snappy", "zlib_ng", "zstandard")
TRAFFIC = Traffic("small", 1, 200)
SETTLING_S = 3
MAX_WAIT_MS = {"cached": 10, "evicted": 25}
UNITS = {
    "first": "ms of longest wait",
    "second": "ms of longest wait",
    "settling": "ms of longest wait",
    "start": "s to the first acknowledgement",
    "memory": "MB before the first use",
}
WRITER = """
import os, sys
file, block = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT), os.urandom(1 << 20)
while True:
    for number in range(128):
        os.pwrite(file, block, number << 20)
    print(flush=True)
    os.fdatasync(file)
"""


class Sample(NamedTuple):
    start: float
    memory: float
    settling: float
    first: float
    second: float


def install(checkout: Path, place: Path) -> None:
    shutil.copytree(checkout / "kstore", place / "kstore")
    for name in CODEC_PACKAGES:
        shutil.copytree(Path(sysconfig.get_path("platlib"), name), place / name)


@contextmanager
def evicted_and_busy(volume: Volume, files: list[Path]) -> Iterator[None]:
    volume.evict()
    for path in files:
        drop_pages(path)
    with subprocess.Popen([sys.executable, "-c", WRITER, volume.path / "filler"], stdout=subprocess.PIPE) as writer:
        try:
            assert writer.stdout is not None
            writer.stdout.readline()
            yield
        finally:
            writer.kill()


def measure(volume: Volume, producer: SmallProducer, state: str, side: str) -> Sample:
    files = [path for path in (volume.path / side).rglob("*") if path.is_file()]
    for path in files:
        path.read_bytes()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        broker = make_broker(f"{CHECKOUT}{volume.path / side}", Path(memory, "data"), SETTINGS)
        try:
            start_s = first_ack_seconds(broker, TRAFFIC.topic)
            with producer.sending(broker.port, TRAFFIC):
                time.sleep(SETTLING_S)
            waits_s, resident_mb = [producer.longest_wait_s], memory_mb(broker.pid)
            with evicted_and_busy(volume, files) if state == "evicted" else nullcontext():
                for name in ("first", "second"):
                    with producer.sending(broker.port, TRAFFIC):
                        use_features(broker.bootstrap, name)
                    waits_s.append(producer.longest_wait_s)
        finally:
            broker.kill()
    return Sample(start_s, resident_mb, *(1000 * each for each in waits_s))


def main(
    only: Collection[str] = CHOICES["only"], against: str | None = None, file_system: str = "ext4", rounds: int = 5
) -> None:
    checkouts = ({PEER: Path(against)} if against else {}) | {KSTORE: REPOSITORY}
    figures = []
    disk = local_disk() if file_system == "local" else cloud_volume(2, file_system)
    with disk as volume, small_producer() as producer:
        for side, checkout in checkouts.items():
            install(checkout, volume.path / side)
        for state in only:
            samples = run_pairs(checkouts, partial(measure, volume, producer, state), rounds, title=state)
            figures += figures_of(state, samples, UNITS, bounds={"first": MAX_WAIT_MS[state]})
    print(report(figures, "other kstore"))
