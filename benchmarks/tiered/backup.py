"""The continuous backup of 120 partitions in MinIO, 30 ms away.

First 2,000 points are made in quick succession. Each has 5,000 new records of 500 B, as after 5 s at 1,000 records/s,
so the source grows to 5 GB. They give the bytes and the requests for each point. A restore of the last one then takes
turns with a bare download of the same ranges into memory. Last, a broker gets 1,000 records/s, in turns with and
without `kstore log backup --every 5s`. The age is the time from one point's cut until the next point is in the store.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple

from confluent_kafka import Producer

import kstore
from benchmarks.report import verdict
from benchmarks.runner import say
from benchmarks.tiered.relay import Relay
from benchmarks.tools.forward import cpu_s
from kstore.operations.backups.points.directories import Directories
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DATA, POINTS
from kstore.operations.backups.points.running import Run
from tests.fix_minio import Minio, client_environment
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer

PARTITIONS, RECORDS_PER_S, VALUE_BYTES, EVERY_S = 120, 1000, 500, 5
DELAY_S, DOWNLOAD_THREADS, LIVE_S = 0.03, 16, 30
KSTORE = [sys.executable, "-m", "kstore.cli.main"]


def make_points(source: Path, history: History, relay: Relay, count: int) -> tuple[float, float]:
    """Returns the bytes sent for each new byte, and the requests for each point."""
    values = [os.urandom(VALUE_BYTES) for _ in range(RECORDS_PER_S * EVERY_S // PARTITIONS)]
    with kstore.LogStore.open(source, durable=False) as store:
        store.create("t", partitions=PARTITIONS)
        logs, run = (
            [store.log("t", number) for number in range(PARTITIONS)],
            Run(Directories([str(source)]), history, None, None),
        )
        for _ in range(count):
            for log in logs:
                log.extend(values)
            run.make_point()
            run.remove_expired()
        return relay.uploaded_bytes / sum(log.size_in_bytes for log in logs), relay.requests / count


def time_restore(history: History, directory: Path) -> float:
    began_s = time.monotonic()
    subprocess.run([*KSTORE, "log", "restore", history.address, directory], check=True)
    duration_s = time.monotonic() - began_s
    shutil.rmtree(directory)
    return duration_s


def time_download(history: History) -> float:
    ends = defaultdict(list)
    for file in history.read_state(history.sequences()[-1])[1].files.values():
        for pack, position, size, *_ in file.extents:
            ends[pack] += [position, position + size]

    def read(pack: str) -> None:
        history.store._client.get_range(f"{DATA}/{pack}", start=min(ends[pack]), end=max(ends[pack]))

    began_s = time.monotonic()
    with ThreadPoolExecutor(DOWNLOAD_THREADS) as threads:
        list(threads.map(read, ends))
    return time.monotonic() - began_s


def produce(producer: Producer, seconds: float, records_per_s: int = RECORDS_PER_S, topic: str = "t") -> float:
    """Returns the p99 of the acknowledgements."""
    latencies, value, began_s = [], os.urandom(VALUE_BYTES), time.monotonic()
    for number in range(int(seconds * records_per_s)):
        while (early_s := began_s + number / records_per_s - time.monotonic()) > 0:
            producer.poll(early_s)
        producer.produce(topic, value, str(number), on_delivery=lambda _, each: latencies.append(each.latency()))
    producer.flush()
    return quantiles(latencies, n=100)[-1]


class Live(NamedTuple):
    greatest_age_s: float
    cpu_s_per_point: float
    memory_mb: float
    p99_ratio: float
    requests_per_point: float


def watch_backup(words: list[object], history: History, relay: Relay, load: Callable[[], float]) -> Live:
    """Runs the load without the backup of this command, and then with it. `load` returns its p99."""
    alone_s, before = load(), history.read_current().sequence
    with subprocess.Popen([*KSTORE, *map(str, words), "--every", f"{EVERY_S}s"]) as backup:
        wait_until(lambda: history.read_current().sequence > before, timeout=600, what="a point", interval=0.5)
        first, used_s, requests = history.read_current().sequence, cpu_s(backup), relay.requests
        p99_s = load()
        used_s, requests = cpu_s(backup) - used_s, relay.requests - requests
        peak_kb = Path(f"/proc/{backup.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
        listed = [each for each in history.store.list_files(POINTS) if int(each.name) > first]
        backup.terminate()
    ages = (new.modified_ms - history.read_header(int(old.name)).time_ms for old, new in pairwise(listed))
    return Live(max(ages) / 1000, used_s / len(listed), int(peak_kb) / 1024, p99_s / alone_s, requests / len(listed))


def medians(runs: Iterable[Live]) -> Live:
    return Live(*map(median, zip(*runs, strict=True)))


def run_live(source: Path, history: History, relay: Relay, rounds: int) -> Live:
    with KstoreServer(source) as server:
        producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
        produce(producer, 5)
        words, load = ["log", "backup", source, history.address], partial(produce, producer, LIVE_S)
        return medians(watch_backup(words, history, relay, load) for _ in range(rounds))


def print_rows(rows: list[tuple[str, float, float, bool]]) -> bool:
    """True if a goal is missed."""
    for name, value, goal, is_more_better in rows:
        print(f"{name:<56} {value:7.2f}   goal {goal}: {verdict(value, goal, is_more_better=is_more_better)}")
    return any(value < goal if is_more_better else value > goal for _, value, goal, is_more_better in rows)


def main(short: bool = False, rounds: int = 3) -> bool:
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        minio = stack.enter_context(Minio(work / "minio"))
        relay, source = Relay(minio.port), work / "source"
        os.environ.update(client_environment(relay.endpoint))
        history = History(minio.new_bucket(), endpoint=None, region=None)
        sent, requests = make_points(source, history, relay, 300 if short else 2000)
        say("the points are made")
        relay.delay_s = DELAY_S
        pairs = [(time_download(history), time_restore(history, work / "restored")) for _ in range(rounds)]
        say(f"seconds of each download and restore: {', '.join(f'{one:.1f} and {other:.1f}' for one, other in pairs)}")
        live = run_live(source, history, relay, rounds)
    rows = [
        ("age of the newest record, in s", live.greatest_age_s, 10, False),
        ("bytes sent, of the new bytes", sent, 2.5, False),
        ("requests for each point", requests, 4, False),
        ("CPU, in % of a core", 100 * live.cpu_s_per_point / EVERY_S, 5, False),
        ("memory, in MB", live.memory_mb, 100, False),
        ("the producer's p99, of that without a backup", live.p99_ratio, 1.2, False),
        ("rate of a restore, of a bare download", median(bare / own for bare, own in pairs), 0.5, True),
    ]
    return print_rows(rows)
