"""`make bench NAME=own-cores`: the highest rate of a broker that its clients do not starve, beside a warm Kafka 4.4.

The clients send prepared requests with acks=all and JSON values of 500 bytes, two at a time on each connection. With
batches they need about a tenth of a core. With four cores or more, the brokers get the first two to themselves. A rate
includes a final sync, so Kafka has to write its records too.

`full` has batches of 16 KB and `busy` of 4 KB, both with 64 KB in flight for each of 40 partitions. `narrow` has only
16 KB in flight for each of 120. `few` has batches of 100 KB, `huge` of 900 KB, and `lz4` compressed ones. `scattered`
sends one record to each of 40 partitions, and `single` one record in each request. Loads that end with `+small` also
have a producer with one record at a time, and show its latency. Those that begin with `cluster` have three of kstore's
brokers with three replicas, each on a volume of its own.

The sides are kstore with and without flushes, Kafka, and an earlier release (`FROM`) with its default settings.
"""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache, partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.cloud_volume.prepared_frames import Clients, Link
from benchmarks.cloud_volume.sides import (
    DURABLE,
    KAFKA,
    RELEASE,
    UNFLUSHED,
    Goal,
    Report,
    Sample,
    chosen_sides,
    describe,
    percentiles,
)
from benchmarks.cloud_volume.volume import Volume, cloud_volume, local_disk
from benchmarks.runner import WarmUp, run_pairs
from benchmarks.side_by_side import brokers
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated
from benchmarks.side_by_side.load import Target, times_of
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import prepared
from benchmarks.side_by_side.tls import add_tls_listener
from kstore._native.compression_types import LZ4
from tests.judge.secured_listeners import Pki

VOLUME_GB, CLUSTER_VOLUME_GB = 3, 2
VOLUME_MB_S = 125
RUN_S, LEAD_IN_S = 5, 0.3
# The longest warm-up of Kafka for the first load, and for each later one.
FIRST_WARM_UP_S, LATER_WARM_UP_S = 40, 10
SMALL_PAUSE_S = 0.005
BROKER_CORES = {0, 1}


class Load(NamedTuple):
    connections: int
    # The number of partitions in a request, and of records in a batch.
    width: int
    records: int
    goals: Sequence[Goal]
    partitions: int = 40
    codec: int = 0
    has_tls: bool = False
    has_small_producer: bool = False


def rates(of_kafka: float | None = None) -> list[Goal]:
    return [Goal("rate", KAFKA, of_kafka), Goal("rate", RELEASE, 1), Goal("cpu", KAFKA), Goal("cpu", RELEASE)]


SMALL_GOALS = [Goal("p99", RELEASE, 1), Goal("p99", KAFKA), Goal("rate", RELEASE, 1)]
CLUSTER_GOALS = [Goal("MB/s", None, 0.75 * VOLUME_MB_S), Goal("rate", RELEASE, 1)]
LOADS = {
    "full": Load(4, 20, 32, rates(0.85)),
    "busy": Load(8, 40, 8, rates(0.7)),
    "narrow": Load(6, 40, 8, rates(), partitions=120),
    "few": Load(6, 5, 200, rates(0.85), partitions=30),
    "huge": Load(4, 1, 1800, rates(0.85), partitions=4),
    "lz4": Load(4, 20, 100, rates(), codec=LZ4),
    "single": Load(100, 1, 1, rates(1.5)),
    "scattered": Load(16, 40, 1, rates(1.5)),
    "tls-single": Load(100, 1, 1, rates(), has_tls=True),
    "tls-busy": Load(8, 40, 8, rates(), has_tls=True),
    "tls-lz4": Load(4, 20, 100, rates(), codec=LZ4, has_tls=True),
    "full+small": Load(4, 20, 32, SMALL_GOALS, has_small_producer=True),
    "few+small": Load(6, 5, 200, SMALL_GOALS, partitions=30, has_small_producer=True),
    "cluster-full": Load(6, 14, 32, CLUSTER_GOALS, partitions=42),
    "cluster-few": Load(6, 5, 200, CLUSTER_GOALS, partitions=30),
}
CHOICES = {"only": tuple(LOADS), "on": (DURABLE, KAFKA, RELEASE, UNFLUSHED)}


class Side(NamedTuple):
    target: Target
    volumes: Sequence[Volume]
    # The port of each broker, and that of the TLS listener.
    ports: Sequence[int]
    tls_port: int
    # Creates a topic with so many partitions, whose leaders take turns, and deletes it in the end.
    topic: Callable[[str, int], AbstractContextManager[str]]


def links_of(load: Load, side: Side, topic: str, trust: Path) -> list[Link]:
    """Each connection has partitions of one broker, and begins where the last one to that broker has ended."""
    links = []
    for number in range(load.connections):
        turn, broker = divmod(number, len(side.ports))
        led = range(broker, load.partitions, len(side.ports))
        partitions = [led[(turn * load.width + each) % len(led)] for each in range(load.width)]
        link = Link(side.ports[broker], topic, partitions, load.records, load.codec)
        links.append(link._replace(port=side.tls_port, trust=str(trust)) if load.has_tls else link)
    return links


