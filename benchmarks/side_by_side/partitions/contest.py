"""Runs one of the loads on Kafka and on kstore in turn (A B B A), and makes the figures of the report."""

import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.cells import STOLEN_LIMIT, Figure, cpu_without_compilers
from benchmarks.side_by_side.load import BROKER_CPU, Placement, Run
from benchmarks.side_by_side.machine import pin
from benchmarks.side_by_side.partitions.clients import JavaClients, null_brokers
from benchmarks.side_by_side.partitions.counters import can_count_system_calls, system_calls_per_record
from benchmarks.side_by_side.partitions.highest_rate import highest_run
from benchmarks.side_by_side.partitions.loads import BUSY_LOADS, QUICK_LOADS, UNLIMITED, Goal, Load, RunOnce, Side
from benchmarks.side_by_side.workloads import SIDES
from tests.judge.kafka import KafkaBroker

# Kafka is warm when its JIT compilers take less than this part of its CPU time, in so many runs in a row.
WARM_COMPILER_PART = 0.05
WARM_RUNS = 2
# The report marks the row if they took more than this part in the measured runs.
COLD_COMPILER_PART = 0.1
CLIENT_WARM_UP_S = 4.0
COUNTED_RUN_S = 3.0
CEILING_RUN_S = 3.0
SEARCH_RUN_S = 3.0


class PartitionScale(NamedTuple):
    pairs: int
    seconds: float  # of each run
    warm_up_seconds: float  # of Kafka, at most
    step_rounds: int
    step_warm_up_seconds: float
    # For QUICK_LOADS beside another kstore.
    quick_pairs: int = 12
    quick_seconds: float = 2


FULL = PartitionScale(5, 10, 240, 3, 40)
BUSY = FULL._replace(seconds=6)
SHORT = PartitionScale(2, 5, 30, 1, 5, quick_pairs=2)


