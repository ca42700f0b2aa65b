"""`make bench NAME=durable-cluster`: three brokers that flush every record, each on a cloud volume of its own.

Java clients write keyed records of 500 bytes with acks=all and linger.ms=5 to 120 partitions with three replicas, and
one consumer reads them. `low` has 1,000 records a second, and `steady` 25,000. `burst` has 250,000 records without a
limit, and `sustained` has no limit for 10 s. `wide` has 1,000 a second in 1,000 partitions. `transactions` and
`commits` have 16 workers that never pause. In `catch-up` a new replica copies 250,000 records, beside a small producer.
`leader-1` and `leader-1000` time a change of leader with a truncation, in so many partitions.

The sides are kstore with and without flushes, a warm Kafka 3.9.1 with its defaults and with `flush.messages=1`, and an
earlier release (`FROM`) without flushes. They take turns on the same three volumes. The run needs 16 GB of memory.
"""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache, partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.cloud_volume.leader_change import change_leader
from benchmarks.cloud_volume.sides import (
    DURABLE,
    KAFKA,
    KAFKA_FLUSHED,
    RELEASE,
    UNFLUSHED,
    Goal,
    Report,
    Sample,
    chosen_sides,
    describe,
    durability,
    like_release,
    percentiles,
    sample_of,
    sides_for,
)
from benchmarks.cloud_volume.volume import Volume, cloud_volume
from benchmarks.growth.meter import FIXED_COMPILER_THREADS
from benchmarks.runner import COLD_COMPILER_PART, WarmUp, run_pairs, say
from benchmarks.secured.cluster import PARTITIONS as WORKER_PARTITIONS
from benchmarks.secured.figures import workers_command
from benchmarks.side_by_side.brokers import CHECKOUT, KAFKA_WITH_ZOOKEEPER
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated
from benchmarks.side_by_side.load import Run, times_of
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.partitions.clients import JavaClients, JavaProcess
from benchmarks.side_by_side.partitions.counters import RequestCounter, compiler_seconds
from benchmarks.side_by_side.partitions.loads import INTERNAL_TOPICS, LEAD_IN_S, UNLIMITED
from benchmarks.side_by_side.setup import prepared
from tests.judge.kafka import KafkaBroker

VOLUME_GB = 3
PARTITIONS, MANY_PARTITIONS, FEW_PARTITIONS = 120, 1000, 12
RUN_S, SUSTAINED_S, BURST_RECORDS = 8, 10, 250_000
# Kafka with flushes would need half a minute for a burst, so it stops after this time.
BURST_S = 5
BESIDE_CATCH_UP_S, BESIDE_CATCH_UP_RATE = 2, 1000
WORKERS = 16
# The longest warm-up of Kafka for the first load, and for each later one.
FIRST_WARM_UP_S, LATER_WARM_UP_S = 100, 15
# The session timeout is Kafka's default. A change of leader suspends a broker for some seconds.
SETTINGS = INTERNAL_TOPICS | {"zookeeper.session.timeout.ms": "18000", "auto.leader.rebalance.enable": "false"}
SMALL_BUFFER = {"buffer.memory": 8 << 20}

Measure = Callable[[], Sample]


class Stage(NamedTuple):
    """What all sides share."""

    volumes: Sequence[Volume]
    clients: JavaClients
    workers: Callable[[], JavaProcess]
    seconds: float | None  # in place of each load's own time


