"""`make bench NAME=shares`: the broker's CPU for a share group, on Kafka 4.4 and on kstore.

Kafka's ShareConsumerPerformance reads two partitions with three consumers. The records have 100 bytes, in batches of
16 KB. Each round has a new group. The brokers take turns, and the one that is not measured is stopped (SIGSTOP).
"""

import signal
import tempfile
import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.report import RELEASE_GOAL, figure_of, report
from benchmarks.runner import PEER, run_pairs, say
from benchmarks.side_by_side.brokers import Broker, peer_title, running, versions_of
from benchmarks.side_by_side.machine import process_times
from tests.fix_broker import Client
from tests.judge.tools import KafkaTools
from tests.server.shares.share_clients import Queue, configure

KAFKA = "4.4.0"
TOPIC, PARTITIONS, CONSUMERS = "jobs", 2, 3
BATCH_RECORDS, BATCHES = 148, 14_000
# Short heartbeats, because Kafka would be measured while it is idle until the second one.
SETTINGS = {
    "broker.session.timeout.ms": "600000",
    "group.share.min.heartbeat.interval.ms": "500",
    "group.share.heartbeat.interval.ms": "500",
    "group.share.assignment.interval.ms": "0",
}


class Load(NamedTuple):
    records: int
    properties: tuple[str, ...]
    goal: float


LOADS = {
    "batches": Load(4_000_000, (), 0.4),
    "single": Load(20_000, ("max.poll.records=1", "share.acquire.mode=record_limit"), 0.5),
}
groups = (f"group-{number}" for number in count())


def fill(broker: Broker) -> None:
    with closing(Queue(broker.port, TOPIC, partitions=PARTITIONS)) as queue:
        for partition in range(PARTITIONS):
            queue.produce(*[BATCH_RECORDS] * BATCHES, partition=partition, value=bytes(100), key=None)
    broker.signal(signal.SIGSTOP)


def run_round(broker: Broker, tools: KafkaTools, load: Load) -> float:
    """Microseconds of the broker's CPU for each record."""
    broker.signal(signal.SIGCONT)
    group = next(groups)
    with Client(broker.port) as client:
        assert configure(client, group, {"share.auto.offset.reset": "earliest"}) == "NONE"
    arguments = ["--bootstrap-server", broker.bootstrap, "--topic", TOPIC, "--group", group, "--threads", CONSUMERS]
    arguments += ["--num-records", load.records, "--timeout", 600_000]
    arguments += [f"--command-property={each}" for each in load.properties]
    began_s, cpu_s = time.monotonic(), process_times(broker.pid).total
    printed = tools.run("org.apache.kafka.tools.ShareConsumerPerformance", *arguments, timeout=600)
    took_s, cpu_s = time.monotonic() - began_s, process_times(broker.pid).total - cpu_s
    broker.signal(signal.SIGSTOP)
    names, values = (line.split(", ") for line in printed.splitlines() if ", " in line)
    records = int(values[names.index("data.consumed.in.nMsg")])
    assert records >= load.records, printed
    say(f"{broker.name}: {1e6 * cpu_s / records:.2f} us, {records / took_s:,.0f} records/s")
    return 1e6 * cpu_s / records


def main(against: str | None = None, alone: bool = False, rounds: int = 5, warm_up_rounds: int = 6) -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        tools = stack.enter_context(closing(KafkaTools(KAFKA)))
        versions = versions_of(f"kafka-{KAFKA}", against, alone=alone)
        brokers = {side: stack.enter_context(running(versions[side], directory / side, SETTINGS)) for side in versions}

        def run(load: Load, side: str) -> float:
            return run_round(brokers[side], tools, load)

        for broker in brokers.values():
            fill(broker)
        for load in list(LOADS.values()) * (0 if alone or against else warm_up_rounds):
            run(load, PEER)
        figures = []
        for name, load in LOADS.items():
            costs = run_pairs(brokers, partial(run, load), rounds, swaps=False)
            figures.append(
                figure_of(name, "us of CPU per record", costs, float, RELEASE_GOAL if against else load.goal)
            )
    print(report(figures, peer_title(against)))
