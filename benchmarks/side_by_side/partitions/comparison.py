"""Runs the loads on two clusters, and makes their figures."""

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from statistics import median
from typing import NamedTuple

from benchmarks.report import Figure, figure_of
from benchmarks.runner import COLD_COMPILER_PART, KSTORE, PEER, WarmUp, run_pairs, say
from benchmarks.side_by_side.brokers import begin_scrub
from benchmarks.side_by_side.cluster import IDS
from benchmarks.side_by_side.load import Run, RunOnce, compiler_part, latency_figures, undisturbed
from benchmarks.side_by_side.partitions.clients import JavaClients, null_brokers
from benchmarks.side_by_side.partitions.counters import can_count_system_calls, system_calls_per_record
from benchmarks.side_by_side.partitions.highest_rate import highest_run
from benchmarks.side_by_side.partitions.loads import LOADS, UNLIMITED, Load, Side
from benchmarks.side_by_side.setup import Setup

NAMES = tuple(LOADS)
CLIENT_WARM_UP_S = 4.0
QUICK_RUN_S = 2.0
COUNTED_RUN_S = 3.0
CEILING_RUN_S = 3.0
SEARCH_RUN_S = 3.0


class Scale(NamedTuple):
    seconds: float  # of each run
    warm_up_seconds: float  # of Kafka, at most


FULL = Scale(6, 240)
SHORT = Scale(5, 30)


class Measured(NamedTuple):
    runs: Mapping[str, list[Run]]
    system_calls: Mapping[str, list[float]]  # per record; empty if perf is not usable


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    return compare(setup, [LOADS[name] for name in names])


def compare(setup: Setup, loads: Sequence[Load]) -> list[Figure]:
    """Runs the loads one after the other on the same two clusters, so that Kafka compiles the common code once."""
    scale = SHORT if setup.is_short else FULL
    # Kafka can get its exporter only at the start.
    first = loads[0]._replace(is_monitored=any(load.is_monitored for load in loads))
    found = []
    with JavaClients(setup.workplace / "clients.log") as clients, ExitStack() as stack:
        sides = {
            side: stack.enter_context(Side(version, first, setup.workplace / f"busy-{side}", clients).running())
            for side, version in setup.versions.items()
        }
        for load in loads:
            for side in sides.values():
                side.load = load
            if load.is_quick and not setup.is_peer_kafka:
                measured = run_quick_pairs(load, sides, setup.pairs(12))
            else:
                warm_up_s = scale.warm_up_seconds / (1 if load is loads[0] else 3)
                measured = run_long_pairs(load, sides, setup.pairs(5), scale._replace(warm_up_seconds=warm_up_s))
            found += figures(load, measured, producer_ceiling(clients, load) if load.rate_goal else None)
    return found


def run_quick_pairs(load: Load, sides: Mapping[str, Side], pairs: int) -> Measured:
    """Both sides keep their topics and clients, so the runs of a pair follow each other without a pause."""

    def run_side(name: str) -> Run:
        return sides[name].observe(loaded[name], QUICK_RUN_S)

    with ExitStack() as stack:
        loaded = {name: stack.enter_context(side.loaded()) for name, side in sides.items()}
        for run in loaded.values():
            run(CLIENT_WARM_UP_S)
        runs = run_pairs(sides, run_side, pairs, title=load.name, describe=summary)
        return Measured(runs, {name: count_system_calls(side, loaded[name]) for name, side in sides.items()})


def run_long_pairs(load: Load, sides: Mapping[str, Side], pairs: int, scale: Scale) -> Measured:
    """Each run has a new topic."""

    def run_side(name: str) -> Run:
        side = sides[name]
        with side.loaded() as run:
            if load.max_p99_ms:
                return search(side, run, load.max_p99_ms)
            return undisturbed(lambda: side.observe(run, scale.seconds))

    system_calls = {name: warm_up(side, scale) for name, side in sides.items()}
    return Measured(run_pairs(sides, run_side, pairs, title=load.name, describe=summary), system_calls)


def warm_up(side: Side, scale: Scale) -> list[float]:
    """Runs the load at least once. Ends with the run that counts system calls, and returns its result."""
    say(f"{side.load.name}: warming up {side.cluster.name}")
    period = WarmUp(scale.warm_up_seconds if side.cluster.is_kafka else 0)
    while True:
        # Each run has a new topic, like the measured ones, because new topics make the JVM compile code again.
        with side.loaded() as run:
            found = side.observe(run, scale.seconds)
            say(f"{summary(found)}, the JIT compilers {found.compiler_cpu / found.seconds:.2f}")
            period.record(compiler_part([found]))
            if period.is_over:
                return count_system_calls(side, run)


