"""`kstore forward`: `kstore.forward` with the connection options of `kstore produce`."""

import argparse
import os
import sys

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.options import DEFAULT_FAILOVER_TIMEOUT, add_connection
from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import CommandError, UsageError, reporting
from kstore.cli.terminal.output import count_text
from kstore.common.units import duration_ms_of
from kstore.errors import ConfigError

EXAMPLES = """
kstore forward readings readings -b central:9092                   follow the log until it is stopped
kstore forward data/orders-0 orders -b central:9092 -e             send a partition of a broker, and exit
kstore forward readings readings --name gate-7 --config tls.conf   with a name for the ACLs, and a login
"""


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "forward",
        run,
        summary="send a log to a topic of a broker, each record exactly once",
        description=(
            "Sends the records of a log in transactions, and stores its position at the destination. It outlasts"
            "\noutages, and continues after a kill. The writer of the log can keep running."
        ),
        examples=EXAMPLES,
    )
    parser.add_argument("path", metavar="DIR", help="a log, or a partition of a store or of a standalone broker")
    parser.add_argument("topic", metavar="TOPIC", help="the topic at the destination")
    parser.add_argument("--name", help="the forwarder's name at the destination (default: an id of the log)")
    parser.add_argument("--cursor", metavar="NAME", help="its cursor in the log (default: forward-TOPIC)")
    parser.add_argument(
        "--every",
        type=interval_s,
        default=5,
        metavar="TIME",
        help="send new records at this interval; a longer one needs fewer bytes for each record (default: 5s)",
    )
    ends = parser.add_mutually_exclusive_group()
    ends.add_argument("-e", "--exit-at-end", action="store_true", help="exit when the present records have arrived")
    ends.add_argument(
        "--reset-to",
        type=integer(0),
        metavar="OFFSET",
        help="send nothing, but move the forwarder to this offset of the log, which skips or repeats records",
    )
    timeout_help = "fail if nothing has succeeded for so many seconds (default: never while following, otherwise 60)"
    add_connection(parser, uses_librdkafka=True, timeout=None, timeout_help=timeout_help)


def interval_s(text: str) -> float:
    if (duration_ms := duration_ms_of(text)) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 500ms, 5s or 10m")
    return duration_ms / 1000


def run(options: argparse.Namespace) -> int:
    from kstore.operations.forwarding.forward import forward

    if not os.path.isdir(options.path):
        raise UsageError(f"{options.path} is not a directory")
    connection = Connection(options)
    follows = not options.exit_at_end and options.reset_to is None
    with reporting(options.path, CommandError):
        try:
            sent = forward(
                options.path,
                options.topic,
                connection.bootstrap,
                name=options.name,
                cursor=options.cursor,
                config=connection.own_options(),
                exit_at_end=options.exit_at_end,
                every_s=options.every,
                timeout_s=options.timeout or (None if follows else DEFAULT_FAILOVER_TIMEOUT),
                reset_to=options.reset_to,
            )
        except ConfigError as error:
            raise UsageError(str(error)) from None
        except KeyboardInterrupt as interrupt:
            interrupt.args = ("stopped; the next run continues where this one has ended",)
            raise
    if options.reset_to is None:
        print(f"forwarded {count_text(sent, 'record')} to {options.topic}", file=sys.stderr)
    else:
        print(f"the forwarder will continue at offset {options.reset_to}", file=sys.stderr)
    return 0
