"""A consumer of librdkafka that outlasts a failover, and that finds the last records of partitions."""

from array import array
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from kstore.cli.clients.last_records import offsets_of_last
from kstore.cli.clients.librdkafka import ClientConfig, Connection
from kstore.cli.clients.offsets import lowest_offsets, offsets_at
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.model import LATEST_TIMESTAMP

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message

POLL_SECONDS = 0.2
BATCH = 500
READER_CONFIG: ClientConfig = {
    "group.id": "kstore-cli",
    "enable.auto.commit": False,
    "check.crcs": True,  # Otherwise librdkafka may pass over a damaged batch and later ones in silence.
    # Only offsets of printed records are committed.
    "enable.auto.offset.store": False,
    "auto.offset.reset": "earliest",
    "enable.partition.eof": True,
    "allow.auto.create.topics": False,
    # Allow the largest response size, because this key also limits the decompressed size of a zstd batch.
    "receive.message.max.bytes": 2**31 - 1,
    # By default librdkafka pauses for a second whenever its queue is full.
    "fetch.queue.backoff.ms": 5,
    # The end of a partition is known only from a fetch without records, which waits for this time.
    "fetch.wait.max.ms": 50,
}


class Reader:
    def __init__(self, connection: Connection, consumer: Consumer, *, has_group: bool = False) -> None:
        self._connection = connection
        self._consumer = consumer
        self._has_group = has_group

    def assign(self, offsets: Mapping[Key, int]) -> None:
        partition = self._connection.kafka.TopicPartition
        self._consumer.assign([partition(topic, index, offset) for (topic, index), offset in offsets.items()])

    def add(self, offsets: Mapping[Key, int]) -> None:
        """Keeps the partitions that are assigned already."""
        partition = self._connection.kafka.TopicPartition
        self._consumer.incremental_assign([partition(*key, offset) for key, offset in offsets.items()])

    def offsets_of_last(self, count: int, partitions: Collection[Key]) -> dict[Key, int]:
        """Changes the assignment of the consumer."""
        first = lowest_offsets(self._connection, self._consumer, partitions)
        ends = offsets_at(self._connection, self._consumer, partitions, LATEST_TIMESTAMP)
        return offsets_of_last(count, {key: range(first[key], ends[key]) for key in partitions}, self._record_offsets)

    def _record_offsets(self, ranges: dict[Key, range]) -> dict[Key, array[int]]:
        """The offsets within `ranges` that have a record."""
        found = {key: array("q") for key in ranges}
        unfinished = set(ranges)
        self.assign({key: offsets.start for key, offsets in ranges.items()})
        while unfinished:
            for message in self.poll(BATCH):
                key = (message.topic(), message.partition())
                if message.error() is not None:
                    if self.is_end(message):
                        unfinished.discard(key)
                elif key in unfinished:
                    if message.offset() in ranges[key]:
                        found[key].append(message.offset())
                    if message.offset() >= ranges[key].stop - 1:
                        unfinished.discard(key)
        return found

    def poll(self, most: int) -> list[Message]:
        with self._connection.errors():
            # Wait in poll() for one record, then take the records that have arrived. consume() alone would wait for
            # all requested records.
            first = self._consumer.poll(POLL_SECONDS)
            messages = [] if first is None else [first, *self._consumer.consume(most - 1, 0)]
        if not messages and self._connection.is_refused:
            self._connection.wait_for_broker(self._consumer)
        return messages

    def is_end(self, message: Message) -> bool:
        """True if the error of a message is the end of its partition, false if the reading continues. Raises
        CommandError."""
        error = message.error()
        if error.code() == self._connection.kafka.KafkaError._PARTITION_EOF:
            return True
        if self._connection.is_failover_error(error):
            return False
        if error.name() == "GROUP_AUTHORIZATION_FAILED" and not self._has_group:
            return False  # librdkafka looks for the coordinator of its group.id even if it never uses it.
        reason = self._connection.topic_error(error)
        raise CommandError(f"{message.topic()}: {reason}" if message.topic() else reason)
