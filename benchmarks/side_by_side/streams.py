"""The load `streams`: the broker's CPU time for each commit of an exactly-once Kafka Streams application.

The application is `tests/judge/Shop.java`. Streams commits as often as the broker allows, so the total CPU time would
punish the faster broker. Each broker has its default `transaction.version`: 0 in kstore, 2 in Kafka 4.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer

from benchmarks.report import Figure, figure_of
from benchmarks.runner import COLD_COMPILER_PART, PEER, WarmUp, run_pairs, say
from benchmarks.side_by_side.brokers import Broker, warm_up_seconds
from benchmarks.side_by_side.load import Run, compiler_part, measured
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import Setup
from tests.judge import home
from tests.judge.shop import Outcome, Shop
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

NAMES = ("streams",)
ORDERS_PER_SECOND = 200
PARTITIONS_PER_TOPIC = 100
CLIENT_WARM_UP_S = 15


class Scale(NamedTuple):
    seconds: float  # of each run
    warm_up_seconds: float  # of Kafka
    idle_partitions: int  # The application adds 216.


FULL = Scale(5, 60, 2800)
SHORT = Scale(3, 10, 200)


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
def loaded(broker: Broker, directory: Path, scale: Scale) -> Iterator[Side]:
    """Raises RuntimeError in the end if a result of the application is wrong."""
    add_idle_partitions(broker, scale.idle_partitions)
    with Shop(home.KAFKA_4, broker.bootstrap, "exactly_once_v2", directory) as shop:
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


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    (name,), scale = names, SHORT if setup.is_short else FULL
    with setup.brokers() as brokers, ExitStack() as stack:
        sides = {
            side: stack.enter_context(loaded(broker, setup.workplace / "clients" / side, scale))
            for side, broker in brokers.items()
        }
        for side in sides.values():
            say(f"{name}: warming up {side.broker.name}")
            warm_up = WarmUp(max(CLIENT_WARM_UP_S, warm_up_seconds(side.broker, scale.warm_up_seconds)))
            while not warm_up.is_over:
                side.run(scale.seconds)
        runs = run_pairs(
            sides, lambda side: sides[side].run(scale.seconds), setup.pairs(6), title=name, describe=summary
        )
    cpu = figure_of(name, "us of CPU per commit", runs, lambda run: run.cpu_us_per_record)
    return [
        cpu._replace(is_kafka_cold=compiler_part(runs[PEER]) > COLD_COMPILER_PART),
        figure_of(f"{name}-compiled", "the same without JIT compilers", runs, lambda run: run.compiled_us_per_record),
        figure_of(f"{name}-total", "ms of CPU per second", runs, lambda run: 1000 * run.broker_cpu / run.seconds),
        figure_of(f"{name}-commits", "commits per second", runs, lambda run: run.rate),
    ]


def summary(run: Run) -> str:
    return (
        f"{run.cpu_us_per_record:.0f} us CPU per commit, {run.records} commits; others used {run.other_cpus:.1f} CPUs"
    )
