"""Loads on one broker: requests with a single record, and fetches from the page cache and from the disk.

Each load prepares both brokers once, and keeps its topic for all pairs.
"""

import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from statistics import median
from typing import NamedTuple

from benchmarks.cloud_volume.volume import drop_pages
from benchmarks.report import Figure, figure_of
from benchmarks.runner import KSTORE, WarmUp, run_pairs
from benchmarks.side_by_side.brokers import Broker, produce_error_position, produce_frame, topic, warm_up_seconds
from benchmarks.side_by_side.congestion import congestion_control
from benchmarks.side_by_side.load import BATCH_1M, COMMON, Run, RunOnce, latency_figures, load, settle_disk, undisturbed
from benchmarks.side_by_side.machine import kept_in_cache
from benchmarks.side_by_side.sendfile import sendfile_cpu
from benchmarks.side_by_side.setup import Setup
from benchmarks.side_by_side.wire import Request, WireLoad, connect
from tests.judge.topics import offset
from tests.judge.wire_client import WireClient

SINGLE_CONNECTIONS = 50
SINGLE_PARTITIONS = 10
SINGLE_BYTES = 100
# Other work on the machine may keep more pages dirty than `settle_disk` waits for.
SETTLE_S = 5


class Scale(NamedTuple):
    seconds: float  # of each run
    warm_up_seconds: float  # of Kafka
    fetch_records: int  # in the topic that is read


FULL = Scale(6, 25, 500_000)
SHORT = Scale(2, 5, 200_000)


@contextmanager
def single_requests(broker: Broker, scale: Scale) -> Iterator[RunOnce]:
    """Each connection produces one record to its partition and waits for the response."""
    with topic(broker, "single", SINGLE_PARTITIONS) as where:
        requests = [
            Request(produce_frame(where, index % SINGLE_PARTITIONS, b"x" * SINGLE_BYTES), produce_error_position(where))
            for index in range(SINGLE_CONNECTIONS)
        ]
        connections = zip(connect(broker.port, SINGLE_CONNECTIONS), requests, strict=True)
        with WireLoad(broker, broker.log_directory.with_suffix(".plan"), list(connections)) as clients:
            written = 0

            def run(seconds: float) -> Run:
                nonlocal written
                found = clients.run(seconds)
                written += found.records
                assert records_in(broker, where, SINGLE_PARTITIONS) == written, "the broker lost records"
                return found

            yield run


def records_in(broker: Broker, topic_name: str, partitions: int) -> int:
    with WireClient(broker.port) as client:
        return sum(int(offset(client, topic_name, partition)["offset"]) for partition in range(partitions))


@contextmanager
def fetch(broker: Broker, scale: Scale, control: str = "bbr", *, is_cold: bool = False) -> Iterator[RunOnce]:
    """Reads a topic again and again, and sends its segments by `sendfile` as often."""
    with topic(broker, "fetched") as where, congestion_control(broker, control), ExitStack() as stack:
        load("produce", broker, topic=where, records=scale.fetch_records, size=1000, **COMMON, **BATCH_1M)
        files = sorted((broker.log_directory / f"{where}-0").glob("*.log"))
        if not is_cold:
            stack.enter_context(kept_in_cache(files))
        settle_disk(SETTLE_S)

        def evict() -> None:
            for path in files if is_cold else ():
                with path.open("rb") as file:
                    os.fsync(file)
                drop_pages(path)

        def run(seconds: float) -> Run:
            deadline = time.monotonic() + seconds
            runs: list[Run] = []
            bare = 0.0
            while not runs or time.monotonic() < deadline:
                evict()
                runs.append(load("fetch", broker, topic=where, records=scale.fetch_records))
                evict()
                bare += sendfile_cpu(files, control)
            return merged(runs)._replace(sendfile_cpu=bare)

        yield run


def merged(runs: list[Run]) -> Run:
    return runs[0]._replace(
        records=sum(run.records for run in runs),
        gigabytes=sum(run.gigabytes for run in runs),
        seconds=sum(run.seconds for run in runs),
        broker_user=sum(run.broker_user for run in runs),
        broker_system=sum(run.broker_system for run in runs),
        client_cpu=sum(run.client_cpu for run in runs),
        machine_busy=sum(run.machine_busy for run in runs),
        stolen_part=max(run.stolen_part for run in runs),
    )


class Workload(NamedTuple):
    prepare: Callable[[Broker, Scale], AbstractContextManager[RunOnce]]
    unit: str
    value: Callable[[Run], float]
    goal: float


WORKLOADS = {
    "single-requests": Workload(single_requests, "us of CPU per request", lambda run: run.cpu_us_per_record, 0.35),
    "fetch-1k": Workload(fetch, "s of CPU per GB", lambda run: run.cpu_per_gb, 0.8),
    "fetch-cubic": Workload(partial(fetch, control="cubic"), "s of CPU per GB", lambda run: run.cpu_per_gb, 0.6),
    "fetch-disk": Workload(partial(fetch, is_cold=True), "s of CPU per GB", lambda run: run.cpu_per_gb, 1.2),
}
NAMES = tuple(WORKLOADS)


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    with setup.brokers() as brokers:
        return [figure for name in names for figure in compare(setup, name, brokers)]


def compare(setup: Setup, name: str, brokers: Mapping[str, Broker]) -> list[Figure]:
    workload, scale = WORKLOADS[name], SHORT if setup.is_short else FULL

    def run_side(side: str) -> Run:
        return undisturbed(lambda: loads[side](scale.seconds))

    def summary(run: Run) -> str:
        return f"{workload.value(run):.3g} {workload.unit}; others used {run.other_cpus:.1f} CPUs"

    with ExitStack() as stack:
        loads = {side: stack.enter_context(workload.prepare(broker, scale)) for side, broker in brokers.items()}
        for side, broker in brokers.items():
            warm_up = WarmUp(warm_up_seconds(broker, scale.warm_up_seconds))
            while left_s := warm_up.left_s:
                loads[side](min(left_s, scale.seconds))
        runs = run_pairs(brokers, run_side, setup.pairs(5), title=name, describe=summary)
    cpu = figure_of(name, workload.unit, runs, workload.value, workload.goal)
    if bare := [run.sendfile_cpu / run.gigabytes for run in runs[KSTORE] if run.sendfile_cpu]:
        cpu = cpu._replace(limit=f"{median(bare):.2g} s: a bare `sendfile`")
        rate = figure_of(f"{name}-rate", "MB/s", runs, lambda run: 1000 * run.gigabytes / run.seconds)
        return [cpu, rate._replace(is_more_better=True)]
    return [cpu, *latency_figures(name, runs)]
