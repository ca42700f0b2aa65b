"""Measures the test fixtures: `make bench-fixtures`. docs/performance.md quotes its table."""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kstore.testing import EphemeralBroker, EphemeralCluster

RUNS = 15
SUITE_RUNS = 3

BROKERS = {
    "kstore": """
from kstore.testing import EphemeralBroker
servers = EphemeralBroker().bootstrap_servers
""",
    "librdkafka's mock": """
from confluent_kafka import Producer
mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
servers = "{0.host}:{0.port}".format(mock.list_topics().brokers[1])
""",
}

# librdkafka waits half of reconnect.backoff.ms between two connections, and a new client often needs a second one.
CLIENTS = {"default clients": {}, "`reconnect.backoff.ms=10`": {"reconnect.backoff.ms": 10}}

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
print(time.monotonic(), time.process_time())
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


def time_first_message(broker: str, client: dict[str, int]) -> Seconds:
    settings = {"log_level": 0, **client}
    program = f"{settings=}{broker}{FIRST_MESSAGE}"
    began = time.monotonic()
    ended, cpu = map(float, subprocess.check_output([sys.executable, "-c", program]).split())
    return Seconds(ended - began, cpu)


def run_suite() -> None:
    """Without the other plugins that kstore's own tests install."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "test_topics.py").write_text(SUITE)
        environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        subprocess.check_output([sys.executable, "-m", "pytest", "-q", "-pkstore"], cwd=directory, env=environment)


def measure(what: str, call: Callable[[], object], runs: int = RUNS) -> None:
    durations = []
    for _ in range(runs):
        began = time.monotonic()
        call()
        durations.append(time.monotonic() - began)
    report(what, durations)


def report(what: str, durations: list[float]) -> None:
    median, least, most = (1000 * find(durations) for find in (statistics.median, min, max))
    print(f"| {what} | {median:,.0f} | {least:,.0f} to {most:,.0f} |", flush=True)


def main() -> None:
    print("| | median, ms | range |\n|---|---|---|")
    cpu_ratios = {}
    for label, client in CLIENTS.items():
        # Interleaved. The first round warms the caches.
        rounds = [{name: time_first_message(code, client) for name, code in BROKERS.items()} for _ in range(1 + RUNS)]
        for name in BROKERS:
            durations = [each[name].elapsed for each in rounds[1:]]
            report(f"start of Python to the first consumed message: {name}, {label}", durations)
        ratios = [ours.cpu / theirs.cpu for ours, theirs in (each.values() for each in rounds[1:])]
        cpu_ratios[label] = statistics.median(ratios)
    measure("pytest with 1,000 tests that fill and check a topic", run_suite, SUITE_RUNS)
    for name, kind in (("broker", EphemeralBroker), ("cluster", EphemeralCluster)):
        with kind() as brokers:
            measure(f"open and close another {name}", lambda kind=kind: kind().close())
            brokers.create_topic("t", partitions=10)
            brokers.fill("t", [bytes(100)] * 10_000)
            snapshot = brokers.snapshot()
            measure(f"restore 10,000 records in 10 partitions, {name}", partial(brokers.restore, snapshot))
    for label, ratio in cpu_ratios.items():
        print(f"CPU time to the first consumed message, kstore / mock, {label}: {ratio:.2f}")


if __name__ == "__main__":
    main()