class Side:
    """Each of its loads is a context that yields the function for one run."""

    def __init__(self, name: str, cluster: Cluster, stage: Stage) -> None:
        self.cluster = cluster
        self._stage = stage
        self._topic_config = {"flush.messages": "1"} if name == KAFKA_FLUSHED else {}
        self._topics = (f"{name}{number:03}" for number in count())

    @contextmanager
    def _connected(self, assignment: list[list[int]], rate: int) -> Iterator[tuple[str, Callable[..., Run]]]:
        """A new topic, and a function that runs its clients for so many seconds."""
        clients, cluster = self._stage.clients, self.cluster
        settings = {"bootstrap.servers": cluster.bootstrap, **({} if rate else SMALL_BUFFER)}

        def run(seconds: float, max_records: int = 0) -> Run:
            clients.use(topic)
            return clients.run(cluster, seconds, rate, max_records)

        with cluster.topic(next(self._topics), assignment, **self._topic_config) as topic:
            clients.use(topic)
            with clients.connected(topic, len(assignment), settings):
                clients.run(None, LEAD_IN_S, rate or BESIDE_CATCH_UP_RATE)
                yield topic, run
                clients.use(topic)  # for closing them

    def _sync(self) -> None:
        """A run must not pay for the dirty pages of the one before."""
        for volume in self._stage.volumes:
            volume.sync()

    @contextmanager
    def records(self, rate: int, seconds: float, max_records: int = 0) -> Iterator[Measure]:
        """Each run has a new topic, so that none of its records is written during the run of another side."""

        def measure() -> Sample:
            with self._connected(rotated(PARTITIONS), rate) as (_, run):
                self._sync()
                return sample_of(run(self._stage.seconds or seconds, max_records))

        yield measure

    @contextmanager
    def wide(self, rate: int, seconds: float) -> Iterator[Measure]:
        def measure() -> Sample:
            self._sync()
            return sample_of(run(self._stage.seconds or seconds))

        with self._connected(rotated(MANY_PARTITIONS), rate) as (_, run):
            yield measure

    @contextmanager
    def steps(self, step: str, steps_of_each: int) -> Iterator[Measure]:
        cluster, workers = self.cluster, self._stage.workers()

        def measure() -> Sample:
            self._sync()
            began, cpu_s = time.monotonic(), times_of(cluster).total
            times_ns = json.loads(workers.ask(f"{cluster.bootstrap} {step} {WORKERS} {steps_of_each} 0"))
            seconds, cpu_s = time.monotonic() - began, times_of(cluster).total - cpu_s
            latencies = percentiles([each / 1e6 for each in times_ns])
            return {"cpu": 1e6 * cpu_s / len(times_ns), **latencies, "rate": len(times_ns) / seconds}

        assignment = rotated(WORKER_PARTITIONS)
        with cluster.topic("app-in", assignment), cluster.topic("app-out", assignment):
            measure()  # It connects the clients, and creates the internal topics.
            yield measure
            workers.ask(f"{cluster.bootstrap} close")

    @contextmanager
    def catch_up(self) -> Iterator[Measure]:
        """A reassignment adds the replica, because a restart would leave a cold JVM."""
        cluster = self.cluster
        assignment = [[IDS[index % 2], IDS[1 - index % 2], IDS[2]] for index in range(PARTITIONS)]

        def measure() -> Sample:
            with self._connected([replicas[:2] for replicas in assignment], UNLIMITED) as (topic, fill):
                fill(SUSTAINED_S, BURST_RECORDS)
                self._sync()
                small_run, began = threads.submit(run_small, BESIDE_CATCH_UP_S), time.monotonic()
                cluster.reassign(topic, dict(enumerate(assignment)))
                cluster.wait_for_isr(topic)
                return {"time": 1000 * (time.monotonic() - began), "p99": sample_of(small_run.result())["p99"]}

        with (
            self._connected(rotated(FEW_PARTITIONS), BESIDE_CATCH_UP_RATE) as (_, run_small),
            ThreadPoolExecutor() as threads,
        ):
            yield measure

    @contextmanager
    def leader_change(self, partitions: int) -> Iterator[Measure]:
        def measure() -> Sample:
            self._sync()
            change = change_leader(self.cluster, topic)
            if change.truncations < partitions:
                raise RuntimeError(f"the follower has truncated only {change.truncations} of {partitions} logs")
            return {"time": 1000 * change.seconds}

        controller = self.cluster.controller()
        replicas = sorted(IDS, key=lambda each: each == controller)
        with self.cluster.topic(next(self._topics), [replicas] * partitions) as topic:
            yield measure


class Load(NamedTuple):
    open: Callable[[Side], AbstractContextManager[Measure]]
    goals: Sequence[Goal]


def compared(*keys: str) -> list[Goal]:
    """Comparisons with Kafka and with kstore without flushes, which have no goals."""
    return [*(Goal(key, side) for key in keys for side in (KAFKA, UNFLUSHED)), *like_release(*keys)]


def paced(cpu: float, p99: float) -> list[Goal]:
    return [Goal("cpu", KAFKA, cpu), Goal("p50", KAFKA), Goal("p99", KAFKA, p99), *like_release("cpu", "p50", "p99")]


UNLIMITED_GOALS = [Goal("cpu", KAFKA), Goal("rate", KAFKA, 0.85), *like_release("cpu", "rate")]
COMMIT_GOALS = [Goal("cpu", KAFKA, 0.4), Goal("rate", KAFKA, 1.3), *compared("p99"), *like_release("cpu", "rate")]
LEADER_GOALS = [Goal("time", UNFLUSHED, 500, is_difference=True), *like_release("time")]
# `steady` comes first, because it warms Kafka up best.
LOADS = {
    "steady": Load(partial(Side.records, rate=25_000, seconds=RUN_S), paced(0.4, 0.4)),
    "low": Load(partial(Side.records, rate=1000, seconds=RUN_S), paced(0.25, 0.8)),
    "burst": Load(
        partial(Side.records, rate=UNLIMITED, seconds=BURST_S, max_records=BURST_RECORDS),
        [*UNLIMITED_GOALS, Goal("rate", KAFKA_FLUSHED, 8)],
    ),
    "sustained": Load(partial(Side.records, rate=UNLIMITED, seconds=SUSTAINED_S), UNLIMITED_GOALS),
    "transactions": Load(partial(Side.steps, step="transactions", steps_of_each=20), compared("cpu", "p99", "rate")),
    "commits": Load(partial(Side.steps, step="commits", steps_of_each=300), COMMIT_GOALS),
    "catch-up": Load(Side.catch_up, [*compared("time"), Goal("p99", KAFKA, 0.5), Goal("p99", UNFLUSHED)]),
    "wide": Load(partial(Side.wide, rate=1000, seconds=4), compared("cpu", "p50", "p99")),
    "leader-1": Load(partial(Side.leader_change, partitions=1), LEADER_GOALS),
    "leader-1000": Load(partial(Side.leader_change, partitions=MANY_PARTITIONS), LEADER_GOALS),
}
CHOICES = {"only": tuple(LOADS), "on": (DURABLE, UNFLUSHED, RELEASE, KAFKA, KAFKA_FLUSHED)}


