"""`make bench NAME=tiered`: the cost of tiered storage on one broker, with MinIO over TLS and with a directory.

librdkafka writes batches of 16 KB. The peer is the bare S3 client, or for the directory Kafka 4.4 with its test plugin.
For scans it is polars, with Parquet files in the same bucket.
"""

import os
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.report import Figure, figure_of, report
from benchmarks.runner import COLD_COMPILER_PART, KSTORE, PEER, SIDES, WarmUp, run_pairs
from benchmarks.side_by_side.brokers import KAFKA, running
from benchmarks.side_by_side.compressed import cpu_per_gb, megabytes_per_s
from benchmarks.side_by_side.load import build_programs, compiler_part
from benchmarks.side_by_side.machine import description, memory_mb
from benchmarks.tiered.cloud import LATENCY_S, LOADS, Cloud, running_cloud
from benchmarks.tiered.front import Front
from benchmarks.tiered.loads import RECORD_BYTES, BareClient, Topic
from kstore.cluster.tiered import SEGMENT_BYTES
from tests.fix_minio import Minio
from tests.judge import tiered_kafka
from tests.judge.java import wait_until
from tests.setup.prepare import fetch_minio

# Four full segments, and the beginning of a fifth.
SIZE = 4.02 * SEGMENT_BYTES
IDLE_S, MAX_WARM_UP_S = 5, 60
LOCAL_BYTES = 100_000_000
WIDE_PARTITIONS, WIDE_SEGMENT_BYTES = 200, 2 << 20
CPU = "s of CPU per GB"


class Setup(NamedTuple):
    directory: Path
    minio: Minio
    rounds: int

    def settings(self) -> dict[str, str]:
        return self.minio.broker_settings(self.minio.new_bucket())


def cpu_with_s3(setup: Setup) -> Iterator[Figure]:
    bare, numbers = BareClient(setup.minio.new_bucket(), SIZE), count()
    with running(KSTORE, setup.directory / "data", setup.settings()) as broker:
        uploads = {PEER: bare.upload, KSTORE: lambda: Topic(broker, f"t{next(numbers)}").fill(SIZE).upload()}
        reads = {PEER: bare.read, KSTORE: lambda: Topic(broker, "t0").read().cpu_per_gb}
        for name, sides, goal in (("upload", uploads, 3.5), ("read", reads, 1.45)):
            runs = run_pairs(SIDES, lambda side, sides=sides: sides[side](), 1 + setup.rounds, title=name)
            yield Figure(f"{name}-s3", CPU, runs[PEER][1:], runs[KSTORE][1:], goal)  # The first round warms up.
        yield Figure("read-s3-memory", "MB at the peak", [], [memory_mb(broker.pid, "VmHWM")], bound=115)


def cpu_with_directory(setup: Setup) -> Iterator[Figure]:
    top = setup.directory
    with ExitStack() as stack:
        kafka = stack.enter_context(running(KAFKA, top / "kafka", tiered_kafka.kafka_settings(top / "kafka-store")))
        kstore = stack.enter_context(running(KSTORE, top / "data", tiered_kafka.kstore_settings(top / "store")))
        topics = {PEER: Topic(kafka, "t").fill(2 * SIZE), KSTORE: Topic(kstore, "t").fill(2 * SIZE)}
        for topic in topics.values():
            topic.upload()
            warm_up = WarmUp(MAX_WARM_UP_S)
            while not warm_up.is_over:
                warm_up.record(compiler_part([topic.read()]))
        runs = run_pairs(SIDES, lambda side: topics[side].read(), setup.rounds)
    is_cold = compiler_part(runs[PEER]) > COLD_COMPILER_PART
    yield figure_of("read-directory", CPU, runs, cpu_per_gb, 1)._replace(is_kafka_cold=is_cold)


