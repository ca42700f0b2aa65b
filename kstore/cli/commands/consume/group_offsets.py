"""The offsets that `kstore consume --group` commits.

librdkafka commits each offset that is stored, in the background and when the consumer leaves its group. So an offset is
stored only after the records before it are synced to their file, or the reader of the output has taken them.
"""

import shlex
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.places import Key

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition


class Place(NamedTuple):
    """The leader epoch is that of the last record, with which a later consumer finds a truncation (KIP-320)."""

    offset: int
    leader_epoch: int | None


def lost_place_text(group: str, key: Key, offset: int, first_offset: int) -> str:
    """The message for a committed offset that lies outside of its partition."""
    topic, number = key
    reset = f"kstore groups reset-offsets {shlex.quote(group)} --topic {topic}:{number} --to"
    problem = f"{group} cannot continue at offset {offset} of {topic}-{number}, because"
    if offset < first_offset:
        return f"{problem} the records there were deleted; to accept that, run `{reset} beginning --execute`"
    return (
        f"{problem} the partition has lost records that the group had read, as after a restore; to read the"
        f" records since then, run `{reset} TIME --execute` with the time of the loss"
    )


class GroupOffsets:
    def __init__(self, connection: Connection, consumer: Consumer, group: str) -> None:
        self._connection = connection
        self._consumer = consumer
        self._group = group
        # Since the last flush: the last record of each partition, and the ends that were reached.
        self._last_records: dict[Key, Message] = {}
        self._end_offsets: dict[Key, int] = {}
        self._stored: dict[Key, Place] = {}

    def on_assigned(self, partitions: list[TopicPartition]) -> dict[Key, int]:
        """Starts the partitions without a committed offset at their beginning, and returns the offsets of the others.

        `auto.offset.reset=earliest` would do that too, but it also skips the records that were deleted before the group
        has read them. A user who sets that key has chosen both.
        """
        if not partitions:
            return {}
        connection, consumer = self._connection, self._consumer
        found = connection.through_failover(consumer, lambda: consumer.committed(partitions, connection.timeout))
        committed = {(each.topic, each.partition): each.offset for each in found if each.offset >= 0}
        if connection.own_option("auto.offset.reset") is not None:
            return committed
        new = {(each.topic, each.partition) for each in found if each.error is None and each.offset < 0}
        for each in partitions:
            if (each.topic, each.partition) in new:
                each.offset = connection.kafka.OFFSET_BEGINNING
        is_incremental = "cooperative" in (connection.own_option("partition.assignment.strategy") or "")
        is_incremental |= (connection.own_option("group.protocol") or "").lower() == "consumer"
        with connection.errors(self._group):
            (consumer.incremental_assign if is_incremental else consumer.assign)(partitions)
        return committed

    def lost_place_text(self, key: Key, offset: int) -> str:
        connection = self._connection
        asked = connection.kafka.TopicPartition(*key)
        start, _ = connection.through_failover(
            self._consumer, lambda: self._consumer.get_watermark_offsets(asked, connection.timeout)
        )
        return lost_place_text(self._group, key, offset, start)

    def on_record(self, key: Key, message: Message) -> None:
        self._last_records[key] = message

    def on_end(self, key: Key, end_offset: int) -> None:
        """The end lies behind the markers of transactions, which would otherwise stay as the group's lag."""
        self._end_offsets[key] = end_offset

    def on_revoked(self, keys: Collection[Key]) -> None:
        self._stored = {key: each for key, each in self._stored.items() if key not in keys}

    def on_flushed(self, assigned: Collection[Key]) -> None:
        """Stores the offsets. The next owner of a partition that was revoked meanwhile prints its records again."""
        records, self._last_records = self._last_records, {}
        ends, self._end_offsets = self._end_offsets, {}
        for key, message in records.items():
            if key in assigned:
                self._store(key, Place(message.offset() + 1, message.leader_epoch()))
        for key, end_offset in ends.items():
            if key in assigned and (last := self._last_place(key)) is not None and end_offset > last.offset:
                self._store(key, Place(end_offset, last.leader_epoch))

    def _last_place(self, key: Key) -> Place | None:
        """None during a failover, and the lag then stays."""
        if key not in self._stored:
            with suppress(self._connection.kafka.KafkaException):
                asked = [self._connection.kafka.TopicPartition(*key)]
                (found,) = self._consumer.committed(asked, self._connection.timeout)
                self._stored[key] = Place(max(0, found.offset), found.leader_epoch)
        return self._stored.get(key)

    def _store(self, key: Key, place: Place) -> None:
        kafka, epoch = self._connection.kafka, -1 if place.leader_epoch is None else place.leader_epoch
        with self._connection.errors(f"{self._group}: the offset of {key[0]}-{key[1]} cannot be stored"):
            try:
                self._consumer.store_offsets(offsets=[kafka.TopicPartition(*key, place.offset, leader_epoch=epoch)])
            except kafka.KafkaException as error:
                if error.args[0].code() != kafka.KafkaError._STATE:  # The partition is being revoked.
                    raise
        self._stored[key] = place

    @contextmanager
    def membership(self) -> Iterator[None]:
        """Commits and closes the consumer afterwards. Closing alone would commit too, but would hide a failure."""
        try:
            yield
        except BaseException:
            if failure := self._leave(self._connection.timeout):
                warn(failure)
            raise
        if failure := self._leave(self._connection.failover_timeout):
            raise CommandError(failure)

    def _leave(self, timeout_s: float) -> str | None:
        """Returns the message if the commit has failed."""
        failure: str | None = f"{self._group}: its coordinator did not respond within {timeout_s:g} s"

        def commit_and_close() -> None:
            nonlocal failure
            with closing(self._consumer):
                try:
                    self._connection.at_coordinator(self._group, self._commit)
                    failure = None
                except CommandError as error:
                    failure = str(error)

        self._connection.run_at_most(timeout_s, commit_and_close)
        return failure and f"{failure}; the last offsets are not committed, so the next run prints some records again"

    def _commit(self) -> None:
        if not self._connection.own_flag("enable.auto.commit", default=True) or not self._stored:
            return
        kafka = self._connection.kafka
        try:
            results = self._consumer.commit(asynchronous=False)
        except kafka.KafkaException as error:
            if error.args[0].code() == kafka.KafkaError._NO_OFFSET:  # All are committed already.
                return
            raise
        for result in results:
            if result.error is not None:
                raise kafka.KafkaException(result.error)