class LoadContest:
    def __init__(self, kafka: str, workplace: Path, scale: PartitionScale, say: Callable[[str], None]) -> None:
        self.versions = {"kafka": kafka, "kstore": "kstore"}
        self.workplace = workplace
        self.scale = scale
        self.say = say
        self.runs: dict[str, dict[str, list[Run]]] = {}
        self.discarded = 0

    def measure(self, loads: Sequence[Load]) -> list[Figure]:
        """Busy loads with the same settings share their brokers, so that Kafka compiles the common code once."""
        groups: dict[object, list[Load]] = {}
        for load in loads:
            settings = (load.is_secured, load.has_acls, load.maps_appends)
            groups.setdefault(settings if load.name in BUSY_LOADS else load.name, []).append(load)
        found: dict[str, list[Figure]] = {}
        for group in groups.values():
            # Kafka can get its exporter only at the start.
            first = group[0]._replace(is_monitored=any(load.is_monitored for load in group))
            with JavaClients(self.workplace / "clients.log") as clients, self._running(first, clients) as sides:
                for load in group:
                    warm_up_s = self.scale.warm_up_seconds / (1 if load is group[0] else 3)
                    found[load.name] = self._measure(load, sides, clients, warm_up_s)
        return [figure for load in loads for figure in found[load.name]]

    @contextmanager
    def _running(self, load: Load, clients: JavaClients) -> Iterator[Mapping[str, Side]]:
        with ExitStack() as stack:
            sides: dict[str, Side] = {}
            for name, version in self.versions.items():
                side = Side(version, load, self.workplace / f"{load.name}-{name}", clients)
                sides[name] = stack.enter_context(side.running())
                if Placement.is_pinned:
                    for pid in side.pids:
                        pin(pid, BROKER_CPU)
            yield sides

    def _measure(self, load: Load, sides: Mapping[str, Side], clients: JavaClients, warm_up_s: float) -> list[Figure]:
        for side in sides.values():
            side.load = load
        if load.name in QUICK_LOADS and self.versions["kafka"].startswith(CHECKOUT):
            return self._measure_quickly(load, sides)
        calls = {name: self._warm_up(side, warm_up_s) for name, side in sides.items()}
        runs = self.runs[load.name] = self._run_pairs(load, sides)
        ceiling = producer_ceiling(clients, load) if load.rate_goal is not None else None
        return figures(load, runs, calls, ceiling)

    def _measure_quickly(self, load: Load, sides: Mapping[str, Side]) -> list[Figure]:
        """Both sides keep their topics and clients, so the runs of a pair follow each other without a pause."""
        runs = self.runs[load.name] = {name: [] for name in SIDES}
        with ExitStack() as stack:
            loaded = {name: stack.enter_context(side.loaded()) for name, side in sides.items()}
            for run in loaded.values():
                run(CLIENT_WARM_UP_S)
            for number in range(self.scale.quick_pairs):
                for name in SIDES if number % 2 == 0 else reversed(SIDES):
                    runs[name].append(sides[name].observe(loaded[name], self.scale.quick_seconds))
                    self.say(f"{load.name} {number + 1}/{self.scale.quick_pairs}: {name} {summary(runs[name][-1])}")
            calls = {name: count_system_calls(side, loaded[name]) for name, side in sides.items()}
        return figures(load, runs, calls, None)

    def _warm_up(self, side: Side, longest_s: float) -> list[float]:
        """Ends with the run that counts system calls, and returns their number per record if perf is usable."""
        is_jvm = isinstance(side.brokers[0], KafkaBroker)
        self.say(f"{side.load.name}: warming up {side.brokers[0].name}")
        deadline = time.monotonic() + (longest_s if is_jvm else 0)
        warm_runs = 0
        while warm_runs < WARM_RUNS:
            # Each run has a new topic, like the measured ones, because new topics make the JVM compile code again.
            with side.loaded() as run:
                found = side.observe(run, self.scale.seconds)
                self.say(f"{summary(found)}, the JIT compilers {found.compiler_cpu / found.seconds:.2f}")
                warm_runs = warm_runs + 1 if found.compiler_cpu < WARM_COMPILER_PART * found.broker_cpu else 0
                if time.monotonic() > deadline:
                    warm_runs = WARM_RUNS
                if warm_runs == WARM_RUNS:
                    return count_system_calls(side, run)
        return []

    def _run_pairs(self, load: Load, sides: Mapping[str, Side]) -> dict[str, list[Run]]:
        runs: dict[str, list[Run]] = {name: [] for name in SIDES}
        for number in range(self.scale.pairs):
            for name in SIDES if number % 2 == 0 else reversed(SIDES):
                side = sides[name]
                run = self._search(side, load.max_p99_ms) if load.max_p99_ms else self._run_quietly(side)
                runs[name].append(run)
                self.say(f"{load.name} {number + 1}/{self.scale.pairs}: {name} {summary(run)}")
        return runs

    def _search(self, side: Side, max_p99_ms: int) -> Run:
        """Begins at the rate at which the side's last search has ended."""

        def run_at(rate: int) -> Run:
            side.load = side.load._replace(rate=rate)
            found = side.observe(run, SEARCH_RUN_S)
            self.say(f"{rate:,} records/s: p99 {found.latency_us['p99'] / 1000:.0f} ms")
            return found

        with side.loaded() as run:
            return highest_run(run_at, side.load.rate, max_p99_ms)

    def _run_quietly(self, side: Side) -> Run:
        """Repeats the run once if the host took more than 1 % of the machine away."""
        with side.loaded() as run:
            found = side.observe(run, self.scale.seconds)
            if found.stolen_part > STOLEN_LIMIT:
                self.discarded += 1
                found = side.observe(run, self.scale.seconds)
        return found


def count_system_calls(side: Side, run: RunOnce) -> list[float]:
    """The number per record in one more run, if perf is usable."""
    return [system_calls_per_record(side.pids, lambda: run(COUNTED_RUN_S))] if can_count_system_calls() else []


def producer_ceiling(clients: JavaClients, load: Load) -> float:
    """Records per second of the producer alone, against brokers that store nothing."""
    with (
        null_brokers(load.brokers, "ceiling", load.partitions) as bootstrap,
        clients.connected("ceiling", load.partitions, {"bootstrap.servers": bootstrap, **load.options, "consumers": 0}),
    ):
        return max(rate_of(clients.run(None, CEILING_RUN_S, UNLIMITED, load.window)) for _ in range(2))


def rate_of(run: Run) -> float:
    return run.records / run.seconds


