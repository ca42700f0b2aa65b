"""How the cost of a request grows with the broker: more partitions, and more open connections.

Only kstore is measured, or two clones of it. The brokers of all sizes run at the same time and are measured in turn. A
figure is the CPU time of a request as a multiple of that of the smallest broker in the same round.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.side_by_side.brokers import (
    Broker,
    first_ack_seconds,
    produce_error_position,
    produce_frame,
    running,
)
from benchmarks.side_by_side.cells import Figure
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import process_times
from benchmarks.side_by_side.wire import Request, WireLoad, connect
from benchmarks.side_by_side.workloads import WorkloadScale
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

TOPIC = "grown"
TOPIC_PARTITIONS = 5_000
RECORD = b"x" * 100
IDLE_S = 5
WARM_UP_S = 1
Say = Callable[[str], None]


class Size(NamedTuple):
    """Requests go to partitions all over the broker. The connection that was idle longest sends the next one."""

    label: str
    partitions: int
    connections: int
    in_flight: int


PARTITIONS = (
    Size("1 partition", 1, 50, 50),
    Size("100 partitions", 100, 50, 50),
    Size("10,000 partitions", 10_000, 50, 50),
)
CONNECTIONS = (
    Size("10 connections", 10, 10, 10),
    Size("1,000 connections", 10, 1_000, 10),
    Size("5,000 connections", 10, 5_000, 10),
)


class Grown(NamedTuple):
    broker: Broker
    load: WireLoad
    size: Size

    def run(self, seconds: float) -> Run:
        return self.load.run(seconds, self.size.in_flight)


@contextmanager
def grown(version: str, directory: Path, size: Size) -> Iterator[Grown]:
    with running(version, directory / "data") as broker:
        partitions = create_partitions(broker, size.partitions)
        requests = [
            Request(produce_frame(name, partition, RECORD), produce_error_position(name))
            for name, partition in spread(size.connections, partitions)
        ]
        connections = zip(connect(broker.port, size.connections), requests, strict=True)
        with WireLoad(broker, directory / "plan", list(connections)) as load:
            yield Grown(broker, load, size)


def create_partitions(broker: Broker, count: int) -> list[tuple[str, int]]:
    """As Kafka does, kstore refuses a request for 10,000 partitions or more, so large sizes have several topics."""
    found: list[tuple[str, int]] = []
    with WireClient(broker.port) as client:
        while len(found) < count:
            name, size = f"{TOPIC}-{len(found)}", min(count - len(found), TOPIC_PARTITIONS)
            create_topic(client, name, size)
            found += [(name, partition) for partition in range(size)]
    return found


def spread(connections: int, partitions: list[tuple[str, int]]) -> list[tuple[str, int]]:
    """The partition of each connection."""
    step = max(1, len(partitions) // connections)
    return [partitions[index * step % len(partitions)] for index in range(connections)]


class Growth:
    """`versions` has `kstore`, and `kafka` where another clone takes its place."""

    def __init__(self, versions: Mapping[str, str], workplace: Path, scale: WorkloadScale, say: Say) -> None:
        self.versions = versions
        self.workplace = workplace
        self.scale = scale
        self.say = say

    def partitions(self) -> list[Figure]:
        idle: dict[str, list[float]] = {}
        starts: dict[str, list[float]] = {}
        with ExitStack() as stack:
            brokers = self.start(stack, PARTITIONS)
            figures = self.measure("growth-partitions", brokers)
            for side in self.versions:
                largest = brokers[side][-1]
                idle[side] = [idle_percent(largest.broker) for _ in range(self.scale.pairs)]
                starts[side] = [restart_seconds(largest.broker) for _ in range(self.scale.pairs)]
        started = ", ".join(f"{seconds:.2f}" for seconds in starts["kstore"])
        self.say(f"growth-partitions: idle {idle['kstore'][0]:.1f} % of a CPU, starts {started} s")
        label = PARTITIONS[-1].label
        return [
            *figures,
            figure("growth-partitions-idle", f"idle broker with {label}", "% of a CPU", idle, 1.0, 0.5),
            figure("growth-partitions-start", f"process start to first ack, {label}", "s", starts, 2.0, 1.0),
        ]

    def connections(self) -> list[Figure]:
        with ExitStack() as stack:
            return self.measure("growth-connections", self.start(stack, CONNECTIONS))

    def start(self, stack: ExitStack, sizes: tuple[Size, ...]) -> dict[str, list[Grown]]:
        found: dict[str, list[Grown]] = {side: [] for side in self.versions}
        for size in sizes:
            for side, version in self.versions.items():
                directory = self.workplace / f"{side}-{size.partitions}-{size.connections}"
                found[side].append(stack.enter_context(grown(version, directory, size)))
        return found

    def measure(self, name: str, brokers: Mapping[str, list[Grown]]) -> list[Figure]:
        """One figure for each size but the smallest."""
        costs: dict[str, list[list[float]]] = {side: [[] for _ in of_side] for side, of_side in brokers.items()}
        turns = [(side, place) for side, of_side in brokers.items() for place in range(len(of_side))]
        for side, place in turns:
            brokers[side][place].run(WARM_UP_S)
        for number in range(self.scale.pairs):
            for side, place in turns if number % 2 == 0 else reversed(turns):
                costs[side][place].append(brokers[side][place].run(self.scale.seconds / 2).cpu_us_per_record)
            self.say(f"{name} {number + 1}/{self.scale.pairs}: {described(brokers, costs, lambda values: values[-1])}")
        return [
            figure(
                f"{name}-{size.partitions if name == 'growth-partitions' else size.connections}",
                f"CPU per request with {size.label}",
                f"times {brokers['kstore'][0].size.label}",
                {side: multiples(of_side[place], of_side[0]) for side, of_side in costs.items()},
                1.3,
                1.05,
                f"us per request: {described(brokers, costs)}" if place == 1 else "",
            )
            for place, size in enumerate(each.size for each in brokers["kstore"])
            if place > 0
        ]


def described(
    brokers: Mapping[str, list[Grown]],
    costs: Mapping[str, list[list[float]]],
    choose: Callable[[list[float]], float] = median,
) -> str:
    """The CPU time of a request at each size."""
    texts = []
    for side, of_side in brokers.items():
        values = [choose(each) for each in costs[side]]
        sizes = ", ".join(f"{each.size.label} {value:.1f}" for each, value in zip(of_side, values, strict=True))
        texts.append(f"{of_side[0].broker.name} {sizes}")
    return "; ".join(texts)


def multiples(values: list[float], smallest: list[float]) -> list[float]:
    return [value / least for value, least in zip(values, smallest, strict=True)]


def figure(
    name: str, title: str, unit: str, values: Mapping[str, list[float]], reach: float, aim: float, notes: str = ""
) -> Figure:
    return Figure(name, title, unit, values.get("kafka", []), values["kstore"], reach, aim, True, notes)


def idle_percent(broker: Broker) -> float:
    before = process_times(broker.pid).total
    time.sleep(IDLE_S)
    return (process_times(broker.pid).total - before) / IDLE_S * 100


def restart_seconds(broker: Broker) -> float:
    broker.stop(timeout=600)
    return first_ack_seconds(broker, broker.port, f"{TOPIC}-0", 1)[0]


CELLS = {"growth-partitions": Growth.partitions, "growth-connections": Growth.connections}
