"""`kstore produce`: writes lines or JSON records from standard input or files into a topic."""

import argparse
import os
import stat
import sys
from collections.abc import Iterable

from kstore._native.compression_types import COMPRESSION_NAMES
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.options import add_connection
from kstore.cli.commands.produce.inputs import Input, read_records
from kstore.cli.commands.produce.limits import read_limits
from kstore.cli.commands.produce.sending import RecordFailedError, Sending
from kstore.cli.inspection.completers import add_topic
from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.habits import did_you_mean
from kstore.cli.terminal.held_signals import HeldSignals
from kstore.cli.terminal.output import count_text, warn
from kstore.cli.terminal.pipes import Receipts
from kstore.cli.terminal.progress import Progress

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
        help="write a record for each line, CSV row or JSON element; this also unpacks gzip, and restores the exports"
        " of kstore, kcat, Confluent's tools and Kafka UI",
    )
    parser.add_argument("--key-field", metavar="NAME", help="with csv or json: the column or field to use as the key")
    parser.add_argument(
        "--as-values",
        action="store_true",
        help="with csv or json: write each whole row as a value, even if it looks like a record of an export",
    )
    parser.add_argument(
        "--delimiter",
        type=delimiter,
        metavar="CHARACTER",
        help="with csv: the character between the cells, such as ';' or tab (default: detected in the first row)",
    )
    parser.add_argument(
        "--columns", type=columns, metavar="A,B", help="with csv: the column names, if the file has no header"
    )
    parser.add_argument(
        "--has-header",
        action="store_true",
        help="with csv: the first row is a header, even if it looks like data; --columns then replaces it",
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
    parser.add_argument(
        "--new-timestamps", action="store_true", help="give each record the current time instead of its own"
    )
    parser.add_argument(
        "--trust-retention", action="store_true", help="write old records even if the topic's retention cannot be read"
    )
    parser.add_argument(
        "-z",
        "--compression",
        choices=COMPRESSION_NAMES,
        default="none",
        help="the codec for the batches (default: none)",
    )
    parser.add_argument(
        "--acks",
        choices=("0", "1", "all"),
        default="all",
        help="which replicas must acknowledge a record (default: all); with 0, the command cannot notice a lost record",
    )
    add_connection(parser, uses_librdkafka=True, outlasts_failover=True)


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
    if options.new_timestamps and not (options.json or has_fields):
        raise UsageError("--new-timestamps needs --json or an export, because other records have no timestamps")
    if options.key_field is not None and (not has_fields or options.json or options.key is not None):
        raise UsageError("--key-field needs --input-format csv or json, and cannot be used with --json or --key")
    if options.as_values and (not has_fields or options.json or options.keep_partitions):
        raise UsageError("--as-values needs --input-format csv or json, without --json or --keep-partitions")
    if (options.delimiter or options.columns or options.has_header) and options.input_format != "csv":
        raise UsageError("--delimiter, --columns and --has-header need --input-format csv")
    if has_fields and options.key_separator:
        raise UsageError(f"--key-separator is for lines; with {options.input_format}, use --key-field")
    if options.key is not None and (options.json or options.key_separator):
        raise UsageError("--key cannot be used with --json or --key-separator")
    if options.key_separator == "":
        raise UsageError("--key-separator: give at least one character")


def run(options: argparse.Namespace) -> int:
    check(options)
    options.topic.encode()  # refuse invalid UTF-8 here, because it crashes the client library
    if "-" in (options.files or ["-"]):
        Receipts(sys.stdin)  # The writer has to see the first lock before the first record can fail.
    connection = Connection(options)
    limits = read_limits(connection, options)
    is_idempotent = connection.own_flag("enable.idempotence", default=options.acks == "all")
    config = limits.client_config() | {
        "acks": options.acks,
        "enable.idempotence": is_idempotent,
        "enable.gapless.guarantee": is_idempotent,
        # librdkafka logs the failure of a gapless producer at any level. This queue is never read.
        "log.queue": connection.own_option("debug", "log_level") is None,
        "compression.type": options.compression,
        "message.timeout.ms": 0,  # see stall_watch.py
        "topic.metadata.propagation.max.ms": round(connection.timeout * 1000),
        # The partitioner of Java clients, so that a key gets the same partition.
        "partitioner": "murmur2_random",
        "linger.ms": 5,
    }
    producer = connection.producer(config)
    # The first response may come from the bootstrap connection. librdkafka would then wait up to a second before it
    # connects to a broker and asks for its producer id.
    connection.metadata(producer)
    metadata = connection.metadata(producer)
    topics = metadata.topics
    if options.topic not in topics:
        warn(f"{options.topic} does not exist, so the broker may create it{did_you_mean(options.topic, topics)}")
    if is_typed(options):
        print("Type one record per line. Press Ctrl-D to finish.", file=sys.stderr)
    with HeldSignals() as signals:
        sending = Sending(connection, producer, options, limits, signals, progress := new_progress(options))
        sending.watch_leaders(metadata)
        try:
            send_all(sending, signals, read_records(options, progress, limits, sending.on_waiting_for_input))
        except KeyboardInterrupt as interrupt:
            interrupt.args = (f"interrupted; {outcome_when_interrupted(sending)}",)
            raise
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
        except OSError, ValueError:
            sizes.append(None)  # reading reports the error
    is_shown = not is_typed(options) and not (options.json and sys.stdout.isatty())
    return Progress("producing", 0 if None in sizes else sum(filter(None, sizes)), enabled=is_shown)


def send_all(sending: Sending, signals: HeldSignals, inputs: Iterable[Input]) -> None:
    """Returns after all records were acknowledged. Raises KeyboardInterrupt, or CommandError with the way on."""
    try:
        try:
            for place, record in signals.read(inputs):
                sending.send(record, place)
        finally:
            sending.finish()
            signals.raise_held()
    except RecordFailedError:
        raise CommandError(f"{failure_text(sending)}; then continue after {sending.end_text}") from None
    except CommandError as error:
        if failure := failure_text(sending):
            raise type(error)(f"{failure}; then continue where the reading has stopped: {error}") from None
        written = count_text(sending.sent, "record")
        raise type(error)(f"{error}; written before it: {written}; continue from there") from None
    if sending.missing_text():
        raise CommandError(failure_text(sending))


def failure_text(sending: Sending) -> str:
    return "; ".join(filter(None, (sending.failure, sending.missing_text())))


def outcome_when_interrupted(sending: Sending) -> str:
    """What the next run has to repeat, and the last line that it can skip."""
    if failure := failure_text(sending):
        return f"{failure}; then continue after {sending.end_text}"
    written = f"written: {count_text(sending.sent, 'record')}"
    return f"{written}; continue after {sending.end_text}" if sending.sent else written
