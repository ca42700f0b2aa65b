"""`make bench NAME=consumers`: a member joins a group of 100 members and 1,000 partitions, on Kafka 4.3 and on kstore.

The members are librdkafka consumers with the consumer protocol and Kafka's default times. A producer writes 500 records
per second to all partitions in turn. In each round one more member joins, gets its partitions and leaves again. The
brokers take turns, and the broker that is not measured is stopped with its clients (SIGSTOP).
"""

import multiprocessing
import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

from benchmarks.report import figures_of, report
from benchmarks.runner import run_pairs
from benchmarks.side_by_side.brokers import Broker, peer_title, running, versions_of
from benchmarks.side_by_side.machine import process_times
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

MEMBERS, PARTITIONS, RECORDS_PER_S = 100, 1000, 500
TOPIC = "orders"
ROUND_S = 30
TURN_S = 0.02
# Sessions must outlast the rounds of the other broker.
SETTINGS = {
    "group.consumer.session.timeout.ms": "600000",
    "group.consumer.max.session.timeout.ms": "600000",
    "broker.session.timeout.ms": "600000",
}


class Round(NamedTuple):
    cpu_s: float
    join_s: float  # until the new member has all its partitions
    revoked: int  # partitions that the other members gave up
    longest_delay_s: float  # of a record in a partition that did not move


UNITS = {"cpu_s": "s", "join_s": "s", "revoked": "partitions", "longest_delay_s": "s"}
GOALS = {"cpu_s": 0.5}


class Clients:
    """The producer and all consumers of one broker, in one thread."""

    def __init__(self, bootstrap: str) -> None:
        self._address = {"bootstrap.servers": bootstrap, "log_level": 0, "socket.timeout.ms": 300_000}
        self._producer = Producer(self._address | {"linger.ms": 5})
        self._written = 0
        self._held: dict[Consumer, set[int]] = {}
        self._moved: set[int] = set()
        self._delays: dict[int, float] = {}
        for _ in range(MEMBERS):
            self._add_member()
        self._run_until(lambda: all(len(held) == PARTITIONS // MEMBERS for held in self._held.values()))

    def _add_member(self) -> Consumer:
        own = {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        consumer = Consumer(self._address | own)
        held = self._held[consumer] = set()

        def on_assign(_: Consumer, partitions: list[TopicPartition]) -> None:
            held.update(each.partition for each in partitions)

        def on_revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
            held.difference_update(each.partition for each in partitions)
            self._moved.update(each.partition for each in partitions)

        consumer.subscribe([TOPIC], on_assign=on_assign, on_revoke=on_revoke)
        return consumer

    def _run_until(self, is_done: Callable[[], bool]) -> None:
        began, written_before = time.monotonic(), self._written
        while not is_done():
            if time.monotonic() - began > 10 * ROUND_S:
                raise RuntimeError("the group does not become stable")
            while self._written < written_before + (time.monotonic() - began) * RECORDS_PER_S:
                self._producer.produce(TOPIC, str(time.monotonic()).ljust(100), partition=self._written % PARTITIONS)
                self._written += 1
            self._producer.poll(0)
            for consumer in self._held:
                for message in consumer.consume(1000, 0):
                    if not message.error():
                        delay_s = time.monotonic() - float(message.value())
                        self._delays[message.partition()] = max(delay_s, self._delays.get(message.partition(), 0))
            time.sleep(TURN_S)

    def _run_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self._run_until(lambda: time.monotonic() >= end)

    def run_round(self, broker_pid: int) -> Round:
        self._run_for(3)  # records from before the pause
        self._moved.clear()
        self._delays.clear()
        began, cpu_s = time.monotonic(), process_times(broker_pid).total
        joining = self._add_member()
        self._run_until(lambda: len(self._held[joining]) >= PARTITIONS // (MEMBERS + 1))
        join_s, revoked = time.monotonic() - began, len(self._moved)
        joining.close()
        del self._held[joining]
        self._run_for(began + ROUND_S - time.monotonic())
        cpu_s = process_times(broker_pid).total - cpu_s
        assert sum(map(len, self._held.values())) == len(self._delays) == PARTITIONS
        delay_s = max(delay_s for partition, delay_s in self._delays.items() if partition not in self._moved)
        return Round(cpu_s, join_s, revoked, delay_s)


def serve_rounds(bootstrap: str, broker_pid: int, pipe: Connection) -> None:
    clients = Clients(bootstrap)
    while pipe.recv():
        pipe.send(clients.run_round(broker_pid))


@contextmanager
def contestant(broker: Broker) -> Iterator[Callable[[], Round]]:
    """A function that runs one round. The broker and its clients stand still between rounds."""
    with WireClient(broker.port, timeout=120) as client:
        create_topic(client, TOPIC, PARTITIONS)
    pipe, other_end = multiprocessing.Pipe()
    clients = multiprocessing.Process(target=serve_rounds, args=(broker.bootstrap, broker.pid, other_end))
    clients.start()
    other_end.close()

    def send_signal(number: int) -> None:
        assert clients.pid is not None
        broker.signal(number)
        os.kill(clients.pid, number)

    def run_round() -> Round:
        send_signal(signal.SIGCONT)
        pipe.send(True)
        result: Round = pipe.recv()
        send_signal(signal.SIGSTOP)
        return result

    try:
        yield run_round
    finally:
        clients.kill()


def main(against: str | None = None, alone: bool = False, rounds: int = 5, warm_up_rounds: int = 4) -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        sides = {}
        for side, version in versions_of("kafka-4.3.0", against, alone=alone).items():
            broker = stack.enter_context(running(version, directory / side, SETTINGS))
            sides[side] = stack.enter_context(contestant(broker))
            count = warm_up_rounds if version.startswith("kafka-") else 1
            run_pairs([side], lambda each: sides[each](), count, title="warm-up")
        results = run_pairs(sides, lambda side: sides[side](), rounds, title="join", swaps=False)
    print(report(figures_of("join", results, UNITS, None if against else GOALS), peer_title(against)))
