"""`kstore consume`: prints the records of topics as text or as JSON, or saves them as a table."""

import argparse
import re
from contextlib import closing

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.reader import BATCH, READER_CONFIG
from kstore.cli.inspection.completers import add_topic
from kstore.cli.terminal.arguments import Commands, add_command, add_json, integer
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.places import BEGINNING, RequestedOffset, parse_offset
from kstore.cli.values.options import Decoding, add_decoding
from kstore.common.local_path import local_path

EXAMPLES = """
kstore consume greetings                           existing and new values
kstore consume orders -e --keys                    all existing records with keys, then exit
kstore consume orders --from -10 -e -v             the last ten of each partition, in full
kstore consume orders --from 2024-05-01T12:00Z -n 100
kstore consume orders --from -2h --until -1h --grep refund
kstore consume orders -e --format '%p:%o:%k:%s\\n'
kstore consume orders --schema-registry http://localhost:8081 --field customer.name=Ann
kstore consume orders -e -o orders.parquet         a table, for DuckDB, Polars or pandas
kstore consume orders --group billing              as a member of a group, which commits offsets
kstore consume jobs --share-group workers          as one of many workers; accepts what it prints
"""
FOLLOWING_WAIT_MS = 500
# How much is fetched for each record if only a few are wanted.
RECORD_BYTES = 1024


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "consume",
        run,
        summary="read records",
        description=(
            "Prints the value of each record on its own line. It waits for new records until you interrupt it,"
            " unless\n-e, -n or --until stops it earlier. Without --group, it joins no group and commits no offsets."
        ),
        examples=EXAMPLES,
        needs_output=True,
    )
    add_topic(parser, nargs="+")
    start = parser.add_mutually_exclusive_group()
    start.add_argument(
        "--from",
        dest="start",
        type=parse_offset,
        metavar="WHERE",
        help="where to start: beginning (the default), end, an offset, -N for the last N, or a time such as -1h or"
        " 2024-05-01T12:00Z",
    )
    start.add_argument(
        "--from-beginning",
        action="store_true",
        help="start at the beginning (the default); with --group, only in partitions without a committed offset",
    )
    parser.add_argument(
        "--until", type=parse_offset, metavar="WHERE", help="stop before this position, which is written as for --from"
    )
    parser.add_argument(
        "--grep",
        type=parse_pattern,
        metavar="REGEX",
        help="show only records whose key, value or a header matches; (?i) ignores case",
    )
    parser.add_argument("--key", metavar="KEY", help="show only records with exactly this key")
    parser.add_argument(
        "--field",
        action="append",
        default=[],
        metavar="PATH=VALUE",
        help="show only records whose value has this field with this content; repeatable",
    )
    parser.add_argument(
        "--uncommitted", action="store_true", help="also show the records of open and aborted transactions"
    )
    parser.add_argument(
        "-e",
        "--exit-at-end",
        action="store_true",
        help="exit after the last existing record; wait for the transactions that are open now",
    )
    parser.add_argument("-n", "--count", type=integer(1), metavar="N", help="exit after N records")
    parser.add_argument(
        "-p",
        "--partition",
        type=integer(0, 2**31 - 1),
        action="append",
        default=[],
        metavar="N",
        help="read only this partition; repeatable",
    )
    parser.add_argument("-g", "--group", metavar="GROUP", help="consume as a member of this group, and commit offsets")
    parser.add_argument(
        "--share-group",
        metavar="GROUP",
        help="consume as a member of this share group, and accept the records. A new group starts at the beginning;"
        " on Kafka, that needs --from-beginning. -n is rounded up to whole batches",
    )
    parser.add_argument("--keys", action="store_true", help="print the key and the value, separated by a tab")
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="print the partition, offset, time, key, value and headers"
    )
    parser.add_argument(
        "-f",
        "--format",
        metavar="TEXT",
        help=(
            "the output format, as in kcat: %%t topic, %%p partition, %%o offset, %%T timestamp, %%d date, %%k key,"
            " %%s value, %%h headers, %%K and %%S sizes, \\n newline"
        ),
    )
    parser.add_argument(
        "-o",
        "--output",
        type=local_path,
        metavar="FILE",
        help="save the existing records of one topic in a .parquet, .csv or .jsonl file, as `kstore log export` does",
    )
    add_json(parser)
    add_decoding(parser)
    add_connection(parser, uses_librdkafka=True, outlasts_failover=True)


def run(options: argparse.Namespace) -> int:
    from kstore.cli.commands.consume.group_offsets import GroupOffsets
    from kstore.cli.commands.consume.printers import printer
    from kstore.cli.commands.consume.reading import Reading, selector

    if options.group and (options.partition or options.start):
        raise UsageError(
            "--group continues from the group's committed offsets, and the group assigns the partitions: leave out"
            " --from and --partition (`kstore groups reset-offsets` changes the offsets)"
        )
    if options.format is not None and (options.json or options.verbose or options.keys):
        raise UsageError("--format cannot be used with --json, --verbose or --keys")
    decoding = Decoding(options)
    is_wanted = selector(options, decoding)
    if options.output is not None:
        from kstore.cli.commands.consume.saving import save

        save(options, decoding, is_wanted)
        return 0
    print_record = printer(options, decoding)
    if options.share_group is not None:
        from kstore.cli.commands.consume.sharing import consume_shared

        return consume_shared(options, print_record)
    if options.uncommitted:
        options.client_options = [*options.client_options, "isolation.level=read_uncommitted"]
    connection = Connection(options)
    if options.group and (connection.own_option("group.protocol") or "").lower() == "consumer":
        from kstore.cli.clients.group_protocols import require_consumer_protocol

        require_consumer_protocol(options, options.group)
    config = dict(READER_CONFIG)
    if options.group:
        config |= {"group.id": options.group, "enable.auto.commit": True, "auto.offset.reset": "error"}
    if is_wanted is None and options.count is not None and options.count < BATCH:
        # librdkafka unpacks all that it fetches, and a broker sends one whole batch even beyond this limit.
        config |= {"max.partition.fetch.bytes": options.count * RECORD_BYTES, "queued.min.messages": options.count}
    if not options.exit_at_end and options.until is None:
        config["fetch.wait.max.ms"] = FOLLOWING_WAIT_MS
    consumer = connection.consumer(config)
    offsets = GroupOffsets(connection, consumer, options.group) if options.group else None
    with closing(consumer) if offsets is None else offsets.membership():
        reading = Reading(connection, consumer, options, print_record, is_wanted, offsets)
        if options.group:
            reading.join()
        else:
            reading.assign(options.start or RequestedOffset(BEGINNING))
        reading.run()
    return 0


def parse_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except (re.error, OverflowError, RecursionError) as error:
        raise argparse.ArgumentTypeError(f"{text!r:.100} is not a regular expression: {error}") from None
