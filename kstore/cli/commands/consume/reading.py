"""Reads records until a condition to stop is met."""

import argparse
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import chosen_partitions, offsets_at, start_offsets
from kstore.cli.clients.reader import BATCH, READER_CONFIG, Reader
from kstore.cli.commands.consume.consumed import record_of
from kstore.cli.commands.consume.hidden import find_hidden, find_hidden_if_possible, warn_of_hidden
from kstore.cli.commands.produce.records import SECONDS
from kstore.cli.terminal.output import timestamp_text, warn
from kstore.cli.terminal.places import BEGINNING, Key, RequestedOffset
from kstore.cli.values.decoder import TEXT, Decoder
from kstore.cli.values.filters import RecordFilter
from kstore.cli.values.options import Decoding, should_decode
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, LONG_MAX

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition


def selector(options: argparse.Namespace, decoding: Decoding) -> "Callable[[Message], bool] | None":
    """None selects all. --grep alone searches the bytes, and the text for a terminal. Raises UsageError."""
    wanted = RecordFilter(options.grep and options.grep.search, options.key, options.field)
    if not wanted.has_conditions:
        return None
    as_text = Decoder("", None, TEXT, TEXT).decode

    def is_match_of_bytes(message: "Message") -> bool:
        return wanted.is_match(record_of(message), as_text)

    def is_match_when_decoded(message: "Message") -> bool:
        return wanted.is_match(record_of(message), decoding.of_partition(message.topic(), message.partition()))

    if should_decode(options) or options.key is not None or options.field:
        return is_match_when_decoded
    if sys.stdout.isatty() and not options.json:
        return lambda each: is_match_of_bytes(each) or is_match_when_decoded(each)
    return is_match_of_bytes


