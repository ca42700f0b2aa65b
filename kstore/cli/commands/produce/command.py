"""`kstore produce`: writes lines or JSON records from standard input or files into a topic."""

import argparse
import os
import stat
import sys
import time
from typing import TYPE_CHECKING

from kstore._native.compression_types import COMPRESSION_NAMES
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.options import add_connection, key_values
from kstore.cli.commands.completers import add_topic
from kstore.cli.commands.offline import OfflinePartitions, offline_text
from kstore.cli.commands.produce.inputs import read_records
from kstore.cli.commands.produce.records import RecordToSend
from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.habits import did_you_mean
from kstore.cli.terminal.held_signals import HeldSignals
from kstore.cli.terminal.output import count_text, print_json, warn
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress

if TYPE_CHECKING:
    from confluent_kafka import KafkaError, Message, Producer
    from confluent_kafka.admin import ClusterMetadata

EXAMPLES = """
echo hello | kstore produce greetings
echo paid | kstore produce orders -k order-17
kstore produce orders --key-separator : < orders.txt           key:value lines
kstore produce files --whole -f picture.png -f notes.txt       each file is a record
kstore produce orders -f orders.csv -i csv --key-field id      each row as a JSON object
kstore produce orders -f orders.json.gz -i json                each element of an array
kstore consume orders -e --json | kstore produce copy --json   records with keys, headers and times
"""


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "produce",
        run,
        summary="write records from standard input or from files",
        description=(
            "Writes each line as a record. The line is the value, or with --key-separator the key and the value."
            " With\n--json, each line is a record in the format that `kstore consume --json` prints. Windows line"
            " endings and\nbyte-order marks are removed. The command exits once all records are acknowledged."
        ),
        examples=EXAMPLES,
    )
    add_topic(parser)
    # Files are an option, because argparse accepts no more positional arguments after an option.
    parser.add_argument(
        "-f",
        "--file",
        dest="files",
        action="append",
        default=[],
        metavar="FILE",
        help="read this file instead of standard input; repeatable",
    )
    parser.add_argument(
        "--json", action="store_true", help="read JSON lines, and print topic, partition and offset of each record"
    )
    parser.add_argument(
        "-i",
        "--input-format",
        choices=("lines", "csv", "json"),
        help="write a record for each line, CSV row or JSON element; this also unpacks gzip, and restores kstore's"
        " exports",
    )
    parser.add_argument("--key-field", metavar="NAME", help="with csv or json: the column or field to use as the key")
    parser.add_argument(
        "--delimiter",
        type=delimiter,
        metavar="CHARACTER",
        help="with csv: the character between the cells, such as ';' or tab",
    )
    parser.add_argument(
        "--columns", type=columns, metavar="A,B", help="with csv: the column names, if the file has no header"
    )
    parser.add_argument("--whole", action="store_true", help="write each file as one record")
    parser.add_argument("-k", "--key", metavar="KEY", help="use this key for all records")
    parser.add_argument("-K", "--key-separator", metavar="TEXT", help="the text that separates the key from the value")
    parser.add_argument(
        "-H", "--header", action="append", default=[], metavar="KEY=VALUE", help="add this header to each record"
    )
    parser.add_argument(
        "-p",
        "--partition",
        type=integer(0, 2**31 - 1),
        metavar="N",
        help="write to this partition (default: chosen by the hash of the key)",
    )
    parser.add_argument(
        "--keep-partitions", action="store_true", help="write each JSON record to the partition that it names"
    )
    parser.add_argument("-z", "--compression", choices=COMPRESSION_NAMES, default="none")
    parser.add_argument(
        "--acks",
        choices=("0", "1", "all"),
        default="all",
        help="which replicas must acknowledge a record (default: all)",
    )
    add_connection(parser, outlasts_failover=True)


def delimiter(text: str) -> str:
    text = "\t" if text in ("tab", r"\t") else text
    if len(text) != 1 or text in '"\r\n':
        raise argparse.ArgumentTypeError("give one character that is not a quote or a line break, or the word tab")
    return text


