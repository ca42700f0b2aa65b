"""`kstore cluster after-snapshot`: the step between the restore of one broker's directories and its start.

The other replicas remove tombstones and markers once this broker has confirmed them (rule all-have-it). An older copy
of its logs lacks them, and would bring deleted keys and aborted records back. So such logs are fetched again.
"""

import argparse

from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError

DESCRIPTION = """\
Run this after restoring one broker's directories from a snapshot or another copy, before you start that
broker. The other brokers of the cluster must be running. The command removes the compacted, transactional
and internal partitions that another broker leads, because their old logs would bring back deleted keys and
aborted records. It never removes the only copy of a partition, or a log with records that the leader lacks.
"""

EXAMPLES = """
kstore cluster after-snapshot --server-config server.properties -b node1:9092             shows the plan
kstore cluster after-snapshot --server-config server.properties -b node1:9092 --execute
"""


def add_after_snapshot(group: Commands) -> None:
    parser = add_command(
        group,
        "after-snapshot",
        run,
        summary="prepare the restored directories of a broker before it starts",
        description=DESCRIPTION,
        examples=EXAMPLES,
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of that broker")
    parser.add_argument(
        "--keep-leaderless",
        action="store_true",
        help="keep partitions that have no leader, as if they were the only copy; deleted keys may return",
    )
    parser.add_argument(
        "--empty-dir",
        action="append",
        default=[],
        metavar="DIR",
        help="a directory in log.dirs that was not restored, and that the broker starts with empty; repeatable",
    )
    parser.add_argument(
        "--execute", action="store_true", help="change the files; without this option the plan is only shown"
    )
    add_connection(parser)


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.zookeeper import read_server_config
    from kstore.cli.repair.restored_broker import prepare
    from kstore.errors import ConfigError, DirectoryInUseError

    config = read_server_config(options.server_config)
    if not config.is_in_cluster:
        raise UsageError(f"{options.server_config} belongs to a standalone broker, which needs no such step")
    try:
        with Pool.from_options(options) as pool:
            prepare(
                config.log_dirs,
                pool,
                empty_dirs=options.empty_dir,
                keeps_leaderless=options.keep_leaderless,
                executes=options.execute,
            )
    except DirectoryInUseError as error:
        raise UsageError(f"{error}; stop the broker first") from None
    except (ConfigError, OSError) as error:
        raise UsageError(str(error)) from None
    return 0
