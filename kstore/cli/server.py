"""The command `kstore-server`: the broker of `server/main.py`, or with `--ephemeral` brokers for tests."""

import argparse
import os
import sys
from collections.abc import Sequence

EPHEMERAL_ONLY = ("as_version", "brokers", "control_port", "outlive_parent")
NOT_EPHEMERAL = {
    "properties": "server.properties",
    "data_dir": "--data-dir",
    "metrics_port": "--metrics-port",
    "from_environment": "--from-environment",
    "check": "--check",
    "backup": "--backup",
    "restore_if_empty": "--restore-if-empty",
    "scrub_rate": "--scrub-rate",
    "scrub_interval": "--scrub-interval",
}


def build_parser() -> argparse.ArgumentParser:
    from kstore.server.main import new_parser

    parser = new_parser()
    group = parser.add_argument_group("for tests")
    group.add_argument(
        "--ephemeral",
        action="store_true",
        help="keep the data in memory, print the addresses as JSON, and exit when the parent process exits",
    )
    group.add_argument(
        "--outlive-parent",
        action="store_true",
        default=None,
        help="keep running after the parent process exits, until SIGTERM; useful in a step of a CI job",
    )
    group.add_argument(
        "--as-version", metavar="RELEASE", help="offer the API versions of this Kafka release, such as 2.8"
    )
    group.add_argument("--brokers", type=int, metavar="N", help="start a cluster of N brokers; requires --port 0")
    group.add_argument(
        "--control-port",
        type=int,
        metavar="PORT",
        help="the port of the control API on 127.0.0.1 (default: any free port)",
    )
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    parent_pid = os.getppid()  # first, because the parent may end during the start
    from kstore.server.main import parse_arguments, run_broker

    parser = build_parser()
    options = parser.parse_args(arguments)
    if not options.ephemeral:
        for name in EPHEMERAL_ONLY:
            if getattr(options, name) is not None:
                parser.error(f"--{name.replace('_', '-')} needs --ephemeral")
        options = parse_arguments(arguments, parser)
        if not options.check or sys.stdout is None:
            return run_broker(options)
        from kstore.cli.terminal.streams import tolerant_stdout

        with tolerant_stdout() as output:
            status = run_broker(options)
        return status or int(output.has_failed)
    for name, spelling in NOT_EPHEMERAL.items():
        if getattr(options, name):
            parser.error(f"{spelling} cannot be used with --ephemeral")
    from kstore.cli.ephemeral_server import run_ephemeral

    return run_ephemeral(options, parent_pid)


if __name__ == "__main__":
    sys.exit(main())
