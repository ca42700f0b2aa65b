"""`kstore cluster backup`."""

import argparse
import threading

from kstore.cli.backups.options import add_run_options, store
from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.store_options import add_store_options, refuse_unused_store_options

EXAMPLES = """
kstore cluster backup s3://bucket/shop --every 5s -b broker:9092   a continuous backup
kstore cluster backup file:///mnt/nas/shop -b broker:9092          one more point
kstore log restore s3://bucket/shop data                           a standalone broker with all topics and groups
"""


def add_backup(group: Commands) -> None:
    parser = add_command(
        group,
        "backup",
        run_backup,
        summary="back up all records, offsets, groups, ACLs and quotas of a kstore or Kafka cluster",
        description="Fetches what is new, and adds a consistent point to the backup in a store. It needs no disk.\n"
        "`kstore log points` checks the backup, and `kstore log restore` makes a standalone broker of it.",
        examples=EXAMPLES,
    )
    parser.add_argument("url", type=store, metavar="URL", help="the backup: s3://bucket/prefix or file:///path")
    add_run_options(parser)
    parser.add_argument(
        "--accept-loss",
        action="store_true",
        help="continue with the partitions that have lost records; the earlier points keep those until they expire",
    )
    add_json(parser)
    add_connection(parser)
    add_store_options(parser)


def run_backup(options: argparse.Namespace) -> int:
    from kstore.cli.backups.definitions import Definitions
    from kstore.cli.backups.leaders import Leaders
    from kstore.cli.backups.showing import running, show_result
    from kstore.cli.backups.source import Cluster
    from kstore.cli.clients.cluster_client import ClusterClient
    from kstore.operations.backups.points.history import History
    from kstore.operations.backups.points.running import Run

    refuse_unused_store_options(options, options.url)
    if options.every and options.accept_loss:
        raise UsageError("--accept-loss cannot be used with --every, because it would hide later losses")
    with running(options, options.url) as show, ClusterClient.from_options(options) as client:
        history = History(options.url, endpoint=options.endpoint, region=options.region)
        source = Cluster(Leaders(client), Definitions(client), history.store, accepts_losses=options.accept_loss)
        history.prepare()
        run = Run(source, history, options.keep and max(1, round(1000 * options.keep)), show)
        if options.every:
            run.follow(options.every, threading.Event())
        else:
            run.once()
    show_result(options, options.url, run.result)
    return 0
