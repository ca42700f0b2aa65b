"""The loads: each request carries small batches for many partitions, as it does when records have keys."""

import itertools
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import NamedTuple

from benchmarks.side_by_side.brokers import Broker, make_broker, remove, topic
from benchmarks.side_by_side.cluster import Cluster, rotated
from benchmarks.side_by_side.crowd import Crowd
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import memory_mb
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.counters import RequestCounter, compiler_seconds
from benchmarks.side_by_side.partitions.monitors import commit_offsets, monitored
from benchmarks.side_by_side.partitions.scrape import add_jmx_exporter
from benchmarks.side_by_side.partitions.secured import AUTHORIZER, allow_clients, secure
from tests.judge.kafka import KafkaBroker

UNLIMITED = 0
VALUE_BYTES = 500
# The first second of a client has its connections, its fetch sessions and the first write to each partition.
LEAD_IN_S = 1.0
QUIET_RATE = 1000

RunOnce = Callable[[float], Run]  # for so many seconds


class Goal(NamedTuple):
    """Ratios of kstore's figure to Kafka's."""

    reach: float
    aim: float | None


class Load(NamedTuple):
    name: str
    title: str
    brokers: int
    partitions: int  # of each topic
    rate: int  # records per second
    cpu_goal: Goal | None
    rate_goal: Goal | None = None
    is_java: bool = True
    flushes: bool = False
    window: int = UNLIMITED  # records that may be unacknowledged
    options: Mapping[str, object] = {}  # of Clients.java
    is_secured: bool = False
    has_acls: bool = False
    is_monitored: bool = False
    maps_appends: bool = False  # only this kstore, because the other one may be older
    topics: int = 1
    groups: int = 0  # of one librdkafka consumer each
    unit: str = "record"  # what the clients count
    max_p99_ms: int | None = None  # with it, `rate` is only the start of a search for the highest rate


REPLICATED = "three brokers, three replicas, 120 partitions, Java clients with random keys"
FLUSHED = "one broker, flush.messages=1, 16 partitions, Java clients with random keys"
SPARSE = "three brokers, three replicas, 250 partitions, librdkafka, linger.ms=0"
WIDE = "one broker, 1,000 partitions, four librdkafka consumers that each read all of them"
# Without a limit the records queue in the producer until its batches are full, and keys make no difference.
WINDOW = 1000
EVERYDAY_LOADS = {
    load.name: load
    for load in (
        Load("load-a", f"{REPLICATED}, 1,000 records/s", 3, 120, 1000, Goal(0.4, 0.25)),
        Load("load-b", f"{REPLICATED}, no rate limit", 3, 120, UNLIMITED, Goal(0.5, 0.3), Goal(1.3, 1.6)),
        Load(
            "load-b-small",
            f"{REPLICATED}, at most {WINDOW:,} unacknowledged records",
            3,
            120,
            UNLIMITED,
            Goal(0.5, 0.3),
            Goal(1.3, 1.6),
            window=WINDOW,
        ),
        Load("load-c", f"{SPARSE}, 200 records/s", 3, 250, 200, Goal(0.3, 0.2), is_java=False),
        Load("wide-consumers", f"{WIDE}, 100 records/s", 1, 1000, 100, None, is_java=False, groups=4),
        Load("load-d", f"{FLUSHED}, 1,000 records/s", 1, 16, 1000, Goal(0.6, 0.4), flushes=True),
        Load(
            "load-d-max",
            f"{FLUSHED}, no rate limit",
            1,
            16,
            UNLIMITED,
            None,
            Goal(2.5, None),
            flushes=True,
        ),
    )
}