def columns(text: str) -> list[str]:
    names = [each.strip() for each in text.split(",")]
    if not all(names) or len(set(names)) < len(names):
        raise argparse.ArgumentTypeError("give distinct names, separated by commas, such as id,name")
    return names


def check(options: argparse.Namespace) -> None:
    """Raises UsageError for invalid combinations of options."""
    has_fields = options.input_format in ("csv", "json")
    if options.whole and (options.json or options.key_separator or options.input_format):
        raise UsageError("--whole cannot be used with --json or --key-separator, or with --input-format")
    if options.keep_partitions and (options.partition is not None or not (options.json or has_fields)):
        raise UsageError("--keep-partitions needs --json or an export, and cannot be used with --partition")
    if options.key_field is not None and (not has_fields or options.json or options.key is not None):
        raise UsageError("--key-field needs --input-format csv or json, and cannot be used with --json or --key")
    if (options.delimiter or options.columns) and options.input_format != "csv":
        raise UsageError("--delimiter and --columns need --input-format csv")
    if has_fields and options.key_separator:
        raise UsageError(f"--key-separator is for lines; with {options.input_format}, use --key-field")
    if options.key is not None and (options.json or options.key_separator):
        raise UsageError("--key cannot be used with --json or --key-separator")
    if options.key_separator == "":
        raise UsageError("--key-separator: give at least one character")


def run(options: argparse.Namespace) -> int:
    check(options)
    connection = Connection(options)
    config = {
        "acks": options.acks,
        "enable.idempotence": options.acks == "all",
        "compression.type": options.compression,
        "message.timeout.ms": round(connection.failover_timeout * 1000),
        "topic.metadata.propagation.max.ms": round(connection.timeout * 1000),
        # The partitioner of Java clients, so that a key gets the same partition.
        "partitioner": "murmur2_random",
        "linger.ms": 5,
    }
    producer = connection.producer(config)
    metadata = connection.metadata(producer)
    topics = metadata.topics
    if options.topic not in topics:
        warn(f"{options.topic} does not exist, so the broker may create it{did_you_mean(options.topic, topics)}")
    if is_typed(options):
        print("Type one record per line. Press Ctrl-D to finish.", file=sys.stderr)
    with HeldSignals() as signals:
        sending = Sending(connection, producer, options, signals)
        sending.watch_leaders(metadata)
        try:
            send_all(sending, signals, options)
        except KeyboardInterrupt as interrupt:
            interrupt.args = (f"interrupted; {sending.outcome_when_interrupted()}",)
            raise
    if sending.failed:
        raise CommandError(
            f"{options.topic}: {count_text(sending.failed, 'record')} of {sending.sent} not written: {sending.reason}"
        )
    if not options.json:
        print(f"wrote {count_text(sending.sent, 'record')} to {options.topic}", file=sys.stderr)
    return 0


def is_typed(options: argparse.Namespace) -> bool:
    return "-" in (options.files or ["-"]) and sys.stdin.isatty()


def new_progress(options: argparse.Namespace) -> Progress:
    """No progress is shown in a terminal that has typed lines or results. A pipe has no total."""
    sizes = []
    for name in options.files or ["-"]:
        try:
            found = os.stat(sys.stdin.fileno() if name == "-" else name)
            sizes.append(found.st_size if stat.S_ISREG(found.st_mode) else None)
        except (OSError, ValueError):
            sizes.append(None)  # reading reports the error
    is_shown = not is_typed(options) and not (options.json and sys.stdout.isatty())
    return Progress("producing", 0 if None in sizes else sum(filter(None, sizes)), enabled=is_shown)


def send_all(sending: "Sending", signals: HeldSignals, options: argparse.Namespace) -> None:
    """Sends all records. Returns after each was acknowledged or has failed. Raises CommandError, KeyboardInterrupt."""
    stopped: CommandError | None = None
    try:
        for where, record in signals.read(read_records(options, sending.progress)):
            sending.send(record, where)
    except CommandError as error:
        stopped = error
    finally:
        sending.finish()
    signals.raise_held()
    if stopped is not None:
        raise type(stopped)(f"{stopped}; {sending.outcome()}")


