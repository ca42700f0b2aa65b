"""The cell `streams`: the broker's CPU time for each commit of an exactly-once Kafka Streams application.

The application is `tests/judge/Shop.java`. Streams commits as often as the broker allows, so the total CPU time would
punish the faster broker. Each broker has its default `transaction.version`: 0 in kstore, 2 in Kafka 4.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer

from benchmarks.side_by_side.brokers import Broker, warm_up_seconds
from benchmarks.side_by_side.cells import Figure, cpu_per_record, cpu_without_compilers
from benchmarks.side_by_side.load import Placement, Run, measured
from benchmarks.side_by_side.partitions.contest import COLD_COMPILER_PART, compiler_part
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.workloads import SIDES
from tests.judge import home
from tests.judge.shop import Outcome, Shop
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

NAME = "streams"
ORDERS_PER_SECOND = 200
PARTITIONS_PER_TOPIC = 100
CLIENT_WARM_UP_S = 15


class StreamsScale(NamedTuple):
    pairs: int
    seconds: float  # of each run
    warm_up_seconds: float  # of Kafka
    idle_partitions: int  # The application adds 216.


FULL = StreamsScale(6, 5, 60, 2800)
SHORT = StreamsScale(2, 3, 10, 200)


class Side:
    """A broker with its own instance of the application. A record of a run is a commit."""

    def __init__(self, broker: Broker, shop: Shop) -> None:
        self.broker = broker
        self.orders = 0
        self._shop = shop

    def run(self, seconds: float) -> Run:
        def order() -> dict[str, Any]:
            count = round(seconds * ORDERS_PER_SECOND)
            self.orders += count
            found = self._shop.order(count, per_second=ORDERS_PER_SECOND)
            return found | {"records": found["commits"]}

        before = compiler_seconds([self.broker.pid])
        run = measured(self.broker, order)
        return run._replace(compiler_cpu=max(0, compiler_seconds([self.broker.pid]) - before))


@contextmanager
def loaded(broker: Broker, directory: Path, scale: StreamsScale) -> Iterator[Side]:
    """Raises RuntimeError in the end if a result of the application is wrong."""
    add_idle_partitions(broker, scale.idle_partitions)
    with Shop(home.KAFKA_4, broker.bootstrap, "exactly_once_v2", directory, wrapper=Placement.client) as shop:
        side = Side(broker, shop)
        yield side
        if (outcome := shop.close()) != Outcome(side.orders):
            raise RuntimeError(f"{broker.name}: {side.orders} orders have the result {outcome}")


def add_idle_partitions(broker: Broker, count: int) -> None:
    """Each gets one record."""
    topics = [f"idle-{number}" for number in range(count // PARTITIONS_PER_TOPIC)]
    with WireClient(broker.port) as client:
        for topic in topics:
            create_topic(client, topic, PARTITIONS_PER_TOPIC)
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for topic in topics:
        for partition in range(PARTITIONS_PER_TOPIC):
            producer.produce(topic, b"idle", partition=partition)
    if producer.flush(120):
        raise RuntimeError(f"{broker.name} has not acknowledged the records of the idle partitions")


def measure(
    brokers: Mapping[str, Broker], workplace: Path, scale: StreamsScale, say: Callable[[str], None]
) -> dict[str, list[Run]]:
    runs: dict[str, list[Run]] = {name: [] for name in SIDES}
    with ExitStack() as stack:
        sides = {name: stack.enter_context(loaded(brokers[name], workplace / name, scale)) for name in SIDES}
        for side in sides.values():
            say(f"{NAME}: warming up {side.broker.name}")
            end = time.monotonic() + max(CLIENT_WARM_UP_S, warm_up_seconds(side.broker, scale.warm_up_seconds))
            while time.monotonic() < end:
                side.run(scale.seconds)
        for number in range(scale.pairs):
            for name in SIDES if number % 2 == 0 else reversed(SIDES):
                runs[name].append(run := sides[name].run(scale.seconds))
                say(
                    f"{NAME} {number + 1}/{scale.pairs}: {name} {run.cpu_us_per_record:.0f} us CPU per commit, "
                    f"{run.records} commits; others used {run.other_cpus:.1f} CPUs"
                )
    return runs


def figures(runs: Mapping[str, list[Run]]) -> list[Figure]:
    def figure(suffix: str, title: str, unit: str, value: Callable[[Run], float]) -> Figure:
        theirs, ours = ([value(run) for run in runs[side]] for side in SIDES)
        return Figure(f"{NAME}{suffix}", f"{NAME}: {title}", unit, theirs, ours)

    def rate(run: Run) -> float:
        return run.records / run.seconds

    cpu = figure("", "exactly-once, 200 orders a second", "broker CPU us per commit", cpu_per_record)
    return [
        cpu._replace(is_kafka_cold=compiler_part(runs["kafka"]) > COLD_COMPILER_PART),
        figure("-compiled", "CPU without the JIT compilers", "us per commit", cpu_without_compilers),
        figure("-total", "CPU in total", "ms per second", lambda run: cpu_per_record(run) * rate(run) / 1000),
        figure("-commits", "commits", "per second", rate),
    ]