FEW = "three brokers, three replicas, 12 partitions, Java clients"
SMALL_BUFFER = {"buffer.memory": 8 << 20}
BUSY_LOADS = {
    load.name: load
    for load in (
        Load("busy-steady", f"{REPLICATED}, 25,000 records/s", 3, 120, 25_000, Goal(0.45, 0.3)),
        Load("busy-highest", f"{REPLICATED}, p99 below 50 ms", 3, 120, 25_000, None, Goal(5, None), max_p99_ms=50),
        Load(
            "busy-max",
            f"{REPLICATED}, buffer.memory 8 MB",
            3,
            120,
            UNLIMITED,
            Goal(0.5, 0.3),
            Goal(1.3, 1.6),
            options=SMALL_BUFFER,
        ),
        Load("busy-burst", f"{REPLICATED}, a burst of 200 MB", 3, 120, UNLIMITED, None, options={"burst": 400_000}),
        Load(
            "busy-tls-max",
            f"SASL_SSL at full speed. {REPLICATED}, buffer.memory 8 MB",
            3,
            120,
            UNLIMITED,
            Goal(0.45, 0.3),
            options=SMALL_BUFFER,
            is_secured=True,
        ),
        Load("busy-low", f"{REPLICATED}, 1,000 records/s", 3, 120, 1000, Goal(0.4, 0.25)),
        Load(
            "busy-mapped", f"--mapped-appends. {REPLICATED}, 25,000 records/s", 3, 120, 25_000, None, maps_appends=True
        ),
        Load("busy-tls", f"SASL_SSL. {REPLICATED}, 1,000 records/s", 3, 120, 1000, Goal(0.34, 0.2), is_secured=True),
        Load(
            "busy-low-consumers",
            f"20 consumers. {REPLICATED}, each consumer reads all of 1,000 records/s",
            3,
            120,
            1000,
            None,
            options={"consumers": 20},
        ),
        Load(
            "busy-topics",
            f"Ten topics, lz4, SASL_SSL and ACLs. {REPLICATED}, 25,000 records/s of JSON",
            3,
            12,
            25_000,
            None,
            options={"values": "json", "compression.type": "lz4"},
            is_secured=True,
            has_acls=True,
            topics=10,
        ),
        Load(
            "busy-consumers",
            f"20 consumers. {FEW}, each consumer reads all of 1,000 records/s",
            3,
            12,
            1000,
            Goal(0.35, 0.2),
            options={"consumers": 20},
        ),
        Load(
            "busy-zstd",
            f"zstd. {FEW}, JSON in batches of 64 KB, no rate limit",
            3,
            12,
            UNLIMITED,
            Goal(0.5, 0.35),
            options={"values": "json", "compression.type": "zstd", "batch.size": 65536},
        ),
        Load(
            "busy-transactions",
            f"Transactions. {FEW}, 8 producers, ten records and one offset in a transaction",
            3,
            12,
            UNLIMITED,
            Goal(0.2, 0.1),
            options={"work": "transactions"},
            unit="transaction",
        ),
        Load(
            "busy-commits",
            f"Commits. {FEW}, 8 consumers commit after each record",
            3,
            12,
            UNLIMITED,
            Goal(0.17, 0.1),
            options={"work": "commits", "consumers": 0},
            unit="commit",
        ),
        *(
            Load(
                f"busy-producers{suffix}",
                f"New producers{how}. {FEW}, a new producer for each record",
                3,
                12,
                UNLIMITED,
                Goal(reach, 0.2),
                options={"work": "producers"},
                is_secured=bool(suffix),
                unit="producer",
            )
            for suffix, how, reach in (("", "", 0.43), ("-tls", " with SASL_SSL", 0.31))
        ),
        # It comes last, because its groups stay on the brokers.
        Load(
            "busy-monitored",
            f"A scrape and a lag exporter. {REPLICATED}, 25,000 records/s",
            3,
            120,
            25_000,
            None,
            is_monitored=True,
        ),
    )
}
LOADS = EVERYDAY_LOADS | BUSY_LOADS
FIXED_RATE_LOADS = ["busy-steady", "busy-low", "busy-low-consumers", "busy-topics"]
# Beside another kstore these run in many short pairs, on topics that stay.
QUICK_LOADS = [*FIXED_RATE_LOADS, "busy-mapped", "wide-consumers"]
# Kafka's defaults. Other cells have fewer partitions and replicas, for a quick start.
INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}


