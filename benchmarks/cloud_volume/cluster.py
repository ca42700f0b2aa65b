"""`make bench-volume-cluster`: the latency of the everyday cluster, each broker on a cloud volume of its own.

Java clients send and read 25,000 keyed records a second, in 120 partitions with three replicas, for longer than one
periodic flush. Then one broker stops and loses its directory. It starts empty under the same load, and copies those
records from the disks of the others.
"""

import argparse
import shutil
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from benchmarks.cloud_volume.volume import cloud_volume
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated
from benchmarks.side_by_side.contests import KAFKA_WITH_ZOOKEEPER, prepared
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.loads import LOADS
from kstore import __version__
from tests.judge.home import REPOSITORY

LOAD = LOADS["busy-steady"]
VOLUME_GB = 2
WARM_UP_S, LEAD_IN_S, STEADY_S, CATCH_UP_S = 30, 3, 65, 15


class Side:
    def __init__(self, version: str, directory: Path, clients: JavaClients, stack: ExitStack) -> None:
        self._clients = clients
        self._cluster = Cluster(version, directory)
        self._volumes = {number: stack.enter_context(cloud_volume(VOLUME_GB)) for number in IDS}
        for number, broker in self._cluster.brokers.items():
            broker.log_directory = self._volumes[number].path / "data"
        stack.callback(self._cluster.end)
        self._cluster.start()

    def run_round(self, topic: str) -> dict[str, float]:
        cluster = self._cluster
        # Each round warms Kafka up, because the previous one has left a new JVM.
        with self._connected(f"warm{topic}"):
            self._p99_ms(WARM_UP_S if cluster.version.startswith("kafka") else LEAD_IN_S)
        with self._connected(topic), ThreadPoolExecutor() as threads:
            self._p99_ms(LEAD_IN_S)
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
            return {"steady p99, ms": steady_ms, "catch-up p99, ms": catch_up_ms.result(), "in sync, s": in_sync_s}

    @contextmanager
    def _connected(self, topic: str) -> Iterator[None]:
        with (
            self._cluster.topic(topic, rotated(LOAD.partitions)),
            self._clients.connected(topic, LOAD.partitions, {"bootstrap.servers": self._cluster.bootstrap}),
        ):
            yield

    def _p99_ms(self, seconds: float) -> float:
        return self._clients.run(None, seconds, LOAD.rate, LOAD.window).latency_us["p99"] / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--sides", nargs="+", default=[KAFKA_WITH_ZOOKEEPER, "kstore"], help="also checkout:DIRECTORY")
    given = parser.parse_args()
    print(f"kstore {__version__}, medians of {given.rounds} rounds")
    results = defaultdict(list)
    with prepared(REPOSITORY / "build" / "bench") as top, JavaClients(top / "log") as clients, ExitStack() as stack:
        sides = {name: Side(name, top / str(n), clients, stack) for n, name in enumerate(given.sides)}
        for number in range(given.rounds):
            for name, side in sides.items():
                for row, value in side.run_round(f"round{number}").items():
                    results[row, name].append(value)
                    print(f"  {name}, {row}: {value:.1f}", flush=True)
    for (row, name), values in results.items():
        print(f"{name}, {row}: {median(values):.1f}")


if __name__ == "__main__":
    main()
