"""`kstore consume`: prints the records of topics as text or as JSON."""

import argparse
import re
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import chain
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import chosen_partitions, offsets_at, start_offsets
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.reader import BATCH, READER_CONFIG, Reader
from kstore.cli.commands.completers import add_topic
from kstore.cli.commands.consume.printers import headers_of, printer
from kstore.cli.commands.produce.records import SECONDS
from kstore.cli.terminal.arguments import Commands, add_command, add_json, integer
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import timestamp_text, warn
from kstore.cli.terminal.places import BEGINNING, Key, RequestedOffset, parse_offset
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, LONG_MAX

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition

EXAMPLES = """
kstore consume greetings                           existing and new values
kstore consume orders -e --keys                    all existing records with keys, then end
kstore consume orders --from -10 -e -v             the last ten of each partition, in full
kstore consume orders --from 2024-05-01T12:00Z -n 100
kstore consume orders --from -2h --until -1h --grep refund
kstore consume orders -e --format '%p:%o:%k:%s\\n'
kstore consume orders --group billing              as a member of a group, which commits offsets
"""
FOLLOWING_WAIT_MS = 500


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "consume",
        run,
        summary="read records",
        description=(
            "Prints the value of each record on a line, and waits for more until it is interrupted, or until -e, -n"
            "\nor --until end it. Without --group it joins no group and commits nothing."
        ),
        examples=EXAMPLES,
    )
    add_topic(parser, nargs="+")
    start = parser.add_mutually_exclusive_group()
    start.add_argument(
        "--from",
        dest="start",
        type=parse_offset,
        metavar="WHERE",
        help="beginning (the default), end, an offset, -N for the last N, or a time such as -1h or 2024-05-01T12:00Z",
    )
    start.add_argument(
        "--from-beginning", action="store_true", help="the default; with --group, where the group has no commit"
    )
    parser.add_argument(
        "--until", type=parse_offset, metavar="WHERE", help="end before this place, given as for --from"
    )
    parser.add_argument(
        "--grep",
        type=parse_pattern,
        metavar="REGEX",
        help="only records with a match in the key, the value or a header; (?i) ignores case",
    )
    parser.add_argument("-e", "--exit-at-end", action="store_true", help="end after the last existing record")
    parser.add_argument("-n", "--count", type=integer(1), metavar="N", help="end after N records")
    parser.add_argument(
        "-p",
        "--partition",
        type=integer(0, 2**31 - 1),
        action="append",
        default=[],
        metavar="N",
        help="only this partition; repeatable",
    )
    parser.add_argument("-g", "--group", metavar="GROUP", help="consume as a member of this group, and commit")
    parser.add_argument("--keys", action="store_true", help="key and value, with a tab between them")
    parser.add_argument("-v", "--verbose", action="store_true", help="partition, offset, time, key, value, headers")
    parser.add_argument(
        "-f",
        "--format",
        metavar="TEXT",
        help=(
            "as with kcat: %%t topic, %%p partition, %%o offset, %%T timestamp, %%d date, %%k key, %%s value,"
            " %%h headers, %%K and %%S sizes, \\n line end"
        ),
    )
    add_json(parser)
    add_connection(parser, outlasts_failover=True)


def run(options: argparse.Namespace) -> int:
    if options.group and (options.partition or options.start):
        raise UsageError(
            "--group continues at the group's committed offsets, and the group assigns the partitions: leave out --from"
            " and --partition (`kstore groups reset-offsets` changes the offsets)"
        )
    if options.format is not None and (options.json or options.verbose or options.keys):
        raise UsageError("--format cannot be used with --json, --verbose or --keys")
    print_record = printer(options)
    connection = Connection(options)
    config = READER_CONFIG | ({"group.id": options.group, "enable.auto.commit": True} if options.group else {})
    if not options.exit_at_end and options.until is None:
        config["fetch.wait.max.ms"] = FOLLOWING_WAIT_MS
    consumer = connection.consumer(config)
    try:
        reading = Reading(connection, consumer, options, print_record)
        if options.group:
            reading.join()
        else:
            reading.assign(options.start or RequestedOffset(BEGINNING))
        reading.run()
    finally:
        try:
            sys.stdout.flush()
        finally:
            consumer.close()
    return 0


def parse_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is no regular expression: {error}") from None


def is_match(pattern: re.Pattern[str], message: "Message") -> bool:
    headers = (b"%s=%s" % (name.encode(), value or b"") for name, value in headers_of(message))
    fields = chain((message.value(), message.key()), headers)
    return any(each is not None and pattern.search(each.decode("utf-8", "replace")) for each in fields)


class Reading:
    """Reads and prints records until a condition to stop is met."""

    def __init__(
        self,
        connection: Connection,
        consumer: "Consumer",
        options: argparse.Namespace,
        print_record: "Callable[[Message], None]",
    ) -> None:
        self._connection = connection
        self._consumer = consumer
        self._reader = Reader(connection, consumer)
        self._options = options
        self._print = print_record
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
            self._check_until(key, message.offset())

    def _on_record(self, key: Key, message: "Message") -> None:
        offset, pattern = message.offset(), self._options.grep
        is_late = self._until_ms is not None and message.timestamp()[1] >= self._until_ms
        if is_late or offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)
            return
        self._at_end.discard(key)
        if pattern is None or is_match(pattern, message):
            self._print(message)
            if self._left is not None:
                self._left -= 1
        if self._options.group:
            self._consumer.store_offsets(message)
            self._stored[key] = offset + 1, message.leader_epoch()
        self._check_until(key, offset + 1)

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

    def _check_until(self, key: Key, next_offset: int) -> None:
        if next_offset >= self._until_offsets.get(key, LONG_MAX):
            self._finish(key)

    def _finish(self, key: Key) -> None:
        self._finished.add(key)
        self._consumer.pause([self._connection.kafka.TopicPartition(*key)])


def as_time(place: RequestedOffset) -> str:
    """A hint for an offset that looks like seconds or milliseconds since 1970."""
    timestamp_ms = place.number * 1000 if place.number in SECONDS else place.number
    return f"; for a time, write {timestamp_text(timestamp_ms)}" if timestamp_ms // 1000 in SECONDS else ""
