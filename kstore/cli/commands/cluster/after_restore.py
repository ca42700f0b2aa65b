"""`kstore cluster after-restore`: the step between the restore of ZooKeeper's data and the start of the brokers."""

import argparse
import time

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import count_text
from kstore.errors import ConfigError

TIMEOUT_S = 30.0

DESCRIPTION = """\
Run it after ZooKeeper's data was restored from a backup, while all brokers are stopped. It raises leader epochs and
producer ids above those that the brokers have used since the backup. When the brokers start, each partition waits for
all its replicas, and the longest log leads.
"""


def add_after_restore(group: Commands) -> None:
    parser = add_command(
        group,
        "after-restore",
        run,
        summary="make a restored backup of ZooKeeper safe for the brokers",
        description=DESCRIPTION,
        examples="kstore cluster after-restore --server-config /etc/kstore/server.properties",
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of a broker")


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.zookeeper import in_session
    from kstore.cluster.zk.restore import mark_restored
    from kstore.server.config.server_config import ServerConfig

    try:
        config = ServerConfig.from_file(options.server_config)
    except ConfigError as error:
        raise UsageError(str(error)) from None
    if not config.zookeeper_connect:
        raise UsageError(f"{options.server_config} has no zookeeper.connect; a broker on its own needs no such step")
    count = in_session(
        lambda session: mark_restored(session, now_ms=time.time_ns() // 1_000_000),
        config.zookeeper_connect,
        TIMEOUT_S,
        security=config.zookeeper_security,
        source="zookeeper.connect",
    )
    print(f"raised the leader epochs of {count_text(count, 'partition')}; start all brokers now")
    return 0
