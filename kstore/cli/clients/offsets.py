"""The partitions of topics and their offsets, as librdkafka finds them."""

from collections.abc import Collection
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.terminal.places import BEGINNING, Bounds, Key, RequestedOffset, choose_partitions, resolve
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP

if TYPE_CHECKING:
    from confluent_kafka import Consumer

    from kstore.cli.clients.librdkafka import Client


LEADER_NOT_AVAILABLE = 5
OFFSET_NOT_AVAILABLE = 78
# With this isolation level the end of a partition lies behind its open transactions.
UNCOMMITTED_CONFIG = {"group.id": "kstore-cli", "isolation.level": "read_uncommitted"}


def start_offsets(connection: Connection, requested: RequestedOffset, partitions: Collection[Key]) -> dict[Key, int]:
    """The requested offset in each partition, through a failover."""
    with closing(connection.consumer(UNCOMMITTED_CONFIG)) as consumer:
        if requested.kind == BEGINNING:
            return offsets_at(connection, consumer, partitions, EARLIEST_TIMESTAMP)
        first = lowest_offsets(connection, consumer, partitions)
        end = offsets_at(connection, consumer, partitions, LATEST_TIMESTAMP)
        known = {key: Bounds(first[key], end[key]) for key in partitions}
        return resolve(known, requested, partial(offsets_at, connection, consumer, partitions))


def offsets_at(
    connection: Connection, consumer: Consumer, partitions: Collection[Key], timestamp: int
) -> dict[Key, int]:
    """The offsets of a time, of EARLIEST_TIMESTAMP or of LATEST_TIMESTAMP, as the consumer sees them."""
    return connection.through_failover(consumer, partial(_ask_once, connection, consumer, partitions, timestamp))


def lowest_offsets(connection: Connection, consumer: Consumer, partitions: Collection[Key]) -> dict[Key, int]:
    """The first offsets, with 0 for a partition whose leader waits for its remote storage. Its tail can be read."""

    def ask(keys: Collection[Key]) -> dict[Key, int]:
        try:
            return _ask_once(connection, consumer, keys, EARLIEST_TIMESTAMP)
        except connection.kafka.KafkaException as error:
            if error.args[0].code() != OFFSET_NOT_AVAILABLE:
                raise
        return {key: 0 if len(keys) == 1 else ask([key])[key] for key in keys}

    return connection.through_failover(consumer, partial(ask, partitions))


def _ask_once(connection: Connection, consumer: Consumer, keys: Collection[Key], timestamp: int) -> dict[Key, int]:
    """Raises KafkaException."""
    asked = [connection.kafka.TopicPartition(topic, partition, timestamp) for topic, partition in keys]
    found = consumer.offsets_for_times(asked, timeout=connection.timeout)
    for each in found:
        if each.error is not None:
            raise connection.kafka.KafkaException(each.error)
        if timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP) and each.offset < 0:
            # librdkafka has not asked for a partition without a leader.
            raise connection.kafka.KafkaException(connection.kafka.KafkaError(LEADER_NOT_AVAILABLE))
    return {(each.topic, each.partition): each.offset for each in found}


def chosen_partitions(connection: Connection, client: Client, topic: str, numbers: list[int]) -> list[Key]:
    """The partitions of `topic` with these numbers, or all. Raises CommandError for missing partitions."""
    return choose_partitions(topic, len(connection.metadata(client, topic).topics[topic].partitions), numbers)