class Sending:
    """Sends records. `failed` of them were refused, the first one because of `reason`."""

    def __init__(
        self, connection: Connection, producer: "Producer", options: argparse.Namespace, signals: HeldSignals
    ) -> None:
        self._connection = connection
        self._producer = producer
        self._signals = signals
        self._topic: str = options.topic
        self._partition: int | None = options.partition
        self._keeps_partitions: bool = options.keep_partitions
        headers = key_values(options.header, "--header")
        for text in (self._topic, *headers):
            text.encode()  # refuse invalid UTF-8 here, because it crashes the client library
        self._headers = [(key, value.encode()) for key, value in headers.items()]
        self._prints_results: bool = options.json
        self.progress = new_progress(options)
        self._key = None if options.key is None else options.key.encode()
        self._warned: set[str] = set()
        self._last_sent = ""  # source of the last record that was sent
        self.sent = self.written = self.failed = 0
        self.reason = ""
        self._offline = OfflinePartitions(connection, producer, "records for an offline partition wait for its leader")
        self._keys: list[Key] = []

    def watch_leaders(self, metadata: "ClusterMetadata") -> None:
        numbers = metadata.topics[self._topic].partitions if self._topic in metadata.topics else ()
        self._keys = [(self._topic, each) for each in numbers if self._partition in (None, each)]
        self._offline.note(metadata, self._keys)

    def send(self, record: RecordToSend, where: str) -> None:
        """Sends a record. `where` is its source, for the message of CommandError."""
        for warning in record.warnings:
            if warning not in self._warned:
                self._warned.add(warning)
                self.progress.clear()
                warn(f"{where}: {warning}")
        key = record.key if self._key is None else self._key
        partition = record.partition if self._keeps_partitions else self._partition
        arguments: dict[str, int] = {} if partition is None else {"partition": partition}
        if record.timestamp is not None:
            arguments["timestamp"] = record.timestamp
        headers = [*record.headers, *self._headers]
        while True:
            try:
                self._producer.produce(
                    self._topic, record.value, key, on_delivery=self._delivered, headers=headers, **arguments
                )
                break
            except BufferError:
                self._signals.raise_held()
                self._producer.poll(0.1)
                self._offline.check(self._keys)
            except self._connection.kafka.KafkaException as error:
                reason = self._connection.topic_error(error.args[0])
                raise CommandError(f"{where}: {self._topic}: {reason}") from None
        self.sent += 1
        self._last_sent = where
        self._producer.poll(0)
        self.progress.advance(0, f"{self.sent:,} records")

    def _delivered(self, error: "KafkaError | None", message: "Message") -> None:
        if error is not None:
            self.failed += 1
            key = (self._topic, message.partition())
            is_offline = key in self._offline.since_s
            self.reason = self.reason or (offline_text([key]) if is_offline else self._connection.topic_error(error))
            return
        self.written += 1
        if self._prints_results:
            row = {"topic": message.topic(), "partition": message.partition(), "offset": message.offset()}
            try:
                print_json(row)
            except BrokenPipeError:
                # Stop printing results, because the reader has closed the pipe. The remaining records are still
                # produced.
                self._prints_results = False

    def outcome(self) -> str:
        """How many records were written before the line that stopped the command."""
        written = f"written before it: {count_text(self.written, 'record')}"
        return f"{written} of {self.sent} ({self.reason})" if self.failed else f"{written}; continue from there"

    def outcome_when_interrupted(self) -> str:
        """How many records were written, and the last line that the next run can skip."""
        written = f"written: {count_text(self.written, 'record')}"
        if self.written < self.sent:
            return (
                f"{written} of the {self.sent} up to {self._last_sent} ({self.reason or 'no response for the others'})"
            )
        return f"{written}; continue after {self._last_sent}" if self.sent else written

    def finish(self) -> None:
        """Waits until each record was acknowledged or has failed, at most for `message.timeout.ms`.

        After a signal, it waits at most for `--timeout`.
        """
        deadline = float("inf")
        while self._producer.flush(1) and time.monotonic() < deadline:
            if self._signals.is_asked:
                deadline = min(deadline, time.monotonic() + self._connection.timeout)
            self._offline.check(self._keys)
            self.progress.advance(0, f"{len(self._producer)} records wait for a response")
        self.progress.clear()
