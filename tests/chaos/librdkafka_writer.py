"""Writes transactions with librdkafka. It has the arguments and the output of TransactionWriter.java.

It is a process of its own, because librdkafka may abort on an assertion when requests of a transaction fail.
"""

import contextlib
import itertools
import logging
import os
import random
import select
import sys
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from tests.chaos.history import ABORTED, COMMITTED, UNKNOWN, Sent
from tests.chaos.load import ANSWER_S, READER, Where

# librdkafka logs every fatal error, even the ones that this program provokes.
LOGGER = logging.getLogger("tests.chaos.transactions")
LOGGER.disabled = True

# Longer than most faults, so that some transactions survive them.
TRANSACTION_TIMEOUT_MS = 15_000
OFFSET_READ_EVERY = 10  # transactions

# How a producer ends a transaction: it commits or aborts, it dies before, or it commits when another producer has taken
# over its transactional id.
COMMIT, ABORT, LEAVE, BE_REPLACED = "commit", "abort", "leave", "be replaced"


class Plan(NamedTuple):
    """The plan of one transaction."""

    number: int
    records: tuple[Sent, ...]
    has_offset: bool
    ending: str


def plans(transactional_id: str, partitions: int) -> Iterator[Plan]:
    """Yields plans that depend only on the transactional id. Most have records in all partitions."""
    rng = random.Random(transactional_id)
    number = 0
    while True:
        number += 1
        count = rng.choice((1, 3, 6, 12))
        records = records_of(transactional_id, number, count, partitions)
        (ending,) = rng.choices((COMMIT, ABORT, LEAVE, BE_REPLACED), (76, 20, 2, 2))
        yield Plan(number, records, rng.random() < 0.4, ending)


def records_of(transactional_id: str, number: int, count: int, partitions: int) -> tuple[Sent, ...]:
    return tuple(
        Sent((number + index) % partitions, f"{transactional_id}:{number}:{index}:".encode()) for index in range(count)
    )


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def has_input(timeout_s: float) -> bool:
    return bool(select.select([sys.stdin], [], [], timeout_s)[0])


def new_reader(group: str, where: Where) -> Consumer:
    return Consumer({"bootstrap.servers": where.bootstrap, "group.id": group, **READER})


def read_offset(reader: Consumer, where: Where) -> int | None:
    """The committed offset, -1 if there is none, or None after an error."""
    try:
        (found,) = reader.committed([TopicPartition(where.topic, 0)], timeout=10)
    except KafkaException:
        return None
    return max(found.offset, -1) if found.error is None else None


class AbortError(Exception):
    """The transaction cannot be committed; the producer can go on."""


class RestartError(Exception):
    """The producer has to be replaced."""


class Writer:
    """After an error there is a new producer with the same transactional id.

    An abort drops the records without a response, and librdkafka then uses their sequences again in the same epoch. If
    a broker has stored those records, it takes the next ones for duplicates, and these are lost.
    """

    def __init__(self, name: str, where: Where) -> None:
        self.name = name
        self.where = where

    def run(self, first_number: int, pause_s: float) -> None:
        planned = itertools.islice(plans(self.name, self.where.partitions), first_number - 1, None)
        reader = new_reader(self.name, self.where)
        while not has_input(0):
            producer = self._new_producer()
            with contextlib.suppress(RestartError):
                until_done(producer.init_transactions)
                while not has_input(pause_s):
                    plan = next(planned)
                    self._transact(producer, plan, reader)
                    if plan.number % OFFSET_READ_EVERY == 0 and (offset := read_offset(reader, self.where)) is not None:
                        report(f"offset {offset}")
        reader.close()

    def _new_producer(self) -> Producer:
        return Producer(
            {
                "bootstrap.servers": self.where.bootstrap,
                "client.id": self.name,
                "transactional.id": self.name,
                "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
                "linger.ms": 2,
                "request.timeout.ms": 5000,
                "retry.backoff.ms": 50,
                "reconnect.backoff.max.ms": 1000,
                "socket.timeout.ms": 6000,
                "topic.metadata.refresh.interval.ms": 1000,
                # send_offsets_to_transaction waits for the group's coordinator without a timeout. It looks for another
                # one only when a connection opens or closes.
                "connections.max.idle.ms": 3000,
                "allow.auto.create.topics": False,
                "log_level": 0,
                "logger": LOGGER,
            }
        )

    def _transact(self, producer: Producer, plan: Plan, reader: Consumer) -> None:
        """Runs one transaction. Its outcome is ABORTED for certain until the first commit request is sent."""
        report(f"begin {time.monotonic()} {plan.number} {len(plan.records)} {str(plan.has_offset).lower()}")
        outcome = ABORTED
        try:
            self._write(producer, plan, reader)
            if plan.ending == COMMIT:
                outcome = UNKNOWN
                until_done(producer.commit_transaction)
                outcome = COMMITTED
            elif plan.ending == ABORT:
                if producer.flush(ANSWER_S):
                    raise RestartError("records without a response")
                until_done(producer.abort_transaction)
            elif plan.ending == LEAVE:
                raise RestartError("left open")
            else:
                until_done(self._new_producer().init_transactions)
                until_done(producer.commit_transaction)
                outcome = COMMITTED  # a fenced producer must not get here; the checker reports it
        except AbortError as error:
            until_done(producer.abort_transaction)
            outcome = ABORTED
            raise RestartError from error
        except KafkaException as error:  # For example, the coordinator has fenced the producer after a timeout.
            raise RestartError from error
        finally:
            report(f"end {outcome}")

    def _write(self, producer: Producer, plan: Plan, reader: Consumer) -> None:
        producer.begin_transaction()
        for partition, value in plan.records:
            producer.produce(self.where.topic, value, partition=partition)
        if plan.has_offset:
            offsets = [TopicPartition(self.where.topic, 0, plan.number)]
            group = reader.consumer_group_metadata()
            until_done(lambda timeout: producer.send_offsets_to_transaction(offsets, group, timeout))


def until_done(call: Callable[[float], object]) -> None:
    """Repeats a call of librdkafka's transactional producer as long as that is allowed."""
    deadline = time.monotonic() + ANSWER_S
    while True:
        try:
            call(5)
        except KafkaException as error:
            reason: KafkaError = error.args[0]
            if reason.txn_requires_abort():
                raise AbortError from error
            if not reason.retriable() or time.monotonic() > deadline:
                raise RestartError from error
        else:
            return


if __name__ == "__main__":
    bootstrap, topic, partitions, name, first, per_second = sys.argv[1:]
    Writer(name, Where(bootstrap, topic, int(partitions))).run(int(first), 1 / int(per_second))
