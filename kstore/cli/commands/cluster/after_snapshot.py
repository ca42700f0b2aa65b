"""`kstore cluster after-snapshot`: the step between the restore of one broker's directories and its start.

The other replicas remove tombstones and markers once this broker has confirmed them (rule all-have-it). An older copy
of its logs lacks them, and would bring deleted keys and aborted records back. So such logs are fetched again.
"""

import argparse

from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError

DESCRIPTION = """\
Run it on a broker of a cluster whose directories were restored from a snapshot or another copy, before that broker
starts. The other brokers must run. It removes the compacted, transactional and internal partitions that another broker
leads, because their old logs would bring deleted keys and aborted records back. It never removes a sole copy, or a
log with records that its leader lacks.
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
        summary="make the restored directories of one broker safe for its start",
        description=DESCRIPTION,
        examples=EXAMPLES,
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of that broker")
    parser.add_argument(
        "--keep-leaderless",
        action="store_true",
        help="treat partitions without a leader as sole copies, although deleted keys may return",
    )
    parser.add_argument(
        "--empty-dir",
        action="append",
        default=[],
        metavar="DIR",
        help="a directory of log.dirs that is not restored, and with which the broker starts empty (repeatable)",
    )
    parser.add_argument("--execute", action="store_true", help="change the files")
    add_connection(parser, client_options=False)


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.zookeeper import read_server_config
    from kstore.cli.logs.restored_broker import prepare
    from kstore.errors import ConfigError, DirectoryInUseError

    config = read_server_config(options.server_config)
    if not config.is_in_cluster:
        raise UsageError(f"{options.server_config} is that of a standalone broker, which needs no such step")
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
    except BrokenPipeError:
        raise
    except (ConfigError, OSError) as error:
        raise UsageError(str(error)) from None
    return 0
