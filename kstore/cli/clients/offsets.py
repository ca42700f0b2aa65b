"""The partitions of topics and their offsets, as librdkafka finds them."""

from collections.abc import Collection, Iterable
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.terminal.places import BEGINNING, Bounds, Key, RequestedOffset, choose_partitions, require, resolve
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP

if TYPE_CHECKING:
    from confluent_kafka import Consumer
    from confluent_kafka.admin import AdminClient, ListOffsetsResultInfo, OffsetSpec

    from kstore.cli.clients.librdkafka import Client


LEADER_NOT_AVAILABLE = 5
# With this isolation level the end of a partition lies behind its open transactions.
UNCOMMITTED_CONFIG = {"group.id": "kstore-cli", "isolation.level": "read_uncommitted"}


def list_offsets(
    connection: Connection, admin: "AdminClient", asked: "dict[Key, OffsetSpec]"
) -> "dict[Key, ListOffsetsResultInfo]":
    """Sends ListOffsets. Returns (topic, partition) -> result for the given OffsetSpec. Raises CommandError."""
    from concurrent.futures import wait  # it imports logging, which `--help` does not need

    kafka = connection.kafka
    if not asked:
        return {}
    request = {kafka.TopicPartition(topic, partition): spec for (topic, partition), spec in asked.items()}
    with connection.errors():
        futures = admin.list_offsets(request, request_timeout=connection.timeout)
        # If a leader is dead, librdkafka never ends the call, or returns OFFSET_INVALID without an error.
        done = wait(futures.values(), connection.timeout + 1).done
        results = {(key.topic, key.partition): future.result() for key, future in futures.items() if future in done}
    require(sorted(asked), {key for key, each in results.items() if each.offset != kafka.OFFSET_INVALID})
    return results


def bounds(connection: Connection, admin: "AdminClient", partitions: Iterable[Key]) -> dict[Key, Bounds]:
    """First and end offset and leader epoch of each partition."""
    spec = connection.kafka.admin.OffsetSpec
    partitions = list(partitions)
    first = list_offsets(connection, admin, dict.fromkeys(partitions, spec.earliest()))
    end = list_offsets(connection, admin, dict.fromkeys(partitions, spec.latest()))
    return {key: Bounds(first[key].offset, end[key].offset, end[key].leader_epoch) for key in partitions}


def offsets_of_time(
    connection: Connection, admin: "AdminClient", partitions: Iterable[Key], timestamp: int
) -> dict[Key, int]:
    asked = dict.fromkeys(partitions, connection.kafka.admin.OffsetSpec.for_timestamp(timestamp))
    return {key: each.offset for key, each in list_offsets(connection, admin, asked).items()}


def start_offsets(connection: Connection, requested: RequestedOffset, partitions: Collection[Key]) -> dict[Key, int]:
    """The requested offset in each partition, through a failover.

    A consumer asks, because librdkafka's admin client never ends a ListOffsets call whose leader is dead.
    """
    with closing(connection.consumer(UNCOMMITTED_CONFIG)) as consumer:
        first = offsets_at(connection, consumer, partitions, EARLIEST_TIMESTAMP)
        if requested.kind == BEGINNING:
            return first
        end = offsets_at(connection, consumer, partitions, LATEST_TIMESTAMP)
        known = {key: Bounds(first[key], end[key]) for key in partitions}
        return resolve(known, requested, partial(offsets_at, connection, consumer, partitions))


def offsets_at(
    connection: Connection, consumer: "Consumer", partitions: Collection[Key], timestamp: int
) -> dict[Key, int]:
    """The offsets of a time, of EARLIEST_TIMESTAMP or of LATEST_TIMESTAMP, as the consumer sees them."""

    def ask() -> dict[Key, int]:
        asked = [connection.kafka.TopicPartition(topic, partition, timestamp) for topic, partition in partitions]
        found = consumer.offsets_for_times(asked, timeout=connection.timeout)
        for each in found:
            if each.error is not None:
                raise connection.kafka.KafkaException(each.error)
            if timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP) and each.offset < 0:
                # librdkafka has not asked for a partition without a leader.
                raise connection.kafka.KafkaException(connection.kafka.KafkaError(LEADER_NOT_AVAILABLE))
        return {(each.topic, each.partition): each.offset for each in found}

    return connection.through_failover(consumer, ask)


def chosen_partitions(connection: Connection, client: "Client", topic: str, numbers: list[int]) -> list[Key]:
    """The partitions of `topic` with these numbers, or all. Raises CommandError for missing partitions."""
    return choose_partitions(topic, len(connection.metadata(client, topic).topics[topic].partitions), numbers)
