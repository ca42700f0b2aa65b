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
OFFSET_NOT_AVAILABLE = 78
# With this isolation level the end of a partition lies behind its open transactions.
UNCOMMITTED_CONFIG = {"group.id": "kstore-cli", "isolation.level": "read_uncommitted"}


def list_offsets(
    connection: Connection, admin: "AdminClient", asked: "dict[Key, OffsetSpec]"
) -> "dict[Key, ListOffsetsResultInfo]":
    """Sends ListOffsets. Returns (topic, partition) -> result for the given OffsetSpec. Raises CommandError.

    It leaves out the partitions whose leader does not know that offset yet.
    """
    from concurrent.futures import wait  # it imports logging, which `--help` does not need

    kafka = connection.kafka
    if not asked:
        return {}
    request = {kafka.TopicPartition(topic, partition): spec for (topic, partition), spec in asked.items()}
    with connection.errors():
        futures = admin.list_offsets(request, request_timeout=connection.timeout)
        # If a leader is dead, librdkafka never ends the call, or returns OFFSET_INVALID without an error.
        done = wait(futures.values(), connection.timeout + 1).done
        ended = {(key.topic, key.partition): future for key, future in futures.items() if future in done}
        unknown = {key for key, future in ended.items() if _is_not_available(future.exception())}
        results = {key: future.result() for key, future in ended.items() if key not in unknown}
    require(
        sorted(asked.keys() - unknown), {key for key, each in results.items() if each.offset != kafka.OFFSET_INVALID}
    )
    return results


def _is_not_available(error: BaseException | None) -> bool:
    return error is not None and error.args[0].code() == OFFSET_NOT_AVAILABLE


def bounds(connection: Connection, admin: "AdminClient", partitions: Iterable[Key]) -> dict[Key, Bounds]:
    """First and end offset and leader epoch of each partition whose leader knows its end."""
    spec = connection.kafka.admin.OffsetSpec
    partitions = list(partitions)
    first = list_offsets(connection, admin, dict.fromkeys(partitions, spec.earliest()))
    end = list_offsets(connection, admin, dict.fromkeys(partitions, spec.latest()))
    return {
        key: Bounds(first[key].offset if key in first else 0, each.offset, each.leader_epoch, key in first)
        for key, each in end.items()
    }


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
        if requested.kind == BEGINNING:
            return offsets_at(connection, consumer, partitions, EARLIEST_TIMESTAMP)
        first = lowest_offsets(connection, consumer, partitions)
        end = offsets_at(connection, consumer, partitions, LATEST_TIMESTAMP)
        known = {key: Bounds(first[key], end[key]) for key in partitions}
        return resolve(known, requested, partial(offsets_at, connection, consumer, partitions))


def offsets_at(
    connection: Connection, consumer: "Consumer", partitions: Collection[Key], timestamp: int
) -> dict[Key, int]:
    """The offsets of a time, of EARLIEST_TIMESTAMP or of LATEST_TIMESTAMP, as the consumer sees them."""
    return connection.through_failover(consumer, partial(_ask_once, connection, consumer, partitions, timestamp))


def lowest_offsets(connection: Connection, consumer: "Consumer", partitions: Collection[Key]) -> dict[Key, int]:
    """The first offsets, with 0 for a partition whose leader waits for its remote storage. Its tail can be read."""

    def ask(keys: Collection[Key]) -> dict[Key, int]:
        try:
            return _ask_once(connection, consumer, keys, EARLIEST_TIMESTAMP)
        except connection.kafka.KafkaException as error:
            if not _is_not_available(error):
                raise
        return {key: 0 if len(keys) == 1 else ask([key])[key] for key in keys}

    return connection.through_failover(consumer, partial(ask, partitions))


def _ask_once(connection: Connection, consumer: "Consumer", keys: Collection[Key], timestamp: int) -> dict[Key, int]:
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


def chosen_partitions(connection: Connection, client: "Client", topic: str, numbers: list[int]) -> list[Key]:
    """The partitions of `topic` with these numbers, or all. Raises CommandError for missing partitions."""
    return choose_partitions(topic, len(connection.metadata(client, topic).topics[topic].partitions), numbers)
