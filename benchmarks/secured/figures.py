"""The CPU time of three secured brokers for a transaction and for an offset commit, with Java clients.

A transaction has ten keyed records in 24 partitions, and three offsets. `transactions` has 20 in a second, and `busy`
has 16 workers that never pause. `commits` has 200 commits of three offsets in a second. With ZooKeeper the transactions
have version 0, and under KRaft version 2. Kafka's CPU time is without its JIT compilers.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.growth.meter import cpu_s
from benchmarks.report import Figure, figures_of, report
from benchmarks.runner import COLD_COMPILER_PART, PEER, WarmUp, run_pairs, say
from benchmarks.secured.cluster import SecuredCluster, client_settings
from benchmarks.side_by_side.brokers import KAFKA_WITH_ZOOKEEPER, Versions, peer_title, versions_of
from benchmarks.side_by_side.cluster import KRAFT
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.partitions.clients import JavaProcess
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import prepared
from tests.judge import home
from tests.judge.java import QUICK_JVM, java_command
from tests.judge.secured_listeners import Pki


class Load(NamedTuple):
    step: str
    workers: int
    steps: int  # of each worker in a run
    rate: int  # steps of each worker in a second, or 0 without pauses
    warm_up_s: float  # of Kafka, at most


LOADS = {
    "busy": Load("transactions", 16, 15, 0, 300),
    "transactions": Load("transactions", 4, 15, 5, 120),
    "commits": Load("commits", 8, 50, 25, 120),
}
# Each back end has its version of Kafka, and its suffix for the versions.
BACK_ENDS = {"zookeeper": (KAFKA_WITH_ZOOKEEPER, ""), "kraft": ("kafka-4.3.0", KRAFT)}
CHOICES = {"only": tuple(LOADS), "on": tuple(BACK_ENDS)}
UNITS = {"cpu": "ms of CPU for each", "p50": "ms", "p99": "ms"}


class Sample(NamedTuple):
    cpu: float
    p50: float
    p99: float
    compiler_part: float

    def __str__(self) -> str:
        return f"{self.cpu:.2f} ms of CPU for each, JIT compilers {self.compiler_part:.0%}"


class Side(NamedTuple):
    cluster: SecuredCluster
    workers: JavaProcess

    def run(self, load: Load) -> Sample:
        pids, server = self.cluster.pids, self.cluster.secured_bootstrap
        compilers_before, before = compiler_seconds(pids), sum(map(cpu_s, pids))
        response = self.workers.ask(f"{server} {load.step} {load.workers} {load.steps} {load.rate}")
        spent, compilers = sum(map(cpu_s, pids)) - before, max(0, compiler_seconds(pids) - compilers_before)
        times_ms = sorted(each / 1e6 for each in json.loads(response))
        p99 = times_ms[len(times_ms) * 99 // 100]
        return Sample(1000 * (spent - compilers) / len(times_ms), median(times_ms), p99, compilers / spent)

    def warm_up(self, load: Load) -> None:
        self.run(load._replace(rate=0))
        warm_up = WarmUp(load.warm_up_s if self.cluster.is_kafka else 0)
        while not warm_up.is_over:
            sample = self.run(load._replace(steps=4 * load.steps, rate=0))
            warm_up.record(sample.compiler_part)
            say(f"warm-up: {sample}")

    def close_clients(self) -> None:
        self.workers.ask(f"{self.cluster.secured_bootstrap} close")


def workers_command(*settings: str) -> list[str]:
    source = Path(__file__).with_name("Workers.java")
    return [*java_command(home.KAFKA_4, heap="512m", flags=QUICK_JVM), str(source), *settings]


@contextmanager
def started(versions: Versions, directory: Path) -> Iterator[Mapping[str, Side]]:
    pki = Pki(directory / "certificates")
    settings = [f"{key}={value}" for key, value in client_settings(pki).items()]
    with ExitStack() as stack:
        clusters = {side: SecuredCluster(version, directory / side, pki) for side, version in versions.items()}
        for cluster in clusters.values():
            stack.callback(cluster.end)
            cluster.start()
        workers = stack.enter_context(JavaProcess(workers_command(*settings), directory / "workers.log"))
        yield {side: Side(cluster, workers) for side, cluster in clusters.items()}


def compare(name: str, load: Load, sides: Mapping[str, Side], rounds: int) -> list[Figure]:
    for side in sides.values():
        side.warm_up(load)
    samples = run_pairs(sides, lambda side: sides[side].run(load), rounds, title=name)
    for side in sides.values():
        side.close_clients()
    is_cold = PEER in samples and median(each.compiler_part for each in samples[PEER]) > COLD_COMPILER_PART
    return [figure._replace(is_kafka_cold=is_cold) for figure in figures_of(name, samples, UNITS)]


def main(
    only: Collection[str] = CHOICES["only"],
    on: Collection[str] = ("zookeeper",),
    against: str | None = None,
    alone: bool = False,
    directory: str | None = None,
    rounds: int = 15,
) -> None:
    figures = []
    for back_end in on:
        kafka, suffix = BACK_ENDS[back_end]
        versions = {side: version + suffix for side, version in versions_of(kafka, against, alone=alone).items()}
        with prepared(directory) as workplace, started(versions, workplace) as sides:
            for name in only:
                figures += compare(f"{back_end}-{name}", LOADS[name], sides, rounds)
    print(f"{report(figures, peer_title(against))}\n{description()}.")