class Reading:
    """Reads and prints records until a condition to stop is met."""

    def __init__(
        self,
        connection: Connection,
        consumer: "Consumer",
        options: argparse.Namespace,
        print_record: "Callable[[Message], None]",
        is_wanted: "Callable[[Message], bool] | None",
    ) -> None:
        self._connection = connection
        self._consumer = consumer
        self._reader = Reader(connection, consumer)
        self._options = options
        self._print = print_record
        self._is_wanted = is_wanted
        self._left: int | None = options.count
        self._chosen = [
            key for topic in options.topics for key in chosen_partitions(connection, consumer, topic, options.partition)
        ]
        # The assigned partitions, the ones without more records, and the ones that have reached --until.
        self._partitions: set[Key] = set()
        self._at_end: set[Key] = set()
        self._finished: set[Key] = set()
        # The offset and the leader epoch that a member of a group will commit.
        self._stored: dict[Key, tuple[int, int | None]] = {}
        until: RequestedOffset | None = options.until
        has_end = options.exit_at_end or until is not None
        # A reader without a group needs all leaders anyway, and needs the result to notice the end.
        find = find_hidden_if_possible if options.group else find_hidden
        self._hidden = find(connection, consumer, self._chosen) if has_end and not options.uncommitted else {}
        self._until_ms = until.number if until is not None and until.kind == "time" else None
        self._until_offsets = {} if until is None or until.kind == "time" else self._limits(until)

    def _limits(self, until: RequestedOffset) -> dict[Key, int]:
        if until.counts_from_end:
            with closing(self._connection.consumer(READER_CONFIG)) as other:
                return Reader(self._connection, other).offsets_of_last(-until.number, self._chosen)
        timestamp = EARLIEST_TIMESTAMP if until.kind == BEGINNING else LATEST_TIMESTAMP
        limits = offsets_at(self._connection, self._consumer, self._chosen, timestamp)
        if until.kind != "offset":
            return limits
        if until.number > (end_offset := max(limits.values())):
            warn(f"offset {until.number} is beyond the end ({end_offset}), so reading ends there{as_time(until)}")
        return {key: min(until.number, end) for key, end in limits.items()}

    def assign(self, place: RequestedOffset) -> None:
        self._partitions.update(self._chosen)
        if place.counts_from_end:
            self._reader.assign(self._reader.offsets_of_last(-place.number, self._partitions))
            return
        offsets = start_offsets(self._connection, place, self._partitions)
        if place.kind == "offset" and place.number > (end_offset := max(offsets.values())):
            warn(f"offset {place.number} is beyond the end ({end_offset}), so reading begins there{as_time(place)}")
        # librdkafka reports no end for a position behind the start of an open transaction.
        for key, hidden in self._hidden.items():
            if offsets[key] > hidden.start:
                self._at_end.add(key)
                self._on_position(key, offsets[key])
        self._reader.assign(offsets)

    def join(self) -> None:
        self._consumer.subscribe(self._options.topics, on_assign=self._assigned, on_revoke=self._revoked)

    def _assigned(self, consumer: "Consumer", partitions: "list[TopicPartition]") -> None:
        self._partitions.update((found.topic, found.partition) for found in partitions)

    def _revoked(self, consumer: "Consumer", partitions: "list[TopicPartition]") -> None:
        gone = {(found.topic, found.partition) for found in partitions}
        self._partitions -= gone
        self._at_end -= gone
        self._stored = {key: each for key, each in self._stored.items() if key not in gone}

    def run(self) -> None:
        while not self._is_done():
            messages = self._reader.poll(BATCH if self._left is None else min(BATCH, self._left))
            for message in messages:
                self._on_message(message)
            if messages:
                sys.stdout.flush()
        if self._left != 0 and (hidden := self._still_hidden()):
            warn_of_hidden(self._options, hidden)

    def _still_hidden(self) -> dict[Key, range]:
        """Without the offsets that were not asked for."""
        until: RequestedOffset | None = self._options.until
        limit = until.number if until is not None and until.kind in ("offset", BEGINNING) else LONG_MAX
        wanted = {key: range(each.start, min(each.stop, limit)) for key, each in self._hidden.items()}
        return {key: each for key, each in wanted.items() if each and key in self._partitions}

    def _is_done(self) -> bool:
        is_over = self._options.exit_at_end or (self._until_ms is not None and 1000 * time.time() >= self._until_ms)
        done = self._finished | self._at_end if is_over else self._finished
        return self._left == 0 or bool(self._partitions and done >= self._partitions)

    def _on_message(self, message: "Message") -> None:
        key = (message.topic(), message.partition())
        if key in self._finished:
            return
        if message.error() is None:
            self._on_record(key, message)
        elif self._reader.is_end(message):
            self._at_end.add(key)
            if self._options.group and key in self._partitions:
                self._store_end(key, message.offset())
            self._on_position(key, message.offset())

    def _on_record(self, key: Key, message: "Message") -> None:
        offset = message.offset()
        is_late = self._until_ms is not None and message.timestamp()[1] >= self._until_ms
        if is_late:
            self._hidden.pop(key, None)
        if is_late or offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)
            return
        self._at_end.discard(key)
        if self._is_wanted is None or self._is_wanted(message):
            self._print(message)
            if self._left is not None:
                self._left -= 1
        if self._options.group:
            self._consumer.store_offsets(message)
            self._stored[key] = offset + 1, message.leader_epoch()
        self._on_position(key, offset + 1)

    def _store_end(self, key: Key, end_offset: int) -> None:
        """The end lies behind the markers of transactions, which would otherwise stay as the group's lag.

        The leader epoch of the last record stays, because a later consumer finds a truncation with it (KIP-320).
        """
        partition = self._connection.kafka.TopicPartition
        with suppress(self._connection.kafka.KafkaException):  # during a failover the lag stays
            if key not in self._stored:
                (found,) = self._consumer.committed([partition(*key)], self._connection.timeout)
                self._stored[key] = max(0, found.offset), found.leader_epoch
            offset, epoch = self._stored[key]
            if end_offset > offset:
                end = partition(*key, end_offset, leader_epoch=-1 if epoch is None else epoch)
                self._consumer.store_offsets(offsets=[end])
                self._stored[key] = end_offset, epoch

    def _on_position(self, key: Key, next_offset: int) -> None:
        if hidden := self._hidden.get(key):
            self._hidden[key] = range(max(hidden.start, next_offset), hidden.stop)
        if next_offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)

    def _finish(self, key: Key) -> None:
        self._finished.add(key)
        self._consumer.pause([self._connection.kafka.TopicPartition(*key)])


def as_time(place: RequestedOffset) -> str:
    """A hint for an offset that looks like seconds or milliseconds since 1970."""
    timestamp_ms = place.number * 1000 if place.number in SECONDS else place.number
    return f"; for a time, write {timestamp_text(timestamp_ms)}" if timestamp_ms // 1000 in SECONDS else ""
