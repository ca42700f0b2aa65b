"""Three brokers under a KRaft controller: CPU, failover, memory, and the cost of one change of the metadata."""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import cycle
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewPartitions

from benchmarks.report import figure_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from benchmarks.side_by_side.cluster import IDS, KRAFT, PATIENCE_S, Cluster, rotated, started
from benchmarks.side_by_side.machine import memory_mb, process_times
from benchmarks.side_by_side.partitions.comparison import compare
from benchmarks.side_by_side.partitions.loads import UNLIMITED, Load
from benchmarks.side_by_side.prober import Prober
from benchmarks.side_by_side.setup import Setup, prepared
from tests.judge.java import wait_until

CHOICES = {"only": ("cpu", "failover", "change")}
VERSIONS = {KSTORE: f"kstore{KRAFT}", PEER: f"kafka-4.3.0{KRAFT}"}
MANY = 250
FAILOVERS = 6
CHANGES = 1000
MAX_CPU_RATIO = 1.1
LOADS = (
    Load("low", 1000, MAX_CPU_RATIO),
    Load("unlimited", UNLIMITED, MAX_CPU_RATIO),
    Load("sparse", 200, MAX_CPU_RATIO, partitions=MANY),
)


def cpu(directory: Path, rounds: int | None) -> None:
    """Keyed loads on kstore, in turn under ZooKeeper and under the controller."""
    setup = Setup({PEER: "kstore", KSTORE: VERSIONS[KSTORE]}, directory, rounds=rounds)
    print(report(compare(setup, LOADS), peer="kstore with ZooKeeper"))


def failover(directory: Path, rounds: int | None) -> None:
    with ExitStack() as stack:
        clusters = {side: started(stack, version, directory / side) for side, version in VERSIONS.items()}
        for cluster in clusters.values():
            cluster.create_topic("many", rotated(MANY))
            cluster.wait_for_isr("many")
            Prober(cluster, "many").first_acks(list(range(MANY)))
        victims = {side: cycle(IDS) for side in clusters}

        def run(side: str) -> float:
            return kill_leader(clusters[side], next(victims[side]))

        seconds = run_pairs(clusters, run, rounds or FAILOVERS, title="failover", describe="{:.2f} s".format)
        largest_mb = {side: [max(map(memory_mb, cluster.pids))] for side, cluster in clusters.items()}
    memory = figure_of("memory", "MB in the largest broker", largest_mb, float)
    print(report([figure_of("failover", "s", seconds, float, goal=1), memory]))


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
            cluster = started(stack, VERSIONS[KSTORE], directory / "cluster")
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


def main(only: Sequence[str] = CHOICES["only"], rounds: int | None = None) -> None:
    with prepared() as directory:
        if "cpu" in only:
            cpu(directory, rounds)
        if "failover" in only:
            failover(directory, rounds)
        if "change" in only:
            change(directory)
