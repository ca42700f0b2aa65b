"""Measures the test fixtures: `make bench NAME=fixtures`. benchmarks/loads.md quotes its table.

The peer is librdkafka's mock broker, or with `FROM` the fixtures of an earlier release.
"""

import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.report import Figure, figure_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from benchmarks.side_by_side.brokers import CHECKOUT, environment_of
from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.judge.home import REPOSITORY

SUITE_RUNS = 3

BROKERS = {
    KSTORE: """
from kstore.testing import EphemeralBroker
servers = EphemeralBroker(process=True).bootstrap_servers
""",
    PEER: """
from confluent_kafka import Producer
mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
servers = "{0.host}:{0.port}".format(mock.list_topics().brokers[1])
""",
}

# librdkafka waits half of reconnect.backoff.ms between two connections, and a new client often needs a second one.
CLIENTS = {"default clients": {}, "reconnect.backoff.ms=10": {"reconnect.backoff.ms": 10}}

# Both clients ask for the topic first, because librdkafka may otherwise wait for a timer of its own.
FIRST_MESSAGE = """
import time
from confluent_kafka import Consumer, Producer, TopicPartition
producer = Producer({"bootstrap.servers": servers, **settings})
while not producer.list_topics("t").topics["t"].partitions:
    pass
producer.produce("t", b"value", partition=0)
producer.flush()
consumer = Consumer({"bootstrap.servers": servers, "group.id": "g", "enable.auto.commit": False, **settings})
consumer.list_topics("t")
consumer.assign([TopicPartition("t", 0, 0)])
assert consumer.poll(30).value() == b"value"
print(time.monotonic())
consumer.close()
"""

SUITE = """
import pytest

@pytest.mark.parametrize("number", range(1000))
def test_topic(kstore_broker, number):
    kstore_broker.fill("orders", [{"id": number}])
    kstore_broker.assert_topic("orders", [{"id": number}])
"""


class Seconds(NamedTuple):
    elapsed: float
    cpu: float


def environment_for(checkout: str | None) -> dict[str, str]:
    return {**os.environ, **environment_of(f"{CHECKOUT}{checkout or REPOSITORY}")}


def time_first_message(client: dict[str, int], against: str | None, side: str) -> Seconds:
    checkout = against if side == PEER else None
    start = BROKERS[KSTORE if checkout else side]
    if checkout and not Path(checkout, "kstore/testing/child").exists():
        start = start.replace("process=True", "")
    settings = {"log_level": 0, **client}
    program = f"{settings=}{start}{FIRST_MESSAGE}"
    began, cpu_before = time.monotonic(), cpu_of_children()
    ended = float(subprocess.check_output([sys.executable, "-c", program], env=environment_for(checkout)))
    return Seconds(ended - began, cpu_of_children() - cpu_before)


def cpu_of_children() -> float:
    """The seconds of all processes that have exited, which include the child that runs the brokers."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def time_suite(against: str | None, side: str) -> float:
    """Without the other plugins that kstore's own tests install."""
    environment = environment_for(against if side == PEER else None) | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "test_topics.py").write_text(SUITE)
        began = time.monotonic()
        subprocess.check_output([sys.executable, "-m", "pytest", "-q", "-pkstore"], cwd=directory, env=environment)
        return time.monotonic() - began


def time_calls(name: str, call: Callable[[], object], rounds: int) -> Figure:
    durations_ms = []
    for _ in range(rounds):
        began = time.monotonic()
        call()
        durations_ms.append(1000 * (time.monotonic() - began))
    return Figure(name, "ms", [], durations_ms)


def main(against: str | None = None, rounds: int = 15) -> None:
    figures = []
    for label, client in CLIENTS.items():
        run = partial(time_first_message, client, against)
        run_pairs(BROKERS, run, 1)  # It warms the caches.
        runs = run_pairs(BROKERS, run, rounds, swaps=False)
        name = f"start of Python to the first consumed message, {label}"
        figures.append(figure_of(name, "ms", runs, lambda seconds: 1000 * seconds.elapsed))
        figures.append(
            figure_of("the same in CPU time, up to the exit", "ms", runs, lambda seconds: 1000 * seconds.cpu)
        )
    suites = run_pairs(BROKERS if against else [KSTORE], partial(time_suite, against), min(rounds, SUITE_RUNS))
    figures.append(figure_of("pytest with 1,000 tests that fill and check a topic", "s", suites, float))
    for name, kind in (("broker", EphemeralBroker), ("cluster", EphemeralCluster)):
        with kind(process=True) as brokers:
            figures.append(
                time_calls(f"open and close another {name}", lambda kind=kind: kind(process=True).close(), rounds)
            )
            brokers.create_topic("t", partitions=10)
            brokers.fill("t", [bytes(100)] * 10_000)
            restore = partial(brokers.restore, brokers.snapshot())
            figures.append(time_calls(f"restore 10,000 records in 10 partitions, {name}", restore, rounds))
    print(report(figures, peer="other kstore" if against else "librdkafka's mock"))
