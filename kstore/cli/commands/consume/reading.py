"""Reads records until a condition to stop is met."""

import argparse
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING

from kstore._native.batches.record import Record
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offline import OfflinePartitions, offline_text
from kstore.cli.clients.offsets import chosen_partitions, offsets_at, start_offsets
from kstore.cli.clients.reader import BATCH, READER_CONFIG, Reader
from kstore.cli.commands.consume.consumed import record_of
from kstore.cli.commands.consume.group_offsets import GroupOffsets
from kstore.cli.commands.consume.hidden import cached_hidden, describe_hidden, find_hidden, find_hidden_if_possible
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.held_signals import HeldSignals
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.pipes import Output
from kstore.cli.terminal.places import BEGINNING, Key, RequestedOffset
from kstore.cli.terminal.streams import discard_output
from kstore.cli.terminal.transaction_wait import TransactionWait
from kstore.cli.values.decoder import TEXT, Decoder
from kstore.cli.values.filters import RecordFilter
from kstore.cli.values.json_records import SECONDS
from kstore.cli.values.options import Decoding, should_decode
from kstore.common.times import timestamp_text
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, LONG_MAX

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition

# While records flow, a file is synced or the reader of a pipe is awaited only this often, because the output stands
# still meanwhile. That also happens within a batch: behind a slow reader, the group may drop this member first.
DELIVERY_INTERVAL_S = 1.0
LOST_PLACE = ("_AUTO_OFFSET_RESET", "_LOG_TRUNCATION")

type Selector = Callable[[Key, Record], bool]


def selector(options: argparse.Namespace, decoding: Decoding) -> Selector | None:
    """None selects all. --grep alone searches the bytes, and the text for a terminal. Raises UsageError."""
    wanted = RecordFilter(options.grep and options.grep.search, options.key, options.field)
    if not wanted.has_conditions:
        return None
    as_text = Decoder("", None, TEXT, TEXT).decode

    def is_match_of_bytes(_key: Key, record: Record) -> bool:
        return wanted.is_match(record, as_text)

    def is_match_when_decoded(key: Key, record: Record) -> bool:
        return wanted.is_match(record, decoding.of_partition(*key))

    if should_decode(options) or options.key is not None or options.field:
        return is_match_when_decoded
    if sys.stdout.isatty() and not options.json and options.output is None:
        return lambda key, record: is_match_of_bytes(key, record) or is_match_when_decoded(key, record)
    return is_match_of_bytes


