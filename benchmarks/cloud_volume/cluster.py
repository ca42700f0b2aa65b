"""`make bench NAME=volume-cluster`: the latency of the everyday cluster, each broker on a cloud volume of its own.

Java clients send and read 25,000 keyed records a second, in 120 partitions with three replicas, for longer than one
periodic flush. Then one broker stops and loses its directory. It starts empty under the same load, and copies those
records from the disks of the others. The run needs 20 GB of memory.
"""

import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.cloud_volume.volume import cloud_volume
from benchmarks.report import figures_of, report
from benchmarks.runner import run_pairs
from benchmarks.side_by_side.brokers import KAFKA_WITH_ZOOKEEPER, begin_scrub, peer_title, versions_of
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.loads import LOADS
from benchmarks.side_by_side.setup import prepared

LOAD = LOADS["busy-steady"]
VOLUME_GB = 2
WARM_UP_S, LEAD_IN_S, STEADY_S, CATCH_UP_S = 30, 3, 65, 15


class Round(NamedTuple):
    steady_p99_ms: float
    catch_up_p99_ms: float
    in_sync_s: float


UNITS = {"steady_p99_ms": "ms", "catch_up_p99_ms": "ms", "in_sync_s": "s"}
GOALS = {"steady_p99_ms": 1, "catch_up_p99_ms": 1}


class Side:
    def __init__(self, version: str, directory: Path, clients: JavaClients, stack: ExitStack) -> None:
        self._clients = clients
        self._topics = (f"round{number}" for number in count())
        self._cluster = Cluster(version, directory)
        self._volumes = {number: stack.enter_context(cloud_volume(VOLUME_GB)) for number in IDS}
        for number, broker in self._cluster.brokers.items():
            broker.log_directory = self._volumes[number].path / "data"
        stack.callback(self._cluster.end)
        self._cluster.start()

    def run_round(self) -> Round:
        cluster, topic = self._cluster, next(self._topics)
        # Each round warms Kafka up, because the previous one has left a new JVM.
        with self._connected(f"warm{topic}"):
            self._p99_ms(WARM_UP_S if cluster.is_kafka else LEAD_IN_S)
        with self._connected(topic), ThreadPoolExecutor() as threads:
            self._p99_ms(LEAD_IN_S)
            begin_scrub(*cluster.brokers.values())
            steady_ms = self._p99_ms(STEADY_S)
            empty = cluster.brokers[IDS[-1]]
            empty.stop()
            shutil.rmtree(empty.log_directory)
            for number, volume in self._volumes.items():
                volume.evict(*cluster.brokers[number].log_directory.glob(f"{topic}-*"))
            self._p99_ms(LEAD_IN_S)  # the clients find the new leaders
            empty.start()
            began, catch_up_ms = time.monotonic(), threads.submit(self._p99_ms, CATCH_UP_S)
            cluster.wait_for_isr(topic)
            in_sync_s = time.monotonic() - began
            return Round(steady_ms, catch_up_ms.result(), in_sync_s)

    @contextmanager
    def _connected(self, topic: str) -> Iterator[None]:
        with (
            self._cluster.topic(topic, rotated(LOAD.partitions)),
            self._clients.connected(topic, LOAD.partitions, {"bootstrap.servers": self._cluster.bootstrap}),
        ):
            yield

    def _p99_ms(self, seconds: float) -> float:
        return self._clients.run(None, seconds, LOAD.rate).latency_us["p99"] / 1000


def main(against: str | None = None, alone: bool = False, rounds: int = 3) -> None:
    versions = versions_of(KAFKA_WITH_ZOOKEEPER, against, alone=alone)
    with prepared() as top, JavaClients(top / "log") as clients, ExitStack() as stack:
        sides = {side: Side(version, top / side, clients, stack) for side, version in versions.items()}
        results = run_pairs(sides, lambda side: sides[side].run_round(), rounds, title="cluster", swaps=False)
    print(report(figures_of("cluster", results, UNITS, None if against else GOALS), peer_title(against)))
