"""`kstore cluster after-restore`: the step between the restore of ZooKeeper's data and the start of the brokers."""

import argparse
import time

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import count_text

TIMEOUT_S = 30.0

DESCRIPTION = """\
Run this after restoring ZooKeeper's data from a backup, while all brokers are stopped. It raises the
leader epochs and producer ids above any that the brokers have used since the backup. When the brokers
start, each partition waits for all its replicas, and the replica with the longest log becomes the leader.
With tiered storage, it also names the topics whose restored settings differ from those of their archives.
"""


def add_after_restore(group: Commands) -> None:
    parser = add_command(
        group,
        "after-restore",
        run,
        summary="prepare a restored ZooKeeper backup before the brokers start",
        description=DESCRIPTION,
        examples="kstore cluster after-restore --server-config /etc/kstore/server.properties",
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of a broker")


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.zookeeper import in_session_of_broker, read_server_config
    from kstore.cluster.zk.restore import mark_restored

    config = read_server_config(options.server_config)
    if not config.zookeeper_connect:
        raise UsageError(f"{options.server_config} has no zookeeper.connect; a standalone broker needs no such step")
    count = in_session_of_broker(
        lambda session: mark_restored(session, now_ms=time.time_ns() // 1_000_000), config, TIMEOUT_S
    )
    if (remote := config.remote_store) is not None:
        from kstore.cli.commands.cluster.restored_settings import compare_with_archives

        in_session_of_broker(lambda session: compare_with_archives(session, config, remote), config, TIMEOUT_S)
    print(f"raised the leader epochs of {count_text(count, 'partition')}; start all brokers now")
    return 0
