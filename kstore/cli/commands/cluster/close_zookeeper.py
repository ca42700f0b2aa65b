"""`kstore cluster close-zookeeper`: gives existing znodes the ACLs that `zookeeper.set.acl` gives to new ones."""

import argparse
import sys

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line

TIMEOUT_S = 30.0
SHOWN_REFUSALS = 10

DESCRIPTION = """\
Sets ZooKeeper ACLs, so that only the brokers can change the cluster's znodes and read their secrets.
All brokers must already be running with zookeeper.set.acl=true. The command logs in as a broker does,
with the certificate from server.properties and the login from KAFKA_OPTS.
"""


def add_close_zookeeper(group: Commands) -> None:
    parser = add_command(
        group,
        "close-zookeeper",
        run,
        summary="protect the znodes that were created before zookeeper.set.acl was turned on",
        description=DESCRIPTION,
        examples="kstore cluster close-zookeeper --server-config /etc/kstore/server.properties",
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of a broker")


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.zookeeper import in_session_of_broker, read_server_config
    from kstore.cluster.zk.open_znodes import close_znodes

    config = read_server_config(options.server_config)
    if not config.zookeeper_connect or not config.zookeeper_security.set_acl:
        raise UsageError(f"{options.server_config} needs zookeeper.connect and zookeeper.set.acl=true")
    closing = in_session_of_broker(close_znodes, config, TIMEOUT_S)
    print(f"closed {count_text(closing.were_open, 'open znode')} of {closing.total}")
    for refusal in closing.refusals[:SHOWN_REFUSALS]:
        print(f"kstore: {one_line(refusal)}", file=sys.stderr)
    if closing.refusals:
        raise CommandError(f"not changed, and not searched for children: {count_text(len(closing.refusals), 'znode')}")
    return 0
