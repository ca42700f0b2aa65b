"""Three brokers under a KRaft controller: CPU, failover, memory, and the cost of one change of the metadata."""

import argparse
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from confluent_kafka.admin import AdminClient, NewPartitions

from benchmarks.report import ratio_of_pairs
from benchmarks.side_by_side.cluster import IDS, KRAFT, PATIENCE_S, Cluster, rotated
from benchmarks.side_by_side.load import build_programs
from benchmarks.side_by_side.machine import memory_mb, process_times
from benchmarks.side_by_side.partitions.clients import build_jar
from benchmarks.side_by_side.partitions.contest import FULL, LoadContest
from benchmarks.side_by_side.partitions.loads import LOADS
from benchmarks.side_by_side.prober import Prober
from tests.judge.java import wait_until

KSTORE, KAFKA = f"kstore{KRAFT}", f"kafka-4.3.0{KRAFT}"
MANY = 250
FAILOVERS = 6
CHANGES = 1000


def cpu(directory: Path) -> None:
    """The keyed loads, in turn under the controller and under ZooKeeper."""
    build_programs()
    build_jar()
    for name in ("load-a", "load-b", "load-c"):
        contest = LoadContest(KSTORE, directory, FULL._replace(seconds=5), lambda text: None)
        found = contest.measure(LOADS[name])[0]
        ratio = ratio_of_pairs(found.kstore, found.kafka)
        print(f"{name}: CPU under KRaft / under ZooKeeper {ratio.median:.2f} [{ratio.low:.2f}, {ratio.high:.2f}]")


def failover(directory: Path) -> None:
    with ExitStack() as stack:
        clusters = [started(stack, version, directory) for version in (KAFKA, KSTORE)]
        seconds: dict[str, list[float]] = {cluster.name: [] for cluster in clusters}
        for cluster in clusters:
            cluster.create_topic("many", rotated(MANY))
            cluster.wait_for_isr("many")
            Prober(cluster, "many").first_acks(list(range(MANY)))
        for number in range(FAILOVERS):
            for cluster in clusters if number % 2 else reversed(clusters):
                seconds[cluster.name].append(kill_leader(cluster, IDS[number % len(IDS)]))
        for cluster in clusters:
            resident = max(memory_mb(pid) for pid in cluster.pids)
            print(f"{cluster.name}: failover {median(seconds[cluster.name]):.2f} s, largest broker {resident:.0f} MB")


def kill_leader(cluster: Cluster, victim: int) -> float:
    """Seconds from the fencing of a killed broker until each of its partitions has acknowledged a record."""
    assert cluster.quorum is not None
    cluster.lead_as_preferred("many")
    led, prober = cluster.led_by(victim, "many"), Prober(cluster, "many")
    prober.away = victim
    with cluster.quorum.controllers[0].log_file.open() as log:
        log.read()
        cluster.brokers[victim].kill()
        wait_until(lambda: f"Fencing broker {victim}" in log.read(), timeout=PATIENCE_S, what="fenced", interval=0.002)
    fenced = time.monotonic()
    seconds = max(prober.first_acks(led).values()) - fenced
    prober.close()
    cluster.brokers[victim].start()
    cluster.wait_for_isr("many")
    return seconds


def change(directory: Path) -> None:
    """Broker 1 has all partitions of a topic, and applies new ones of broker 2. So no disk counts."""
    for partitions in (100, 9_990):  # the controller refuses more than 10,000 records at once
        with ExitStack() as stack:
            cluster = started(stack, KSTORE, directory)
            cluster.create_topic("large", [[1]] * partitions)
            cluster.wait_for_isr("large", 1)
            admin, pid = AdminClient({"bootstrap.servers": cluster.brokers[2].bootstrap}), cluster.pids[0]
            wait_until_idle(pid)
            began, before = time.monotonic(), process_times(pid).total
            for count in range(partitions + 1, partitions + CHANGES + 1):
                admin.create_partitions([NewPartitions("large", count, replica_assignment=[[2]])])["large"].result()
            busy = process_times(pid).total
            time.sleep(time.monotonic() - began)
            idle_s = process_times(pid).total - busy
            print(f"{partitions} partitions: {(busy - before - idle_s) / CHANGES * 1000:.2f} ms of CPU per change")
            del admin  # or it logs that the brokers have gone


def wait_until_idle(pid: int) -> None:
    """The metadata shows new partitions long before the broker has created and flushed their logs."""

    def is_idle() -> bool:
        before = process_times(pid).total
        time.sleep(1)
        return process_times(pid).total - before < 0.1

    wait_until(is_idle, timeout=5 * PATIENCE_S, what="an idle broker")


def started(stack: ExitStack, version: str, directory: Path) -> Cluster:
    cluster = Cluster(version, directory / version)
    stack.callback(cluster.end)
    cluster.start()
    return cluster


def main() -> None:
    parts = {each.__name__: each for each in (cpu, failover, change)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    only = parser.parse_args().only
    with tempfile.TemporaryDirectory() as directory:
        for name in [only] if only else parts:
            parts[name](Path(directory))


if __name__ == "__main__":
    main()
