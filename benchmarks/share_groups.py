"""`make bench-shares`: the broker's CPU for a share group, on Kafka 4.4 and on kstore.

Kafka's ShareConsumerPerformance reads two partitions with three consumers. The records have 100 bytes, in batches of
16 KB. Each round has a new group. The brokers take turns, and the one that is not measured is stopped (SIGSTOP).
"""

import argparse
import signal
import tempfile
import time
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.report import ratio_of_pairs
from benchmarks.side_by_side.brokers import Broker, running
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
    print(f"  {broker.name}: {1e6 * cpu_s / records:.2f} us, {records / took_s:,.0f} records/s", flush=True)
    return 1e6 * cpu_s / records


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm-up-rounds", type=int, default=6, help="of Kafka, for each load")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        tools = stack.enter_context(closing(KafkaTools(KAFKA)))
        sides = [
            stack.enter_context(running(name, directory / name, SETTINGS)) for name in (f"kafka-{KAFKA}", "kstore")
        ]
        for broker in sides:
            fill(broker)
        for load in list(LOADS.values()) * options.warm_up_rounds:
            run_round(sides[0], tools, load)
        for name, load in LOADS.items():
            pairs = [[run_round(broker, tools, load) for broker in sides] for _ in range(options.rounds)]
            theirs, ours = zip(*pairs, strict=True)
            ratio = ratio_of_pairs(theirs, ours)
            print(
                f"{name}: Kafka {median(theirs):.2f} us, kstore {median(ours):.2f} us,"
                f" ratio {ratio.median:.2f} [{ratio.low:.2f}, {ratio.high:.2f}], goal {load.goal}"
            )


if __name__ == "__main__":
    main()
