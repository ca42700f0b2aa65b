"""Loads as users have them: Kafka's own client, single requests, a small broker's normal day, idle clients.

Each workload prepares a broker once and is then run on both in turn (A B B A). Three figures come from each run: broker
CPU, and the median and the 99th percentile of the latency. One cell takes about two minutes.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from benchmarks.side_by_side import small_batches
from benchmarks.side_by_side.brokers import Broker, produce_error_position, produce_frame, topic, warm_up_seconds
from benchmarks.side_by_side.cells import (
    BATCH_1M,
    COMMON,
    PER_GB,
    PER_REQUEST,
    STOLEN_LIMIT,
    Figure,
    cpu_per_gb,
    cpu_per_record,
    cpu_without_compilers,
    merged,
)
from benchmarks.side_by_side.cluster import Cluster, rotated
from benchmarks.side_by_side.crowd import Crowd
from benchmarks.side_by_side.idle import FETCH_WAIT_MS, MEMBERS_OF_GROUP, join_groups, requests_of
from benchmarks.side_by_side.load import Run, java_producer, load, settle_disk
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.sendfile import sendfile_cpu
from benchmarks.side_by_side.transactions import PARTITIONS as TRANSACTION_PARTITIONS
from benchmarks.side_by_side.transactions import (
    PRODUCERS,
    RECORDS,
    TRANSACTIONS_PER_SECOND,
    TransactionalProducers,
)
from benchmarks.side_by_side.wire import Request, WireLoad, connect
from tests.judge.topics import offset
from tests.judge.wire_client import WireClient

SIDES = ("kafka", "kstore")
Contestants = Mapping[str, Broker] | Mapping[str, Cluster]
SINGLE_CONNECTIONS = 50
SINGLE_PARTITIONS = 10
SINGLE_BYTES = 100
JAVA_BYTES = 1024
IDLE_CLIENTS = 2000
# Other work on the machine may keep more pages dirty than `settle_disk` waits for.
SETTLE_S = 5


DAY_PARTITIONS = 20
DAY: dict[str, Any] = {
    "producers": 100,
    "rate": 2000,
    "size": 200,
    "groups": 5,
    "consumers": 20,
    "partitions": DAY_PARTITIONS,
}


class WorkloadScale(NamedTuple):
    pairs: int
    seconds: float  # of each run
    java_records: int  # of each run
    fetch_records: int  # in the topic that is read
    warm_up_seconds: float  # of Kafka


FULL = WorkloadScale(5, 6, 250_000, 500_000, 25)
SHORT = WorkloadScale(2, 2, 60_000, 200_000, 5)


class Preparation(NamedTuple):
    """`directory` is for files of the client."""

    broker: Any  # Broker, or Cluster where the workload is one of three brokers
    directory: Path
    scale: WorkloadScale


# Runs the load once, for so many seconds (or for a fixed number of records).
RunOnce = Callable[[float], Run]


class Workload(NamedTuple):
    name: str
    title: str
    unit: str
    reach: float
    aim: float
    value: Callable[[Run], float]
    prepare: Callable[[Preparation], AbstractContextManager[RunOnce]]
    p99_reach: float = 1.0
    share: float = 1.0  # of the scale's seconds of each run


def java(*settings: str) -> Callable[[Preparation], AbstractContextManager[RunOnce]]:
    """ProducerPerformance with these producer properties, on a topic of its own each time."""

    @contextmanager
    def prepare(given: Preparation) -> Iterator[RunOnce]:
        def run(seconds: float) -> Run:
            with topic(given.broker, "java") as where:
                settle_disk(SETTLE_S)
                records = given.scale.java_records
                return java_producer(given.broker, topic=where, records=records, size=JAVA_BYTES, settings=settings)

        yield run

    return prepare


@contextmanager
def single_requests(given: Preparation) -> Iterator[RunOnce]:
    """Each connection produces one record to its partition and waits for the response."""
    broker = given.broker
    with topic(broker, "single", SINGLE_PARTITIONS) as where:
        requests = [
            Request(produce_frame(where, index % SINGLE_PARTITIONS, b"x" * SINGLE_BYTES), produce_error_position(where))
            for index in range(SINGLE_CONNECTIONS)
        ]
        connections = zip(connect(broker.port, SINGLE_CONNECTIONS), requests, strict=True)
        with WireLoad(broker, given.directory / "single", list(connections)) as load:
            written = 0

            def run(seconds: float) -> Run:
                nonlocal written
                found = load.run(seconds)
                written += found.records
                assert records_in(broker, where, SINGLE_PARTITIONS) == written, "the broker lost records"
                return found

            yield run


def compressed(codec: str) -> Callable[[Preparation], AbstractContextManager[RunOnce]]:
    """Each connection sends one small batch for each partition, and waits for the response. A run counts batches."""

    @contextmanager
    def prepare(given: Preparation) -> Iterator[RunOnce]:
        broker, partitions = given.broker, small_batches.PARTITIONS
        with topic(broker, codec, partitions) as where:
            request = Request(small_batches.produce_frame(where, codec), produce_error_position(where))
            connections = [(each, request) for each in connect(broker.port, small_batches.CONNECTIONS)]
            with WireLoad(broker, given.directory / codec, connections) as load:

                def run(seconds: float) -> Run:
                    stored, compiler = records_in(broker, where, partitions), compiler_seconds([broker.pid])
                    found = load.run(seconds)
                    # The sum falls when the JVM ends a compiler thread.
                    compiler = max(compiler_seconds([broker.pid]) - compiler, 0)
                    batches = found.records * partitions
                    stored = records_in(broker, where, partitions) - stored
                    assert stored == batches * small_batches.RECORDS, "the broker lost records"
                    return found._replace(records=batches, compiler_cpu=compiler)

                yield run

    return prepare


@contextmanager
def fetch(given: Preparation) -> Iterator[RunOnce]:
    """Reads a topic again and again, and sends its segments by `sendfile` as often."""
    broker, records = given.broker, given.scale.fetch_records
    with topic(broker, "fetched") as where:
        load("produce", broker, topic=where, records=records, size=1000, **COMMON, **BATCH_1M)
        settle_disk(SETTLE_S)
        files = sorted((broker.log_directory / f"{where}-0").glob("*.log"))

        def run(seconds: float) -> Run:
            deadline = time.monotonic() + seconds
            runs, bare = [], 0.0
            while not runs or time.monotonic() < deadline:
                runs.append(load("fetch", broker, topic=where, records=records))
                bare += sendfile_cpu(files)
            return merged(runs)._replace(sendfile_cpu=bare)

        yield run


@contextmanager
def normal_day(given: Preparation) -> Iterator[RunOnce]:
    with topic(given.broker, "day", DAY_PARTITIONS) as where, crowd(given, where) as clients:
        yield clients.run


@contextmanager
def normal_day_of_cluster(given: Preparation) -> Iterator[RunOnce]:
    with given.broker.topic("day", rotated(DAY_PARTITIONS)) as where, crowd(given, where) as clients:
        yield clients.run


def crowd(given: Preparation, topic_name: str) -> Crowd:
    return Crowd(given.broker, given.directory / "crowd.log", topic=topic_name, **DAY)


@contextmanager
def idle_clients(given: Preparation) -> Iterator[RunOnce]:
    port = given.broker.port
    with topic(given.broker, "empty", MEMBERS_OF_GROUP) as where:
        requests = requests_of(port, where, join_groups(port, where, IDLE_CLIENTS // MEMBERS_OF_GROUP))
        connections = zip(connect(port, len(requests)), requests, strict=True)
        with WireLoad(given.broker, given.directory / "idle", list(connections), FETCH_WAIT_MS) as load:
            yield load.run


@contextmanager
def transactions(given: Preparation) -> Iterator[RunOnce]:
    with (
        topic(given.broker, "transactions", TRANSACTION_PARTITIONS) as where,
        TransactionalProducers(given.broker, where, given.directory / "producers.log") as producers,
    ):
        yield producers.run


def records_in(broker: Broker, topic_name: str, partitions: int) -> int:
    with WireClient(broker.port) as client:
        return sum(int(offset(client, topic_name, partition)["offset"]) for partition in range(partitions))


PER_RECORD = "broker CPU us per record"
DAY_TITLE = "100 producers send 2,000 records of 200 B a second, 5 groups of 20 consumers read them"
SMALL_BATCH_WORKLOADS = [
    Workload(
        f"{codec}-small",
        f"{codec}: batches of {small_batches.RECORDS} JSON records, {small_batches.PARTITIONS} in a request",
        "broker CPU us per batch, without the JIT compilers",
        reach,
        reach / 2,
        cpu_without_compilers,
        compressed(codec),
        share=1 / 3,
    )
    for codec, reach in (("lz4", 0.6), ("snappy", 0.6), ("zstd", 0.6), ("gzip", 0.8))
]
WORKLOADS = [
    Workload(
        "java-acks1",
        "ProducerPerformance, 1 KB records in 16 KB batches, acks=1",
        PER_GB,
        0.35,
        0.28,
        cpu_per_gb,
        java("acks=1", "enable.idempotence=false", "batch.size=16384", "linger.ms=5"),
    ),
    Workload(
        "java-acksall",
        "ProducerPerformance, 1 KB records in 16 KB batches, acks=all, idempotent",
        PER_GB,
        0.3,
        0.25,
        cpu_per_gb,
        java("acks=all", "batch.size=16384", "linger.ms=5"),
    ),
    Workload(
        "single-requests",
        f"one {SINGLE_BYTES} B record a request, {SINGLE_CONNECTIONS} connections with one request in flight each",
        PER_REQUEST,
        0.35,
        0.25,
        cpu_per_record,
        single_requests,
    ),
    Workload("fetch-1k", "fetch 1 KB records from the page cache", PER_GB, 0.8, 0.6, cpu_per_gb, fetch),
    Workload("normal-day", DAY_TITLE, PER_RECORD, 0.35, 0.25, cpu_per_record, normal_day),
    Workload(
        "idle-clients",
        f"{IDLE_CLIENTS:,} consumers in groups of {MEMBERS_OF_GROUP} wait for records; latency of heartbeats",
        PER_REQUEST,
        0.3,
        0.2,
        cpu_per_record,
        idle_clients,
    ),
    Workload(
        "transactions",
        f"{PRODUCERS} producers commit {TRANSACTIONS_PER_SECOND} transactions of {RECORDS} records a second",
        "broker CPU us per transaction",
        1 / 3,
        1 / 5,
        cpu_per_record,
        transactions,
        p99_reach=0.5,
    ),
    *SMALL_BATCH_WORKLOADS,
]
CLUSTER_WORKLOADS = [
    Workload(
        "cluster-normal-day",
        f"{DAY_TITLE}; three brokers, three replicas",
        PER_RECORD,
        0.4,
        0.3,
        cpu_per_record,
        normal_day_of_cluster,
    ),
]


class WorkloadContest:
    """Two brokers or two clusters, running, and everything that was measured on them."""

    def __init__(self, brokers: Contestants, directory: Path, scale: WorkloadScale, say: Callable[[str], None]) -> None:
        self.brokers = brokers
        self.directory = directory
        self.scale = scale
        self.say = say
        self.runs: dict[str, dict[str, list[Run]]] = {}
        self.discarded = 0

    def measure(self, workload: Workload) -> list[Figure]:
        found: dict[str, list[Run]] = {side: [] for side in SIDES}
        with ExitStack() as stack:
            loads: dict[str, RunOnce] = {}
            for side, broker in self.brokers.items():
                directory = self.directory / f"{workload.name}-{side}"
                directory.mkdir(parents=True, exist_ok=True)
                loads[side] = stack.enter_context(workload.prepare(Preparation(broker, directory, self.scale)))
            for side in SIDES:
                self.warm_up(loads[side], self.warm_up_seconds(side))
            for number in range(self.scale.pairs):
                for side in SIDES if number % 2 == 0 else reversed(SIDES):
                    found[side].append(self.quiet_run(loads[side], workload.share * self.scale.seconds))
                self.say(f"{workload.name} {number + 1}/{self.scale.pairs}: {self.last(workload, found)}")
        self.runs[workload.name] = found
        return figures(workload, found)

    def warm_up_seconds(self, side: str) -> float:
        target = self.brokers[side]
        broker = target.brokers[1] if isinstance(target, Cluster) else target
        return warm_up_seconds(broker, self.scale.warm_up_seconds)

    def warm_up(self, run: RunOnce, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            run(min(left, self.scale.seconds))

    def quiet_run(self, run: RunOnce, seconds: float) -> Run:
        """Repeated once if the host took more than 1 % of the machine away."""
        for _ in range(2):
            found = run(seconds)
            if found.stolen_part <= STOLEN_LIMIT:
                break
            self.discarded += 1
        return found

    def last(self, workload: Workload, found: Mapping[str, list[Run]]) -> str:
        texts = []
        for side, runs in found.items():
            latencies = [f"{key} {runs[-1].latency_us[key] / 1000:.2f} ms" for key in latency_keys(found)]
            texts.append(", ".join([f"{self.brokers[side].name} {workload.value(runs[-1]):.3g}", *latencies]))
        others = max(runs[-1].other_cpus for runs in found.values())
        return f"{'; '.join(texts)} ({workload.unit}; others used {others:.1f} CPUs)"


def figures(workload: Workload, found: Mapping[str, list[Run]]) -> list[Figure]:
    """Broker CPU, p50 and p99."""
    rates = {side: max(run.records / run.seconds for run in runs) for side, runs in found.items()}
    plurals = {"request": "requests", "transaction": "transactions", "batch": "batches"}
    counted = next((plural for word, plural in plurals.items() if word in workload.unit), "records")
    notes = f"{counted}/s: {', '.join(f'{side} {rate:,.0f}' for side, rate in rates.items())}"
    values = ([workload.value(run) for run in found[side]] for side in SIDES)
    of_cpu = Figure(workload.name, workload.title, workload.unit, *values, workload.reach, workload.aim, notes=notes)
    of_latency = [latency_figure(workload, found, key) for key in latency_keys(found)]
    of_sendfile = [sendfile_figure(workload, found)] if found["kstore"][0].sendfile_cpu else []
    if of_sendfile:
        bare = median(run.sendfile_cpu / run.gigabytes for run in found["kstore"])
        of_cpu = of_cpu._replace(limit=f"{bare:.2g} s: a bare `sendfile`")
    return [of_cpu, *of_latency, *of_sendfile]


def latency_keys(found: Mapping[str, list[Run]]) -> tuple[str, ...]:
    return ("p50", "p99") if any(run.latency_us for runs in found.values() for run in runs) else ()


def latency_figure(workload: Workload, found: Mapping[str, list[Run]], key: str) -> Figure:
    values = ([run.latency_us[key] / 1000 for run in found[side]] for side in SIDES)
    reach = workload.p99_reach if key == "p99" else 1.0
    return Figure(f"{workload.name}-{key}", f"the same: {key} of the latency", "ms", *values, reach, reach / 2)


def sendfile_figure(workload: Workload, found: Mapping[str, list[Run]]) -> Figure:
    values = ([run.broker_cpu / run.sendfile_cpu for run in found[side]] for side in SIDES)
    title = "the same beside a bare sendfile of the same files"
    return Figure(f"{workload.name}-sendfile", title, "times sendfile", *values, 2.0, 1.5, True)