def search(side: Side, run: RunOnce, max_p99_ms: int) -> Run:
    """Begins at the rate at which the side's last search has ended."""

    def run_at(rate: int) -> Run:
        side.load = side.load._replace(rate=rate)
        begin_scrub(*side.cluster.brokers.values())
        found = side.observe(run, SEARCH_RUN_S)
        say(f"{rate:,} records/s: p99 {found.latency_us['p99'] / 1000:.0f} ms")
        return found

    return highest_run(run_at, side.load.rate, max_p99_ms)


def count_system_calls(side: Side, run: RunOnce) -> list[float]:
    """The number per record in one more run, if perf is usable."""
    return [system_calls_per_record(side.cluster.pids, lambda: run(COUNTED_RUN_S))] if can_count_system_calls() else []


def producer_ceiling(clients: JavaClients, load: Load) -> float:
    """Records per second of the producer alone, against brokers that store nothing."""
    with (
        null_brokers(len(IDS), "ceiling", load.partitions) as bootstrap,
        clients.connected(
            "ceiling", load.partitions, {"bootstrap.servers": bootstrap, **load.settings, "consumers": 0}
        ),
    ):
        return max(clients.run(None, CEILING_RUN_S, UNLIMITED).rate for _ in range(2))


def summary(run: Run) -> str:
    return (
        f"{run.cpu_us_per_record:.1f} us CPU per record (user {run.broker_user / run.records * 1e6:.1f}, "
        f"system {run.broker_system / run.records * 1e6:.1f}), {run.rate:,.0f} records/s, "
        f"{run.requests / run.records:.3g} requests per record, {run.resident_mb:.0f} MB; "
        f"others used {run.other_cpus:.1f} CPUs"
    )


def figures(load: Load, measured: Measured, ceiling: float | None) -> list[Figure]:
    name, runs = load.name, measured.runs
    is_cold = compiler_part(runs[PEER]) > COLD_COMPILER_PART
    rate = figure_of(f"{name}-rate", "records/s", runs, lambda run: run.rate, load.rate_goal)
    rate = rate._replace(is_more_better=True, is_kafka_cold=is_cold, limit=rate_limit(runs, ceiling) if ceiling else "")
    if load.max_p99_ms:
        return [rate]  # The other figures would compare different rates.
    cpu = figure_of(name, "us of CPU per record", runs, lambda run: run.cpu_us_per_record, load.cpu_goal)
    calls = figure_of(f"{name}-calls", "system calls per record", measured.system_calls, float)
    return [
        cpu._replace(is_kafka_cold=is_cold, notes=cpu_notes(load, runs, is_counted=bool(calls.kstore))),
        figure_of(f"{name}-compiled", "the same without JIT compilers", runs, lambda run: run.compiled_us_per_record),
        figure_of(f"{name}-user", "us of user time per record", runs, lambda run: run.broker_user / run.records * 1e6),
        figure_of(
            f"{name}-system", "us of system time per record", runs, lambda run: run.broker_system / run.records * 1e6
        ),
        *([rate] if load.rate == UNLIMITED else []),
        *latency_figures(name, runs),
        figure_of(f"{name}-requests", "Produce and Fetch per record", runs, lambda run: run.requests / run.records),
        *([calls] if calls.kstore else []),
        figure_of(f"{name}-memory", "MB in the largest broker", runs, lambda run: run.resident_mb),
    ]


def cpu_notes(load: Load, runs: Mapping[str, list[Run]], *, is_counted: bool) -> str:
    notes = []
    if part := compiler_part(runs[PEER]):
        notes.append(f"the JIT compilers took {100 * part:.0f} % of Kafka's CPU time")
    if load.rate != UNLIMITED:
        slowest = min(run.rate for of_side in runs.values() for run in of_side)
        notes.append(f"the slowest run had {slowest:,.0f} of {load.rate:,} records/s")
    if not is_counted:
        notes.append("system calls were not counted, because `perf stat` is missing or not permitted")
    return "; ".join(notes)


def rate_limit(runs: Mapping[str, list[Run]], ceiling: float) -> str:
    """The highest rate of the clients alone. The consumer's limit comes from its CPU time."""
    of_cpus = len(os.sched_getaffinity(0)) * median(run.records / run.client_cpu for run in runs[KSTORE])
    return f"{round(min(ceiling, of_cpus), -3):,.0f}: the clients alone"