class Side:
    """The brokers of one version (see `make_broker`) under one load."""

    def __init__(self, version: str, load: Load, directory: Path, clients: JavaClients) -> None:
        self.load = load
        self._directory = directory
        self._clients = clients
        self._cluster = Cluster(version, directory) if load.brokers > 1 else None
        self.brokers: list[Broker] = (
            list(self._cluster.brokers.values()) if self._cluster else [make_broker(version, directory / "broker")]
        )
        if load.name in BUSY_LOADS:
            for broker in self.brokers:
                broker.overrides |= INTERNAL_TOPICS | (AUTHORIZER if load.has_acls else {})
        self._access = secure(self.brokers, directory / "certificates") if load.is_secured else {}
        self._counters = [RequestCounter(broker) for broker in self.brokers]
        self._scrape_ports = [
            add_jmx_exporter(broker) if isinstance(broker, KafkaBroker) else counter.port
            for broker, counter in zip(self.brokers, self._counters, strict=True)
            if load.is_monitored
        ]
        if load.maps_appends and version == "kstore":
            for broker in self.brokers:
                broker.options = ["--mapped-appends"]
        self._topic_numbers = itertools.count()

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.bootstrap for broker in self.brokers)

    @property
    def pids(self) -> tuple[int, ...]:
        return tuple(broker.pid for broker in self.brokers)

    @contextmanager
    def running(self) -> Iterator["Side"]:
        self._directory.mkdir(parents=True, exist_ok=True)
        try:
            (self._cluster or self.brokers[0]).start()
            if self.load.has_acls:
                allow_clients(self.brokers[0], self.load.name)
            yield self
        finally:
            if self._cluster:
                self._cluster.end()
            else:
                self.brokers[0].kill()
                remove(self.brokers[0])

    @contextmanager
    def loaded(self) -> Iterator[RunOnce]:
        """A new topic with connected clients. Deleting it keeps its pages from being written in the other's run."""
        with ExitStack() as stack:
            names = [stack.enter_context(self._topic()) for _ in range(self.load.topics)]
            if self.load.is_monitored:
                commit_offsets(self.brokers[0], names[0], self.load.partitions)
            run = stack.enter_context(self._connected(",".join(names)))
            if "burst" in self.load.options:  # it begins on a quiet cluster
                self._clients.run(self, LEAD_IN_S, QUIET_RATE, UNLIMITED)
            else:
                run(LEAD_IN_S)
            yield run

    def observe(self, run: RunOnce, seconds: float) -> Run:
        """Adds the requests, the compilers' CPU time and the memory to a run."""
        requests, compiler = self._requests(), compiler_seconds(self.pids)
        with monitored(self.brokers[0], self._scrape_ports) if self.load.is_monitored else nullcontext():
            found = run(seconds)
        requests = self._requests() - requests
        return found._replace(
            compiler_cpu=compiler_seconds(self.pids) - compiler,
            requests=requests.total(),
            fetches=requests["Fetch"],
            resident_mb=max(memory_mb(pid) for pid in self.pids),
        )

    def _requests(self) -> Counter[str]:
        return sum((counter.read() for counter in self._counters), Counter())

    def _topic(self) -> AbstractContextManager[str]:
        name = f"{self.load.name}-{next(self._topic_numbers):03}"
        configs = {"flush.messages": "1"} if self.load.flushes else {}
        if self._cluster:
            return self._cluster.topic(name, rotated(self.load.partitions), **configs)
        return topic(self.brokers[0], name, self.load.partitions, **configs)

    @contextmanager
    def _connected(self, name: str) -> Iterator[RunOnce]:
        load = self.load
        if load.is_java:
            chosen = {"bootstrap.servers": self.bootstrap, **self._access, **load.options}
            with self._own_clients().connected(name, load.partitions, chosen):
                yield lambda seconds: self._own_clients().run(self, seconds, self.load.rate, load.window)
                self._own_clients()  # for closing them
            return
        options = {"producers": 1, "partitions": load.partitions, "rate": load.rate, "size": VALUE_BYTES}
        groups = {"groups": load.groups, "group": name, "consumers": 1, "enable__auto__commit": "false"}
        settings = {"acks": "all", "linger__ms": 0, "sticky__partitioning__linger__ms": 0}
        with Crowd(self, self._directory / "crowd.log", topic=name, **options, **groups, **settings) as crowd:
            yield crowd.run

    def _own_clients(self) -> JavaClients:
        self._clients.use(self.bootstrap)
        return self._clients