def summary(run: Run) -> str:
    return (
        f"{run.cpu_us_per_record:.1f} us CPU per record (user {run.broker_user / run.records * 1e6:.1f}, "
        f"system {run.broker_system / run.records * 1e6:.1f}), {rate_of(run):,.0f} records/s, "
        f"{run.requests / run.records:.3g} requests per record, {run.resident_mb:.0f} MB; "
        f"others used {run.other_cpus:.1f} CPUs"
    )


def figures(
    load: Load, runs: Mapping[str, list[Run]], calls: Mapping[str, list[float]], ceiling: float | None
) -> list[Figure]:
    def figure(suffix: str, title: str, unit: str, value: Callable[[Run], float], goal: Goal | None = None) -> Figure:
        kafka, kstore = ([value(run) for run in runs[side]] for side in SIDES)
        is_cold = suffix in ("", "-rate") and compiler_part(runs["kafka"]) > COLD_COMPILER_PART
        return Figure(f"{load.name}{suffix}", title, unit, kafka, kstore, *(goal or ()), is_kafka_cold=is_cold)

    per = f"per {load.unit}"
    cpu = figure(
        "", f"{load.name}: {load.title}", f"broker CPU us {per}", lambda run: run.cpu_us_per_record, load.cpu_goal
    )
    found = [
        cpu._replace(notes=cpu_notes(load, runs, is_counted=bool(calls["kstore"]))),
        figure("-compiled", f"{load.name}: CPU without the JIT compilers", f"us {per}", cpu_without_compilers),
        figure("-user", f"{load.name}: user time", f"us {per}", lambda run: run.broker_user / run.records * 1e6),
        figure("-system", f"{load.name}: system time", f"us {per}", lambda run: run.broker_system / run.records * 1e6),
    ]
    if load.rate == UNLIMITED or load.max_p99_ms:
        rate = figure("-rate", f"{load.name}: throughput", f"{load.unit}s/s", rate_of, load.rate_goal)
        limit = rate_limit(runs, ceiling) if ceiling else ""
        found.append(rate._replace(is_more_better=True, notes=limit, limit=limit))
    if "burst" in load.options:
        found.append(figure("-p99", f"{load.name}: p99", "ms", lambda run: run.latency_us["p99"] / 1000))
    if load.max_p99_ms:
        return found[-1:]  # The other figures would compare different rates.
    if load.groups:
        title = f"{load.name}: CPU for each fetch"
        found.append(figure("-fetch", title, "us per fetch", lambda run: run.broker_cpu / run.fetches * 1e6))
    if runs["kstore"][0].latency_us:
        title = f"{load.name}: p99 of the latency"
        found.append(figure("-p99", title, "ms", lambda run: run.latency_us["p99"] / 1000))
    title = f"{load.name}: Produce and Fetch requests"
    found.append(figure("-requests", title, per, lambda run: run.requests / run.records))
    if calls["kstore"]:
        title = f"{load.name}: system calls"
        found.append(Figure(f"{load.name}-calls", title, per, calls["kafka"], calls["kstore"], None, None))
    found.append(
        figure("-memory", f"{load.name}: resident memory of the largest broker", "MB", lambda run: run.resident_mb)
    )
    return found


def compiler_part(runs: list[Run]) -> float:
    return sum(run.compiler_cpu for run in runs) / sum(run.broker_cpu for run in runs)


def cpu_notes(load: Load, runs: Mapping[str, list[Run]], *, is_counted: bool) -> str:
    notes = []
    if part := compiler_part(runs["kafka"]):
        notes.append(f"the JIT compilers took {100 * part:.0f} % of Kafka's CPU time")
    if load.rate != UNLIMITED:
        slowest = min(rate_of(run) for of_side in runs.values() for run in of_side)
        notes.append(f"the slowest run had {slowest:,.0f} of {load.rate:,} records/s")
    if not is_counted:
        notes.append("system calls were not counted, because `perf stat` is missing or not permitted")
    return "; ".join(notes)


def rate_limit(runs: Mapping[str, list[Run]], ceiling: float) -> str:
    """The highest rate of the clients alone. The consumer's limit comes from its CPU time."""
    cpus = 1 if Placement.is_pinned else len(os.sched_getaffinity(0))
    of_cpus = cpus * median(run.records / run.client_cpu for run in runs["kstore"])
    return f"{round(min(ceiling, of_cpus), -3):,.0f}: the clients alone"