def distant_store(setup: Setup) -> Iterator[Figure]:
    """The requests are those for uploading, releasing and reading each record once."""
    front = Front(setup.minio)
    settings = setup.settings() | {"rsm.config.endpoint": front.endpoint, "remote.log.manager.task.interval.ms": "500"}
    with running(KSTORE, setup.directory / "data", settings) as broker:
        topic = Topic(broker, "t").fill(0)
        topic.turn_on()
        wait_until(lambda: "archive claimed" in broker.log_text(), timeout=60, what="the claim")
        front.requests.clear()
        for segments in range(1, 5):  # One at a time, because a backlog would share its swaps.
            topic.append(SIZE / 4)
            wait_until(lambda: len(topic.base_offsets()) == 1, timeout=60, what=f"the release of {segments} segments")
        gigabytes = topic.read().gigabytes
        yield Figure("puts", "per GB", [], [front.requests["PUT"] / gigabytes], bound=100)
        yield Figure("gets", "per GB", [], [front.requests["GET"] / gigabytes], bound=1300)
        front.delay_s = LATENCY_S
        rates = [megabytes_per_s(topic.read()) for _ in range(setup.rounds)]
        yield Figure("read-30ms", "MB/s", [], rates, bound=70, is_more_better=True)
        front.requests.clear()
        time.sleep(IDLE_S)
        yield Figure("idle", "requests in ten task intervals", [], [front.requests.total()], bound=0)


def disk(setup: Setup) -> Iterator[Figure]:
    """The largest size that is left after appends of a quarter of a segment each."""
    with running(KSTORE, setup.directory / "data", setup.settings()) as broker:
        topic, sizes = Topic(broker, "t").fill(2 * SEGMENT_BYTES), []
        topic.turn_on(LOCAL_BYTES)
        for _ in range(8):
            topic.append(SEGMENT_BYTES / 4)
            time.sleep(2)
            sizes.append(sum(512 * each.stat().st_blocks for each in broker.partition_directory("t").iterdir()))
    yield Figure(
        "disk", "segments above local.retention.bytes", [], [(max(sizes) - LOCAL_BYTES) / SEGMENT_BYTES], bound=2
    )


def memory(setup: Setup) -> Iterator[Figure]:
    """The peak while full objects are uploaded and 200 partitions are read in full, minus that without tiering."""
    wide_size = 1.1 * WIDE_PARTITIONS * WIDE_SEGMENT_BYTES

    def peak_mb(side: str) -> float:
        with running(KSTORE, setup.directory / "data", setup.settings() if side == KSTORE else {}) as broker:
            wide = Topic(broker, "wide", WIDE_PARTITIONS).fill(wide_size, WIDE_SEGMENT_BYTES)
            large = Topic(broker, "large").fill(SIZE)
            if side == KSTORE:
                wide.upload()
                large.turn_on()
            for _ in range(2):
                wide.read(int(wide_size // RECORD_BYTES))
            return memory_mb(broker.pid, "VmHWM")

    peaks = run_pairs(SIDES, peak_mb, min(3, setup.rounds), title="memory")
    yield Figure("added-memory", "MB", [], [b - a for a, b in zip(peaks[PEER], peaks[KSTORE], strict=True)], bound=128)


def in_cloud(load: Callable[[Cloud], Iterator[Figure]], setup: Setup) -> Iterator[Figure]:
    with running_cloud(setup.directory, setup.rounds) as cloud:
        yield from load(cloud)


PARTS = {"s3": cpu_with_s3, "directory": cpu_with_directory, "distant": distant_store, "disk": disk, "memory": memory}
PARTS |= {name: partial(in_cloud, load) for name, load in LOADS.items()}
CHOICES = {"only": tuple(PARTS)}


def main(only: Sequence[str] = tuple(PARTS), rounds: int = 5) -> None:
    build_programs()
    fetch_minio()
    with tempfile.TemporaryDirectory() as top, Minio(Path(top, "minio"), tls=True) as minio:
        for name in [name for name in os.environ if name.startswith("AWS_") or name.upper().endswith("_PROXY")]:
            del os.environ[name]
        os.environ.update(minio.environment)
        figures = [figure for name in only for figure in PARTS[name](Setup(Path(top), minio, rounds))]
    print(report(figures, "peer"), description(), sep="\n")
