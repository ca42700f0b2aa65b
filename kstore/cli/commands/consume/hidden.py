"""Finds the offsets that open transactions hide from a consumer with read_committed, and names the transactions."""

import argparse
from collections.abc import Collection
from contextlib import closing, suppress
from copy import copy
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import UNCOMMITTED_CONFIG, offsets_at
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.transaction_wait import Hidden, OpenTransaction
from kstore.model import LATEST_TIMESTAMP

if TYPE_CHECKING:
    from confluent_kafka import Consumer


def find_hidden(connection: Connection, consumer: Consumer, keys: Collection[Key]) -> dict[Key, range]:
    """A range is empty without an open transaction. The ends are read first, so that a later record does not count."""
    with closing(connection.consumer(UNCOMMITTED_CONFIG)) as other:
        ends = offsets_at(connection, other, keys, LATEST_TIMESTAMP)
    stable = offsets_at(connection, consumer, keys, LATEST_TIMESTAMP)
    return {key: range(stable[key], ends[key]) for key in keys}


def find_hidden_if_possible(connection: Connection, consumer: Consumer, keys: Collection[Key]) -> dict[Key, range]:
    """Leaves out offline partitions, and waits for no failover. Empty if a leader does not respond."""
    without_failover = copy(connection)
    without_failover.failover_timeout = 0
    with suppress(CommandError):
        found = connection.metadata(consumer)
        online = {
            (name, number)
            for name, topic in found.topics.items()
            for number, partition in topic.partitions.items()
            if partition.leader in found.brokers
        }
        if asked := online.intersection(keys):
            return find_hidden(without_failover, consumer, asked)
    return {}


def cached_hidden(connection: Connection, consumer: Consumer, key: Key, stable_offset: int) -> range:
    """For a consumer that has just read up to the last stable offset. Its fetch has brought the high watermark too."""
    _, end_offset = consumer.get_watermark_offsets(connection.kafka.TopicPartition(*key), cached=True)
    return range(stable_offset, end_offset)


def describe_hidden(options: argparse.Namespace, hidden: Hidden) -> dict[Key, OpenTransaction]:
    """Empty with a login that only librdkafka has."""
    from kstore.cli.admin.open_transactions import describe_transactions
    from kstore.cli.clients.pool import Pool

    with suppress(CommandError), Pool.from_options(options) as pool:
        return describe_transactions(pool, hidden)
    return {}
