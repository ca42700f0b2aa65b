"""The options of all commands that move replicas."""

import argparse

from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import add_json
from kstore.cli.terminal.errors import UsageError
from kstore.common.rate_argument import parse_rate


def add_execution(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--execute", action="store_true", help="move the partitions; without it the plan is only shown")
    parser.add_argument(
        "--wait", type=float, metavar="S", help="with --execute: wait up to S seconds until all are moved"
    )
    parser.add_argument(
        "--throttle",
        type=parse_rate,
        metavar="RATE",
        help="limit the copying to this many bytes per second on each broker, such as 10MB",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="move even if a broker would run out of disk space, delete records or refuse writes, or cannot be reached"
        " or checked",
    )
    add_json(parser)
    add_connection(parser)


def check_execution(options: argparse.Namespace) -> None:
    if options.wait is not None and not options.execute:
        raise UsageError("--wait requires --execute")
