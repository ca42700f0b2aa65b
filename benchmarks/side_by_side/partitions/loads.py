"""The loads: each request carries small batches for many partitions, as it does when records have keys."""

import itertools
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import NamedTuple

from benchmarks.side_by_side.cluster import Cluster, rotated
from benchmarks.side_by_side.load import Run, RunOnce
from benchmarks.side_by_side.machine import memory_mb
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.counters import RequestCounter, compiler_seconds
from benchmarks.side_by_side.partitions.monitors import commit_offsets, monitored
from benchmarks.side_by_side.partitions.scrape import add_jmx_exporter
from tests.judge.kafka import KafkaBroker

UNLIMITED = 0
# The first second of a client has its connections, its fetch sessions and the first write to each partition.
LEAD_IN_S = 1.0
# Kafka's defaults. The other loads have fewer partitions and replicas, for a quick start.
INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}


class Load(NamedTuple):
    """Java clients write and read a topic with three replicas. The goals are ratios to Kafka."""

    name: str
    rate: int  # records per second
    cpu_goal: float | None = None
    rate_goal: float | None = None
    partitions: int = 120
    settings: Mapping[str, object] = {}  # of the clients
    is_monitored: bool = False
    max_p99_ms: int | None = None  # with it, `rate` is only the start of a search for the highest rate
    is_quick: bool = False  # beside another kstore it runs in many short pairs, on topics that stay


LOADS = {
    load.name: load
    for load in (
        Load("busy-steady", 25_000, cpu_goal=0.45, is_quick=True),
        Load("busy-highest", 25_000, rate_goal=5, max_p99_ms=50),
        Load("busy-max", UNLIMITED, cpu_goal=0.5, rate_goal=1.3, settings={"buffer.memory": 8 << 20}),
        Load("busy-low", 1000, cpu_goal=0.4, is_quick=True),
        # It comes last, because its groups stay on the brokers.
        Load("busy-monitored", 25_000, is_monitored=True),
    )
}


class Side:
    """The cluster of one version (see `make_broker`) under one load."""

    def __init__(self, version: str, load: Load, directory: Path, clients: JavaClients) -> None:
        self.load = load
        self.cluster = Cluster(version, directory)
        self._clients = clients
        self._brokers = list(self.cluster.brokers.values())
        for broker in self._brokers:
            broker.overrides |= INTERNAL_TOPICS
        self._counters = [RequestCounter(broker) for broker in self._brokers]
        self._scrape_ports = [
            add_jmx_exporter(broker) if isinstance(broker, KafkaBroker) else counter.port
            for broker, counter in zip(self._brokers, self._counters, strict=True)
            if load.is_monitored
        ]
        self._topic_numbers = itertools.count()

    @contextmanager
    def running(self) -> Iterator[Side]:
        try:
            self.cluster.start()
            yield self
        finally:
            self.cluster.end()

    @contextmanager
    def loaded(self) -> Iterator[RunOnce]:
        """A new topic with connected clients. Deleting it keeps its pages from being written in the other's run."""
        load, bootstrap = self.load, self.cluster.bootstrap

        def run(seconds: float) -> Run:
            self._clients.use(bootstrap)
            return self._clients.run(self.cluster, seconds, self.load.rate)

        with self.cluster.topic(f"{load.name}-{next(self._topic_numbers):03}", rotated(load.partitions)) as topic:
            if load.is_monitored:
                commit_offsets(self._brokers[0], topic, load.partitions)
            self._clients.use(bootstrap)
            with self._clients.connected(topic, load.partitions, {"bootstrap.servers": bootstrap, **load.settings}):
                run(LEAD_IN_S)
                yield run
                self._clients.use(bootstrap)  # for closing them

    def observe(self, run: RunOnce, seconds: float) -> Run:
        """Adds the requests, the compilers' CPU time and the memory to a run."""
        pids = self.cluster.pids
        requests, compiler = self._requests(), compiler_seconds(pids)
        with monitored(self._brokers[0], self._scrape_ports) if self.load.is_monitored else nullcontext():
            found = run(seconds)
        requests = self._requests() - requests
        return found._replace(
            compiler_cpu=compiler_seconds(pids) - compiler,
            requests=requests.total(),
            resident_mb=max(memory_mb(pid) for pid in pids),
        )

    def _requests(self) -> Counter[str]:
        return sum((counter.read() for counter in self._counters), Counter())
