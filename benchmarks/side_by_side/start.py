"""The time from the start of a broker's process to its first acknowledged record, on an empty directory."""

from collections.abc import Sequence

from benchmarks.report import Figure, figure_of
from benchmarks.runner import run_pairs
from benchmarks.side_by_side.brokers import first_ack_seconds, make_broker, remove
from benchmarks.side_by_side.setup import Setup
from tests.judge.kafka import KafkaBroker

NAMES = ("start-empty",)


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    (name,) = names

    def run(side: str) -> float:
        broker = make_broker(
            setup.versions[side], setup.workplace / f"empty-{side}", {"broker.session.timeout.ms": "1000"}
        )
        if isinstance(broker, KafkaBroker):
            broker.prepare()  # Kafka's directory is formatted before the clock runs.
        try:
            return first_ack_seconds(broker, "first")
        finally:
            broker.kill()
            remove(broker)

    seconds = run_pairs(setup.versions, run, setup.pairs(5), title=name, describe="{:.3f} s".format)
    return [figure_of(name, "s", seconds, float)]