@contextmanager
def running(side: str, directory: Path, volumes: Sequence[Volume], against: str | None) -> Iterator[Cluster]:
    cluster = Cluster({KAFKA: KAFKA_WITH_ZOOKEEPER, RELEASE: f"{CHECKOUT}{against}"}.get(side, "kstore"), directory)
    for broker, volume in zip(cluster.brokers.values(), volumes, strict=True):
        broker.log_directory = volume.path / side
        broker.overrides |= SETTINGS
        if isinstance(broker, KafkaBroker):
            broker.jvm_flags = (*broker.jvm_flags, FIXED_COMPILER_THREADS)
        else:
            broker.overrides |= durability(side)
        RequestCounter(broker)  # The brokers collect their metrics, as in the other loads of a cluster.
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.end()


class Bench:
    def __init__(self, top: Path, stack: ExitStack, against: str | None, file_system: str, seconds: float | None):
        volumes = [stack.enter_context(cloud_volume(VOLUME_GB, file_system)) for _ in IDS]
        clients = stack.enter_context(JavaClients(top / "clients.log"))
        workers = cache(lambda: stack.enter_context(JavaProcess(workers_command(), top / "workers.log")))
        stage = Stage(volumes, clients, workers, seconds)
        cluster = cache(lambda name: stack.enter_context(running(name, top / name, volumes, against)))
        # Both sides of Kafka share their brokers, and so their warm-up.
        self._side = cache(lambda name: Side(name, cluster(KAFKA if name == KAFKA_FLUSHED else name), stage))
        self._is_first_load = True
        self.notes: list[str] = []

    def compare(self, name: str, sides: Sequence[str], rounds: int) -> dict[str, list[Sample]]:
        def run(side: str) -> Sample:
            if side != KAFKA:
                return measures[side]()
            sample, compiler_part = self._with_compiler_part(measures[side])
            compiler_parts.append(compiler_part)
            return sample

        compiler_parts: list[float] = []
        with ExitStack() as stack:
            measures = {side: stack.enter_context(LOADS[name].open(self._side(side))) for side in sides}
            if KAFKA in sides:
                self._warm_kafka_up(name, measures[KAFKA])
            elif self._is_first_load:
                measures[sides[0]]()  # It warms the clients up.
            self._is_first_load = False
            samples = run_pairs(sides, run, rounds, title=name, describe=describe)
        if (part := sum(compiler_parts) / rounds) > COLD_COMPILER_PART:
            self.notes.append(f"- {name}: Kafka was not warm. Its JIT compilers took {part:.0%} of its CPU time.")
        return samples

    def _warm_kafka_up(self, name: str, measure: Measure) -> None:
        warm_up = WarmUp(FIRST_WARM_UP_S if self._is_first_load else LATER_WARM_UP_S)
        while not warm_up.is_over:
            sample, compiler_part = self._with_compiler_part(measure)
            warm_up.record(compiler_part)
            say(f"{name}: warming up Kafka: {describe(sample)}, JIT compilers {compiler_part:.0%}")

    def _with_compiler_part(self, measure: Measure) -> tuple[Sample, float]:
        cluster = self._side(KAFKA).cluster
        compilers_s, cpu_s = compiler_seconds(cluster.pids), times_of(cluster).total
        sample = measure()
        return sample, (compiler_seconds(cluster.pids) - compilers_s) / (times_of(cluster).total - cpu_s)


def main(
    only: Sequence[str] = CHOICES["only"],
    on: Sequence[str] = CHOICES["on"],
    against: str | None = None,
    file_system: str = "ext4",
    rounds: int = 3,
    seconds: float | None = None,
) -> None:
    chosen = chosen_sides(on, against)
    report = Report(chosen)
    with prepared() as top, ExitStack() as stack:
        bench = Bench(top, stack, against, file_system, seconds)
        for name in only:
            if sides := sides_for(LOADS[name].goals, chosen):
                report.add(name, bench.compare(name, sides, rounds), LOADS[name].goals)
    print(report, *bench.notes, f"File system: {file_system}. {description()}.", sep="\n")
