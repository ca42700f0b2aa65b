"""Finds the offsets that open transactions hide from a consumer with read_committed, and names the transactions."""

import argparse
from collections.abc import Collection, Mapping
from contextlib import closing, suppress
from copy import copy
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import UNCOMMITTED_CONFIG, offsets_at
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn_of_open_transaction
from kstore.cli.terminal.places import Bounds, Key
from kstore.model import LATEST_TIMESTAMP, JsonObject

if TYPE_CHECKING:
    from confluent_kafka import Consumer


def find_hidden(connection: Connection, consumer: Consumer, keys: Collection[Key]) -> dict[Key, range]:
    """The ends are read first, so that a record that arrives meanwhile does not count."""
    with closing(connection.consumer(UNCOMMITTED_CONFIG)) as other:
        ends = offsets_at(connection, other, keys, LATEST_TIMESTAMP)
    stable = offsets_at(connection, consumer, keys, LATEST_TIMESTAMP)
    return {key: range(stable[key], ends[key]) for key in keys if stable[key] < ends[key]}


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


def warn_of_hidden(options: argparse.Namespace, hidden: Mapping[Key, range]) -> None:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.transactions import read_open_transactions

    known: dict[Key, JsonObject] = {}
    # The names are missing with a login that only librdkafka has.
    with suppress(CommandError), Pool.from_options(options) as pool:
        bounds = {key: Bounds(each.start, each.stop) for key, each in hidden.items()}
        known = {
            (row["topic"], row["partition"]): row
            for row in read_open_transactions(Survey(pool, options.topics), bounds)
        }
    for key, offsets in sorted(hidden.items()):
        row = known.get(key, {})
        warn_of_open_transaction(f"{key[0]}-{key[1]}", offsets, row.get("transactional_id"), row.get("producer_id"))
