"""`kstore consume`: prints the records of topics as text or as JSON."""

import argparse
import sys
from array import array
from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cli.arguments import Commands, add_command, add_json, add_topic, integer
from kstore.cli.connection import ClientConfig, Connection, add_connection
from kstore.cli.errors import CommandError, UsageError
from kstore.cli.offsets import RequestedOffset, chosen_partitions, offsets_at, parse_offset, start_offsets
from kstore.cli.output import one_line, print_json, timestamp_text
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, JsonObject

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message, TopicPartition

EXAMPLES = """
kstore consume greetings                           existing and new values
kstore consume orders -e --keys                    all existing records with keys, then end
kstore consume orders --from -10 -e -v             the last ten of each partition, in full
kstore consume orders --from 2024-05-01T12:00Z -n 100
kstore consume orders --group billing              as a member of a group, which commits offsets
"""
POLL_SECONDS = 0.2
BATCH = 500
# Each round of the search for the last records reads so many times more offsets.
SEARCH_GROWTH = 4


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "consume",
        run,
        summary="read records",
        description=(
            "Prints the value of each record on a line, and waits for more until it is interrupted, or until -e or -n"
            "\nend it. Without --group it joins no group and commits nothing."
        ),
        examples=EXAMPLES,
    )
    add_topic(parser, nargs="+")
    parser.add_argument(
        "--from",
        dest="start",
        type=parse_offset,
        metavar="WHERE",
        help="beginning (the default), end, an offset, -N for the last N, or a time",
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
    add_json(parser)
    add_connection(parser, outlasts_failover=True)


def run(options: argparse.Namespace) -> int:
    if options.group and (options.partition or options.start):
        raise UsageError(
            "--group continues at the group's committed offsets, and the group assigns the partitions: leave out --from"
            " and --partition (`kstore groups reset-offsets` changes the offsets)"
        )
    connection = Connection(options)
    config: ClientConfig = {
        "group.id": options.group or "kstore-cli",
        "enable.auto.commit": bool(options.group),
        # Only offsets of printed records are committed.
        "enable.auto.offset.store": False,
        "auto.offset.reset": "earliest",
        "enable.partition.eof": True,
        "allow.auto.create.topics": False,
        # Allow the largest response size, because this key also limits the decompressed size of a zstd batch.
        "receive.message.max.bytes": 2**31 - 1,
    }
    consumer = connection.consumer(config)
    reading = Reading(connection, consumer, options)
    try:
        if options.group:
            reading.join()
        else:
            reading.assign(options.start or RequestedOffset("beginning"))
        reading.run()
    finally:
        try:
            sys.stdout.flush()
        finally:
            consumer.close()
    return 0


class Reading:
    """Reads and prints records until a condition to stop is met."""

    def __init__(self, connection: Connection, consumer: "Consumer", options: argparse.Namespace) -> None:
        self._connection = connection
        self._consumer = consumer
        self._options = options
        self._print = printer(options)
        self._partitions: set[tuple[str, int]] = set()
        self._at_end: set[tuple[str, int]] = set()
        self._left: int | None = options.count

    def assign(self, place: RequestedOffset) -> None:
        connection = self._connection
        for topic in self._options.topics:
            self._partitions.update(chosen_partitions(connection, self._consumer, topic, self._options.partition))
        if place.kind == "offset" and place.number < 0:
            self._assign(self._offsets_of_last(-place.number))
        else:
            self._assign(start_offsets(connection, place, self._partitions))

    def _assign(self, offsets: dict[tuple[str, int], int]) -> None:
        partition = self._connection.kafka.TopicPartition
        self._consumer.assign([partition(topic, index, offset) for (topic, index), offset in offsets.items()])

    def _offsets_of_last(self, count: int) -> dict[tuple[str, int], int]:
        """The offsets of the last `count` records.

        Markers, aborted records and compaction leave offsets without a record, so it reads further and further back.
        """
        first = offsets_at(self._connection, self._consumer, self._partitions, EARLIEST_TIMESTAMP)
        ends = offsets_at(self._connection, self._consumer, self._partitions, LATEST_TIMESTAMP)
        starts, missing = dict(first), dict.fromkeys(first, count)
        ranges = {key: range(end - count, end) for key, end in ends.items() if end - count > first[key]}
        while ranges:
            for key, offsets in self._record_offsets(ranges).items():
                searched = ranges.pop(key)
                starts[key] = offsets[-missing[key]] if len(offsets) >= missing[key] else searched.start
                missing[key] -= len(offsets)
                if missing[key] > 0 and searched.start > first[key]:
                    ranges[key] = range(max(first[key], searched.start - SEARCH_GROWTH * len(searched)), searched.start)
        return starts

    def _record_offsets(self, ranges: dict[tuple[str, int], range]) -> "dict[tuple[str, int], array[int]]":
        """The offsets within `ranges` that have a record."""
        found = {key: array("q") for key in ranges}
        unfinished = set(ranges)
        self._assign({key: offsets.start for key, offsets in ranges.items()})
        while unfinished:
            for message in self._poll(BATCH):
                key = (message.topic(), message.partition())
                if message.error() is not None:
                    if self._is_end(message):
                        unfinished.discard(key)
                elif key in unfinished:
                    if message.offset() in ranges[key]:
                        found[key].append(message.offset())
                    if message.offset() >= ranges[key].stop - 1:
                        unfinished.discard(key)
        return found

    def join(self) -> None:
        for topic in self._options.topics:
            self._connection.metadata(self._consumer, topic)
        self._consumer.subscribe(self._options.topics, on_assign=self._assigned, on_revoke=self._revoked)

    def _assigned(self, consumer: "Consumer", partitions: "list[TopicPartition]") -> None:
        self._partitions.update((found.topic, found.partition) for found in partitions)

    def _revoked(self, consumer: "Consumer", partitions: "list[TopicPartition]") -> None:
        gone = {(found.topic, found.partition) for found in partitions}
        self._partitions -= gone
        self._at_end -= gone

    def run(self) -> None:
        while not self._is_done():
            messages = self._poll(BATCH if self._left is None else min(BATCH, self._left))
            for message in messages:
                self._message(message)
            if messages:
                sys.stdout.flush()

    def _poll(self, most: int) -> "list[Message]":
        with self._connection.errors():
            # Wait in poll() for one record, then take the records that have arrived. consume() alone would wait for
            # all requested records.
            first = self._consumer.poll(POLL_SECONDS)
            messages = [] if first is None else [first, *self._consumer.consume(most - 1, 0)]
        if not messages and self._connection.is_refused:
            self._connection.wait_for_broker(self._consumer)
        return messages

    def _is_done(self) -> bool:
        if self._left == 0:
            return True
        return bool(self._options.exit_at_end and self._partitions and self._at_end >= self._partitions)

    def _message(self, message: "Message") -> None:
        error = message.error()
        where = (message.topic(), message.partition())
        if error is None:
            self._at_end.discard(where)
            self._print(message)
            if self._left is not None:
                self._left -= 1
            if self._options.group:
                self._consumer.store_offsets(message)
        elif self._is_end(message):
            self._at_end.add(where)

    def _is_end(self, message: "Message") -> bool:
        """True if the error of a message is the end of its partition, false if the client retries it. Raises
        CommandError."""
        error = message.error()
        if error.code() == self._connection.kafka.KafkaError._PARTITION_EOF:
            return True
        if self._connection.is_failover_error(error):
            return False
        raise CommandError(f"{message.topic() or self._options.topics[0]}: {self._connection.topic_error(error)}")


def printer(options: argparse.Namespace) -> "Callable[[Message], None]":
    if options.json:
        return print_message_json
    if options.verbose:
        return print_message_verbose
    # Print escaped text to a terminal, which interprets control characters. Files and pipes get the original bytes.
    return TextPrinter(with_keys=options.keys) if sys.stdout.isatty() else BytesPrinter(with_keys=options.keys)


class BytesPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys
        self._out = getattr(sys.stdout, "buffer", None)

    def __call__(self, message: "Message") -> None:
        line = message.value() or b""
        if self._with_keys:
            line = (message.key() or b"") + b"\t" + line
        if self._out is not None:
            self._out.write(line + b"\n")
        else:
            sys.stdout.write(line.decode("utf-8", "replace") + "\n")


class TextPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys

    def __call__(self, message: "Message") -> None:
        text = plain_text(message.value())
        sys.stdout.write(f"{plain_text(message.key())}\t{text}\n" if self._with_keys else f"{text}\n")


def plain_text(data: bytes | None) -> str:
    return one_line((data or b"").decode("utf-8", "backslashreplace"))


def print_message_json(message: "Message") -> None:
    from kstore.cli.logs.rows import TIMESTAMP_TYPES, put_bytes

    kind, timestamp = message.timestamp()
    row: JsonObject = {
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        "timestamp": timestamp,
        "timestamp_type": TIMESTAMP_TYPES[1 if kind == 2 else 0],
    }
    put_bytes(row, "key", message.key())
    put_bytes(row, "value", message.value())
    row["headers"] = [put_bytes({"key": key}, "value", value) for key, value in message.headers() or ()]
    print_json(row)


def print_message_verbose(message: "Message") -> None:
    from kstore.cli.logs.rows import bytes_text, text_text

    line = (
        f"{message.topic()}-{message.partition()} {message.offset()}  {timestamp_text(message.timestamp()[1])}"
        f"  key={bytes_text(message.key(), True)}  value={bytes_text(message.value(), True)}"
    )
    headers = ", ".join(f"{text_text(key, True)}={bytes_text(value, True)}" for key, value in message.headers() or ())
    print(line + (f"  headers: {headers}" if headers else ""))