class Reading:
    """Reads and prints records until a condition to stop is met."""

    def __init__(
        self,
        connection: Connection,
        consumer: Consumer,
        options: argparse.Namespace,
        print_record: Callable[[Message], None],
        is_wanted: Selector | None,
        offsets: GroupOffsets | None,
    ) -> None:
        self._connection = connection
        self._consumer = consumer
        self._reader = Reader(connection, consumer, has_group=offsets is not None)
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
        self._offsets = offsets
        self._output = Output()
        self._signals = HeldSignals()
        # When the printed records have to be delivered. None if no records await that, or if the output has failed.
        self._due_s: float | None = None
        self._offline = OfflinePartitions(connection, consumer, "the other partitions are read meanwhile")
        self._offline.note(connection.metadata(consumer), self._chosen)
        # The partitions that were offline at the start, so that their offsets are still unknown.
        self._postponed = set(self._offline.since_s)
        self._place = RequestedOffset(BEGINNING)
        until: RequestedOffset | None = options.until
        self._has_end = options.exit_at_end or until is not None
        self._until_ms = until.number if until is not None and until.kind == "time" else None
        self._is_until_ahead = self._until_ms is not None and 1000 * time.time() < self._until_ms
        self._awaits_transactions = self._has_end and not options.uncommitted
        # The unread offsets behind the transactions that were open at the start, and the partitions that were asked.
        self._hidden: dict[Key, range] = {}
        self._asked_for_hidden: set[Key] = set()
        self._wait = TransactionWait(partial(describe_hidden, options))
        self._until_offsets: dict[Key, int] = {}

    def _find_ends(self, keys: Collection[Key]) -> None:
        options = self._options
        if self._awaits_transactions:
            # A reader without a group needs these leaders anyway, and needs the result to notice the end.
            find = find_hidden_if_possible if options.group else find_hidden
            self._note_hidden(find(self._connection, self._consumer, keys))
        if options.until is not None and options.until.kind != "time":
            self._until_offsets |= self._limits(options.until, keys)

    def _note_hidden(self, found: Mapping[Key, range]) -> None:
        self._asked_for_hidden.update(found)
        self._hidden |= {key: offsets for key, offsets in found.items() if offsets}

    def _offsets_of_last(self, count: int, keys: Collection[Key]) -> dict[Key, int]:
        """Only the ends of the open transactions show which records are the last ones."""

        def find_left() -> dict[Key, range]:
            hidden = {key: self._hidden[key] for key in keys if key in self._hidden}
            stable = offsets_at(self._connection, other, hidden, LATEST_TIMESTAMP) if hidden else {}
            return {key: range(stable[key], offsets.stop) for key, offsets in hidden.items()}

        with closing(self._connection.consumer(READER_CONFIG)) as other:
            self._wait.until_ended(find_left)
            return Reader(self._connection, other).offsets_of_last(count, keys)

    def _limits(self, until: RequestedOffset, keys: Collection[Key]) -> dict[Key, int]:
        if until.counts_from_end:
            return self._offsets_of_last(-until.number, keys)
        timestamp = EARLIEST_TIMESTAMP if until.kind == BEGINNING else LATEST_TIMESTAMP
        limits = offsets_at(self._connection, self._consumer, keys, timestamp)
        if until.kind != BEGINNING:
            limits |= {key: max(limits[key], self._hidden[key].stop) for key in self._hidden.keys() & keys}
        if until.kind != "offset":
            return limits
        if len(keys) == len(self._chosen) and until.number > (end_offset := max(limits.values())):
            warn(f"offset {until.number} is beyond the end ({end_offset}), so reading ends there{as_time(until)}")
        return {key: min(until.number, end) for key, end in limits.items()}

    def assign(self, place: RequestedOffset) -> None:
        self._partitions.update(self._chosen)
        self._place = place
        self._start(self._partitions - self._postponed)

    def _start(self, keys: Collection[Key]) -> None:
        if not keys:
            return
        place = self._place
        self._find_ends(keys)
        if self._options.group:
            return  # The group assigns the partitions.
        if place.counts_from_end:
            self._reader.add(self._offsets_of_last(-place.number, keys))
            return
        offsets = start_offsets(self._connection, place, keys)
        if (
            place.kind == "offset"
            and len(keys) == len(self._chosen)
            and place.number > (end_offset := max(offsets.values()))
        ):
            warn(f"offset {place.number} is beyond the end ({end_offset}), so reading begins there{as_time(place)}")
        self._on_started(offsets)
        self._reader.add(offsets)

    def _on_started(self, offsets: Mapping[Key, int]) -> None:
        """librdkafka reports no end for a position behind the start of an open transaction."""
        for key, offset in offsets.items():
            if key in self._hidden and offset > self._hidden[key].start:
                self._at_end.add(key)
                self._on_position(key, offset)

    def join(self) -> None:
        self._start(set(self._chosen) - self._postponed)
        self._consumer.subscribe(self._options.topics, on_assign=self._assigned, on_revoke=self._revoked)

    def _assigned(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self._partitions.update((found.topic, found.partition) for found in partitions)
        if self._offsets is not None:
            self._on_started(self._offsets.on_assigned(partitions))

    def _revoked(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self._deliver()  # Otherwise the next owner would print these records again.
        gone = {(found.topic, found.partition) for found in partitions}
        self._partitions -= gone
        self._at_end -= gone
        if self._offsets is not None:
            self._offsets.on_revoked(gone)

    def run(self) -> None:
        with self._signals as signals:
            try:
                for messages in signals.read(self._batches()):
                    self._print_batch(messages)
                self._deliver()
                signals.raise_held()
            except CommandError, KeyboardInterrupt:
                with suppress(BrokenPipeError):
                    self._deliver()
                raise
            finally:
                self._due_s = None  # If a write fails, Python may drop what it had buffered.

    def _batches(self) -> Iterator[list[Message]]:
        while True:
            self._note_time()
            if self._is_done():
                return
            yield (messages := self._reader.poll(BATCH if self._left is None else min(BATCH, self._left)))
            if not messages or self._postponed:
                self._follow_leaders()
            if self._hidden and self._left != 0:
                self._check_transactions()

    def _note_time(self) -> None:
        """When the time of --until arrives, the transactions that are open then hide records too."""
        if self._is_until_ahead and self._until_ms is not None and 1000 * time.time() >= self._until_ms:
            self._is_until_ahead = False
            if self._awaits_transactions:
                keys = self._partitions - self._finished
                self._note_hidden(find_hidden_if_possible(self._connection, self._consumer, keys))

    def _print_batch(self, messages: list[Message]) -> None:
        try:
            self._output.notice_reader()
            for message in messages:
                if self._due_s is None:
                    self._due_s = time.monotonic() + DELIVERY_INTERVAL_S
                self._on_message(message)
                if time.monotonic() > self._due_s:
                    self._deliver()
            if messages and self._output.may_deliver_later:
                sys.stdout.flush()
            else:
                self._deliver()
        except KeyboardInterrupt:  # This is a second signal, so the reader of the output has probably stalled.
            self._due_s = None
            discard_output(sys.stdout)
            raise

    def _deliver(self) -> None:
        """Stores the offsets of the printed records, after the reader has taken them."""
        if self._due_s is None:
            return
        self._due_s = None
        if self._offsets is None:
            sys.stdout.flush()
        elif self._output.deliver(lambda: self._signals.is_asked):
            self._offsets.on_flushed(self._partitions)

    def _follow_leaders(self) -> None:
        """Starts the partitions that have got a leader. Raises CommandError if only offline ones are awaited."""
        left, offline = self._partitions - self._done(), self._offline
        if not left:
            return  # A member of a group has no partitions yet.
        offline.check(left | self._postponed)
        if returned := self._postponed - offline.since_s.keys():
            self._postponed -= returned
            self._start(returned)
        has_nothing_to_read = len(self._postponed) == len(self._chosen)
        if (self._has_end or has_nothing_to_read) and left <= offline.since_s.keys():
            waited_s = time.monotonic() - max(offline.since_s[key] for key in left)
            if waited_s >= self._connection.failover_timeout:
                raise CommandError(f"records are missing, because {offline_text(left)}; see `kstore cluster status`")

    def _check_transactions(self) -> None:
        """Raises CommandError if a transaction outlasts its timeout, and all records that it does not hide are read."""
        left = self._partitions - self._done() - self._offline.since_s.keys()
        if left <= self._at_end and (waiting := left & self._hidden.keys()):
            hidden, limits = self._hidden, self._until_offsets
            self._wait.check(
                {key: range(hidden[key].start, min(hidden[key].stop, limits.get(key, LONG_MAX))) for key in waiting}
            )

    def _done(self) -> set[Key]:
        is_over = self._options.exit_at_end or (self._until_ms is not None and not self._is_until_ahead)
        return self._finished | (self._at_end - self._hidden.keys()) if is_over else self._finished

    def _is_done(self) -> bool:
        return self._left == 0 or bool(self._partitions and self._done() >= self._partitions)

    def _on_message(self, message: Message) -> None:
        key = (message.topic(), message.partition())
        if key in self._finished:
            return
        if key in self._postponed and message.error() is None:  # A member of a group has noticed the leader first.
            self._postponed.remove(key)
            self._start([key])
        if message.error() is None:
            self._on_record(key, message)
        elif self._offsets is not None and message.error().name() in LOST_PLACE:
            raise CommandError(self._offsets.lost_place_text(key, message.offset()))
        elif self._reader.is_end(message):
            self._at_end.add(key)
            if self._awaits_transactions and key not in self._asked_for_hidden:
                self._note_hidden({key: cached_hidden(self._connection, self._consumer, key, message.offset())})
            if self._offsets is not None:
                self._offsets.on_end(key, message.offset())
            self._on_position(key, message.offset())

    def _on_record(self, key: Key, message: Message) -> None:
        offset = message.offset()
        is_late = self._until_ms is not None and message.timestamp()[1] >= self._until_ms
        if is_late or offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)
            return
        self._at_end.discard(key)
        if self._is_wanted is None or self._is_wanted(key, record_of(message)):
            self._print(message)
            if self._left is not None:
                self._left -= 1
        if self._offsets is not None:
            self._offsets.on_record(key, message)
        self._on_position(key, offset + 1)

    def _on_position(self, key: Key, next_offset: int) -> None:
        if (hidden := self._hidden.get(key)) and next_offset > hidden.start:
            self._hidden[key] = range(next_offset, hidden.stop)
            if next_offset >= hidden.stop:
                del self._hidden[key]
        if next_offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)

    def _finish(self, key: Key) -> None:
        self._finished.add(key)
        self._hidden.pop(key, None)
        self._consumer.pause([self._connection.kafka.TopicPartition(*key)])


def as_time(place: RequestedOffset) -> str:
    """A hint for an offset that looks like seconds or milliseconds since 1970."""
    timestamp_ms = place.number * 1000 if place.number in SECONDS else place.number
    return f"; for a time, write {timestamp_text(timestamp_ms)}" if timestamp_ms // 1000 in SECONDS else ""
