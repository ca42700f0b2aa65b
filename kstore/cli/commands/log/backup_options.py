"""The command lines of `kstore log backup`, `restore` and `points`."""

import argparse
import re

from kstore.cli.backups.options import STORES, add_run_options, seconds, store
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.places import parse_offset
from kstore.cli.terminal.store_options import add_store_options
from kstore.common.local_path import local_path

BACKUP_EXAMPLES = """
kstore log backup /var/lib/kstore s3://bucket/shop --every 5s     a continuous backup, beside the broker
kstore log backup /var/lib/kstore file:///mnt/nas/backups/shop    one more point in a store
kstore log backup /var/lib/kstore /backup/kstore                  an ordinary log directory
kstore log backup /disk1/kafka /disk2/kafka /backup/kafka         a broker with two directories
"""
RESTORE_EXAMPLES = """
kstore log restore s3://bucket/shop /var/lib/kstore                 the newest point
kstore log restore s3://bucket/shop before --at 2027-01-05T09:30Z   the state at that time
"""
POINTS_EXAMPLES = """
kstore log points s3://bucket/shop
kstore log points s3://bucket/shop --max-age 5m > /dev/null    for cron and monitors
"""


def add_backup(group: Commands) -> None:
    backup = add_command(
        group,
        "backup",
        run_backup,
        summary="back up a log, a store or a standalone broker, even while it is running",
        description="Copies records, cursors, queues and groups, while the source keeps running. A store gets a point"
        " with only\nthe new bytes, for `kstore log restore`. A path gets an ordinary log directory.",
        examples=BACKUP_EXAMPLES,
    )
    backup.add_argument(
        "sources", nargs="+", metavar="SRC", help="a log directory; for a broker, name all of its directories"
    )
    backup.add_argument(
        "target",
        type=lambda text: text if text.startswith(STORES) else local_path(text),
        metavar="DST",
        help="s3://bucket/prefix or file:///path; or a new or empty directory, or the previous backup",
    )
    add_run_options(backup)
    restore = add_command(
        group,
        "restore",
        run_restore,
        summary="create a log directory from a backup in a store",
        description="Downloads one point of a backup, checks every byte, and builds the indexes.",
        examples=RESTORE_EXAMPLES,
    )
    points = add_command(
        group,
        "points",
        run_points,
        summary="list the points of a backup in a store, and check that it is current",
        description="Lists the newest points and some of the earlier ones. It fails if the newest point is\n"
        "incomplete, or lacks an object.",
        examples=POINTS_EXAMPLES,
    )
    for parser in (restore, points):
        parser.add_argument("url", type=store, metavar="URL", help="the backup: s3://bucket/prefix or file:///path")
    restore.add_argument("directory", type=local_path, metavar="DIR", help="a new or empty directory")
    choice = restore.add_mutually_exclusive_group()
    choice.add_argument("--at", type=moment, metavar="TIME", help="the last point up to this time, such as -1h")
    choice.add_argument("--point", type=int, metavar="N", help="the point with this number in `kstore log points`")
    restore.add_argument(
        "--topic", dest="topics", action="append", metavar="NAME", help="only this topic, with the groups; repeatable"
    )
    restore.add_argument("--incomplete", action="store_true", help="allow a point in which some partitions are behind")
    restore.add_argument(
        "--give-up", action="store_true", help="leave out the records that are damaged in the store, and name them"
    )
    restore.add_argument(
        "--take-over",
        action="store_true",
        help="replace the lost source, and continue its backup under the same address; refused while that is running",
    )
    points.add_argument("--all", action="store_true", help="list every point")
    points.add_argument(
        "--max-age",
        type=seconds,
        metavar="TIME",
        help="fail if the backup has not been current for so long; choose more than twice its interval",
    )
    for parser in (backup, restore, points):
        add_json(parser)
        add_store_options(parser)


def moment(text: str) -> int:
    if re.fullmatch(r"\d+[a-z]*|[a-z]+", text) or (requested := parse_offset(text)).kind != "time":
        raise argparse.ArgumentTypeError(f"{text!r} is not a time such as -1h or 2027-01-05T09:30Z")
    return requested.number


def run_backup(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.backup import back_up

    back_up(options)
    return 0


def run_restore(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.backup import restore_point

    restore_point(options)
    return 0


def run_points(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.backup import show_points

    show_points(options)
    return 0
