"""Offsets on the command line, and the corresponding offsets in a running broker's partitions.

beginning, end        the first offset, and the one after the last record
120                   an offset
-10                   the tenth record from the end
-1h                   the first record of the last hour; also s, m, d and w
2024-05-01T12:00Z     the first record of that time or later; UTC if there is no zone
"""

import argparse
import time
from collections.abc import Collection, Iterable
from contextlib import closing
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.connection import Connection
from kstore.cli.errors import CommandError
from kstore.cli.units import duration_ms_of
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP

if TYPE_CHECKING:
    from confluent_kafka import Consumer
    from confluent_kafka.admin import AdminClient, ListOffsetsResultInfo, OffsetSpec

    from kstore.cli.connection import Client

# A topic and the number of a partition.
Key = tuple[str, int]

BEGINNING = "beginning"
END = "end"
LEADER_NOT_AVAILABLE = 5
NAMES = {"beginning": BEGINNING, "earliest": BEGINNING, "end": END, "latest": END}


class RequestedOffset(NamedTuple):
    """An offset specification. `kind` is BEGINNING, END, "offset" or "time" (milliseconds)."""

    kind: str
    number: int = 0

    @property
    def counts_from_end(self) -> bool:
        return self.kind == "offset" and self.number < 0


def parse_offset(text: str) -> RequestedOffset:
    """Parses an offset argument, such as the value of `--from`."""
    if text in NAMES:
        return RequestedOffset(NAMES[text])
    try:
        return RequestedOffset("offset", int(text))
    except ValueError:
        pass
    if text.startswith("-") and (duration_ms := duration_ms_of(text[1:])) is not None:
        return RequestedOffset("time", max(0, round(1000 * time.time()) - duration_ms))
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"'{text}' is neither beginning, end, an offset, nor a time such as -1h or 2024-05-01T12:00:00Z"
        ) from None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=UTC)
    return RequestedOffset("time", max(0, round(moment.timestamp() * 1000)))


class Bounds(NamedTuple):
    """The offsets that a partition has. `leader_epoch` is the leader's epoch, or None if it is unknown."""

    first_offset: int
    end_offset: int
    leader_epoch: int | None = None

    def within(self, offset: int) -> int:
        return min(max(offset, self.first_offset), self.end_offset)

    def lag(self, committed: int | None) -> int:
        """The offsets that a group has not read. Deleted records do not count."""
        return self.end_offset - self.within(committed or 0)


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
    missing = [key for key in asked if key not in results or results[key].offset == kafka.OFFSET_INVALID]
    if missing:
        names = ", ".join(f"{topic}-{partition}" for topic, partition in sorted(missing))
        raise CommandError(f"no leader has sent the offsets of {names}")
    return results


def bounds(connection: Connection, admin: "AdminClient", partitions: Iterable[Key]) -> dict[Key, Bounds]:
    """First and end offset and leader epoch of each partition."""
    spec = connection.kafka.admin.OffsetSpec
    partitions = list(partitions)
    first = list_offsets(connection, admin, dict.fromkeys(partitions, spec.earliest()))
    end = list_offsets(connection, admin, dict.fromkeys(partitions, spec.latest()))
    return {key: Bounds(first[key].offset, end[key].offset, end[key].leader_epoch) for key in partitions}


def resolve(
    connection: Connection, admin: "AdminClient", requested: RequestedOffset, partitions: Iterable[Key]
) -> dict[Key, int]:
    """The requested offset in each partition, limited to the partition's offsets."""
    known = bounds(connection, admin, partitions)
    at_time = {}
    if requested.kind == "time":
        spec = connection.kafka.admin.OffsetSpec.for_timestamp(requested.number)
        found = list_offsets(connection, admin, dict.fromkeys(known, spec))
        at_time = {key: each.offset for key, each in found.items()}
    return {key: offset_in(bound, requested, at_time.get(key, -1)) for key, bound in known.items()}


def offset_in(bound: Bounds, requested: RequestedOffset, offset_at_time: int) -> int:
    if requested.kind == BEGINNING:
        return bound.first_offset
    if requested.kind == END:
        return bound.end_offset
    if requested.kind == "time":
        # Without a record of that time or later, this is the end offset.
        return bound.within(offset_at_time) if offset_at_time >= 0 else bound.end_offset
    return bound.within(requested.number + (bound.end_offset if requested.number < 0 else 0))


def start_offsets(connection: Connection, requested: RequestedOffset, partitions: Collection[Key]) -> dict[Key, int]:
    """As `resolve`, but through a failover.

    A consumer asks, because librdkafka's admin client never ends a ListOffsets call whose leader is dead.
    """
    # With this isolation level the end of a partition lies behind its open transactions.
    with closing(connection.consumer({"group.id": "kstore-cli", "isolation.level": "read_uncommitted"})) as consumer:
        first = offsets_at(connection, consumer, partitions, EARLIEST_TIMESTAMP)
        if requested.kind == BEGINNING:
            return first
        end = offsets_at(connection, consumer, partitions, LATEST_TIMESTAMP)
        at_time = offsets_at(connection, consumer, partitions, requested.number) if requested.kind == "time" else {}
    return {key: offset_in(Bounds(first[key], end[key]), requested, at_time.get(key, -1)) for key in partitions}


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


def partitions_of(connection: Connection, client: "Client", topic: str) -> list[Key]:
    """All partitions of a topic. Raises CommandError if the topic does not exist."""
    found = connection.metadata(client, topic).topics[topic]
    return [(topic, partition) for partition in sorted(found.partitions)]


def parse_topic(text: str) -> tuple[str, list[int]]:
    """Parses a topic argument: `orders`, or `orders:0,3` for some of its partitions. Raises CommandError."""
    topic, colon, numbers = text.partition(":")
    try:
        return topic, [int(number) for number in numbers.split(",")] if colon else []
    except ValueError:
        raise CommandError(f"{text}: give TOPIC or TOPIC:PARTITION,PARTITION") from None


def chosen_partitions(connection: Connection, client: "Client", topic: str, numbers: list[int]) -> list[Key]:
    """The partitions of `topic` with these numbers, or all. Raises CommandError for missing partitions."""
    known = partitions_of(connection, client, topic)
    for number in numbers:
        if (topic, number) not in known:
            raise CommandError(f"{topic} has no partition {number}; it has 0 to {len(known) - 1}")
    return [(topic, number) for number in numbers] if numbers else known