class Bench:
    def __init__(self, top: Path, stack: ExitStack, against: str | None, file_system: str) -> None:
        self._top, self._stack, self._against, self._file_system = top, stack, against, file_system
        self._pki = Pki(top / "certificates")
        self._topics = (f"load{number:03}" for number in count())
        self._volumes = cache(self._new_volumes)
        self.broker, self.cluster = cache(self._start_broker), cache(self._start_cluster)
        self._client_cores = os.sched_getaffinity(0) - BROKER_CORES if len(os.sched_getaffinity(0)) >= 4 else None
        if self._client_cores:
            os.sched_setaffinity(0, self._client_cores)

    def _new_volumes(self, number: int, gigabytes: int) -> list[Volume]:
        model = partial(cloud_volume, gigabytes, self._file_system, is_touched=True)
        new = local_disk if self._file_system == "local" else model
        return [self._stack.enter_context(new()) for _ in range(number)]

    def _version(self, side: str) -> str:
        return {KAFKA: brokers.KAFKA, RELEASE: f"{brokers.CHECKOUT}{self._against}"}.get(side, "kstore")

    @contextmanager
    def _on_broker_cores(self) -> Iterator[None]:
        """A process inherits the cores of its parent."""
        if self._client_cores:
            os.sched_setaffinity(0, BROKER_CORES)
        yield
        if self._client_cores:
            os.sched_setaffinity(0, self._client_cores)

    def _start_broker(self, side: str) -> Side:
        (volume,) = volumes = self._volumes(1, VOLUME_GB)
        broker = brokers.make_broker(self._version(side), volume.path / side, _durability(side))
        tls_port = add_tls_listener(broker, self._pki)
        self._stack.callback(broker.kill)
        with self._on_broker_cores():
            broker.start()
        return Side(broker, volumes, [broker.port], tls_port, partial(brokers.topic, broker))

    def _start_cluster(self, side: str) -> Side:
        cluster, volumes = Cluster(self._version(side), self._top / side), self._volumes(len(IDS), CLUSTER_VOLUME_GB)
        for broker, volume in zip(cluster.brokers.values(), volumes, strict=True):
            broker.log_directory = volume.path / side
            broker.overrides |= _durability(side)
        self._stack.callback(cluster.end)
        cluster.start()
        ports = [broker.port for broker in cluster.brokers.values()]
        return Side(cluster, volumes, ports, 0, lambda name, partitions: cluster.topic(name, rotated(partitions)))

    def run(self, load: Load, side: Side, seconds: float) -> Sample:
        with ExitStack() as stack:
            topic = stack.enter_context(side.topic(next(self._topics), load.partitions))
            links = links_of(load, side, topic, self._pki.trust)
            groups = [links[0::2], links[1::2]] if self._client_cores else [links]
            if load.has_small_producer:
                small = stack.enter_context(side.topic(next(self._topics), 1))
                groups.append([Link(side.ports[0], small, [0], 1, in_flight=1, pause_s=SMALL_PAUSE_S)])
            with Clients(groups, LEAD_IN_S) as clients:  # The first flush of a partition costs more.
                clients.outcomes()
            _sync(side.volumes)
            with Clients(groups, seconds) as clients:
                began_s, began_cpu_s = time.monotonic(), times_of(side.target).total
                outcomes = clients.outcomes()
                cpu_s = times_of(side.target).total - began_cpu_s
                _sync(side.volumes)
                seconds = time.monotonic() - began_s
        records = sum(each.records for each in outcomes)
        timed = outcomes[-1:] if load.has_small_producer else outcomes
        return {
            "rate": records / seconds,
            "MB/s": sum(each.batch_bytes for each in outcomes) / seconds / 1e6,
            "cpu": 1e6 * cpu_s / records,
            **percentiles([wait for each in timed for wait in each.waits_ms]),
            "client": sum(each.cpu_s for each in outcomes) / seconds,
        }

    def warm_kafka_up(self, load: Load, max_s: float) -> None:
        side, warm_up = self.broker(KAFKA), WarmUp(max_s)
        while not warm_up.is_over:
            compilers_s, cpu_s = compiler_seconds([side.target.pid]), times_of(side.target).total
            self.run(load, side, RUN_S / 2)
            warm_up.record((compiler_seconds([side.target.pid]) - compilers_s) / (times_of(side.target).total - cpu_s))


def _durability(side: str) -> dict[str, str]:
    return {} if side == KAFKA else {"kstore.durable": str(side != UNFLUSHED).lower()}


def _sync(volumes: Sequence[Volume]) -> None:
    for volume in volumes:
        volume.sync()


def main(
    only: Sequence[str] = CHOICES["only"],
    on: Sequence[str] = (DURABLE, KAFKA, RELEASE),
    against: str | None = None,
    file_system: str = "ext4",
    rounds: int = 3,
    seconds: float = RUN_S,
) -> None:
    chosen = chosen_sides(on, against)
    report, warm_up_s = Report(chosen), FIRST_WARM_UP_S
    with prepared() as top, ExitStack() as stack:
        bench = Bench(top, stack, against, file_system)
        for name in only:
            load, is_cluster = LOADS[name], name.startswith("cluster")
            start = bench.cluster if is_cluster else bench.broker
            sides = {side: start(side) for side in chosen if not (is_cluster and side == KAFKA)}
            if KAFKA in sides:
                bench.warm_kafka_up(load, warm_up_s)
                warm_up_s = LATER_WARM_UP_S
            run = partial(bench.run, load, seconds=seconds)
            samples = run_pairs(sides, lambda side: run(sides[side]), rounds, title=name, describe=describe)  # noqa: B023
            report.add(name, samples, load.goals)
    print(report, f"File system: {file_system}. {description()}.", sep="\n")
