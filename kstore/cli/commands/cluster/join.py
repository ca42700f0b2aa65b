"""The command line of `kstore cluster join`."""

import argparse

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError, reporting

DESCRIPTION = """\
Turns a stopped standalone broker into the first broker of a cluster. It moves the topics, settings, users,
ACLs and quotas into ZooKeeper, and copies no record. FILE is the broker's configuration, with zookeeper.connect
added. The command adds broker.id to it. If the file needs more changes, the command prints the new one.
One run lists all obstacles that it can see. After an interruption, run it again.
"""
EXAMPLES = """
kstore cluster join --server-config server.properties             shows the plan, even while the broker runs
kstore cluster join --server-config server.properties --execute
"""


def add_join(group: Commands) -> None:
    parser = add_command(
        group,
        "join",
        run,
        summary="turn a standalone broker into the first broker of a cluster with ZooKeeper",
        description=DESCRIPTION,
        examples=EXAMPLES,
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the broker's new server.properties")
    parser.add_argument("--execute", action="store_true", help="make the change; without it the plan is only shown")


def run(options: argparse.Namespace) -> int:
    from kstore.cli.joining.steps import join
    from kstore.errors import ConfigError

    with reporting(options.server_config):
        try:
            join(options.server_config, executes=options.execute)
        except ConfigError as error:
            raise UsageError(str(error)) from None
    return 0
