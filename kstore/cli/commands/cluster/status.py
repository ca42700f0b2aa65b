"""`kstore cluster status`: the brokers of a cluster, its problems, and the partitions that lack a leader or replicas.

`inspection/health.py` decides the exit status.
"""

import argparse
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NoReturn

from kstore.cli.admin.min_isr import MIN_ISR
from kstore.cli.clients.options import add_connection
from kstore.cli.commands.cluster.problems import print_problems
from kstore.cli.inspection.health import (
    Status,
    as_json,
    partition_groups,
    summary,
)
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, age_text, count_text, heading, one_line, print_json, print_table, warn
from kstore.common.units import size_text

if TYPE_CHECKING:
    from kstore.cli.inspection.monitor import Figures

POLL_S = 0.2
CLEAR_SCREEN = "\x1b[H\x1b[2J"
# So many rows of partitions or problems fit on the screen of --watch.
WATCHED_ROWS = 10

BROKER_COLUMNS = (
    Column("BROKER", "broker", right=True),
    Column("ADDRESS", "address"),
    Column("RACK", "rack"),
    Column("CONTROLS", "controls"),
    Column("LEADS", "leads", right=True),
    Column("PREFERRED", "preferred", right=True),
    Column("REPLICAS", "replicas", right=True),
    Column("OUT OF SYNC", "out_of_sync", right=True),
)
SIZE_COLUMNS = (
    Column("SIZE", "size", right=True, text=size_text),
    Column("DISK FREE", "free", right=True, text=size_text),
)
VERSION_COLUMN = Column("VERSION", "version")
EPOCH_COLUMN = Column("EPOCH", "epoch", right=True)
GROUP_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("STATE", "state"),
    Column("CAUSE", "cause"),
    Column("PARTITIONS", "summary"),
)
ARCHIVE_COLUMNS = (
    Column("TIERED TOPIC", "topic"),
    Column("PARTITIONS", "partitions", right=True),
    Column("LOCAL", "local", right=True, text=size_text),
    Column("ARCHIVED", "archived", right=True, text=size_text),
    Column("TO UPLOAD", "waiting", right=True, text=size_text),
    Column("NOT ARCHIVED", "unarchived", right=True, text=size_text),
    Column("OLDEST", "unarchived_age_ms", right=True, text=age_text),
)

EXAMPLES = """
kstore cluster status
kstore cluster status --watch
kstore cluster status --wait 120 && echo the next broker may be restarted
kstore cluster status --zookeeper 127.0.0.1:2181/kafka
kstore cluster status --json | jq '.partitions[] | select(.state == "offline")'
"""


def add_status(group: Commands) -> None:
    status = add_command(
        group,
        "status",
        run_status,
        summary="show the brokers, out-of-sync partitions, and problems such as damage or a full or hung disk",
        description=(
            "Shows the state of the cluster's brokers and partitions. The exit status is:\n"
            "  0  the cluster is healthy\n"
            "  1  no broker responds\n"
            "  3  replicas are out of sync, a broker does not respond or cannot reach ZooKeeper, its controller\n"
            "     or another broker, two brokers have the same address, an internal topic needs more brokers,\n"
            "     remote storage fails, or the broker's backup is not current\n"
            "  4  partitions are offline or below min.insync.replicas, a disk is full, hung or has failed,\n"
            "     or the broker has been replaced from its backup\n"
            "  5  records cannot be read\n"
            "The partitions decide first, so a full disk gives 3 once its replicas have left the ISR.\n"
            "With --wait, disks, remote storage, the backup and unreadable records do not count,"
            " but a move that is still copying gives 3."
        ),
        examples=EXAMPLES,
        needs_output=True,
    )
    status.add_argument(
        "--wait", type=float, metavar="S", help="wait up to S seconds until it is safe to stop a broker"
    )
    status.add_argument(
        "--watch", action="store_true", help="refresh until Ctrl-C, and also show records per second, lag and disk use"
    )
    status.add_argument(
        "--zookeeper",
        metavar="HOST:PORT[/PATH]",
        help="also show the broker epochs, which it reads from this ZooKeeper",
    )
    add_json(status)
    add_connection(status)


def run_status(options: argparse.Namespace) -> int:
    if options.watch:
        return watch(options)
    from kstore.cli.clients.pool import Pool
    from kstore.cli.commands.cluster.status_reading import read_status

    with Pool.from_options(options) as pool:
        status = wait_for_health(lambda: read_status(pool), options.wait or 0)
    if unknown := sorted({row["topic"] for row in status.failing} - status.min_isr.keys()):
        warn(f"{MIN_ISR} of {count_text(len(unknown), 'topic')} cannot be read, so this command assumes 1")
    epochs = None if options.zookeeper is None else broker_epochs(options.zookeeper, options.timeout)
    if epochs is not None:
        for row in status.brokers:
            row["epoch"] = epochs.get(row["broker"])
    with suppress(BrokenPipeError):  # A reader that leaves early must not turn the status into 0.
        if options.json:
            print_json(as_json(status))
        else:
            print_status(status, () if epochs is None else (EPOCH_COLUMN,))
    if options.wait and status.wait_status:
        state = "is still moving replicas" if status.moving and not status.exit_status else "is not healthy"
        warn(f"the cluster {state} after {options.wait:g} s")
    elif options.wait and status.problems is not None and status.problems.has_bad_archive:
        warn("remote storage has a problem, so more clients may wait after a restart (docs/failures/remote-storage.md)")
    return status.exit_status if options.wait is None else status.wait_status


def wait_for_health(read_status: Callable[[], Status], wait_s: float) -> Status:
    """Returns the last status if the time runs out. Raises CommandError."""
    deadline, has_warned = time.monotonic() + wait_s, False
    while True:
        try:
            status = read_status()
            if status.wait_status == 0 or time.monotonic() >= deadline:
                return status
        except CommandError as error:  # The only broker may be restarting.
            if time.monotonic() >= deadline:
                raise
            if not has_warned:
                warn(f"still waiting: {error}")
                has_warned = True
        time.sleep(POLL_S)


def broker_epochs(connect: str, timeout: float) -> dict[int, int]:
    """Only ZooKeeper has them, because no response to a client contains them. Raises CommandError."""
    from kstore.cli.clients.zookeeper import in_session
    from kstore.cluster.zk.cluster_znodes import ClusterZnodes

    brokers = in_session(lambda session: ClusterZnodes(session).brokers(), connect, timeout)
    return {broker.id: broker.epoch for broker in brokers.values()}


def print_status(status: Status, more_columns: Sequence[Column], most: int | None = None) -> None:
    node = "broker" if status.quorum is None else "node"
    controller = "no controller" if status.controller is None else f"{node} {status.controller} controls"
    print(f"{heading(f'cluster {status.cluster_id}', sys.stdout)}: {controller}")
    if status.quorum is not None and status.quorum.voters:
        from kstore.cli.inspection.quorum import COLUMNS

        print_table(COLUMNS, status.quorum.voters)
    rows = [
        row
        | {"address": row["address"] if row["alive"] else "not there", "controls": "yes" if row["controls"] else None}
        for row in status.brokers
    ]
    print_table((*BROKER_COLUMNS, *more_columns, VERSION_COLUMN), rows)
    found = summary(status)
    state = (
        f"{found['offline']} offline, {found['under_min_isr']} under min.insync.replicas,"
        f" {found['under_replicated']} under-replicated, {found['not_preferred']} not led by the preferred replica"
    )
    print(f"{count_text(status.partition_count, 'partition')}: {state}")
    if status.moving:
        print(f"{count_text(status.moving, 'partition')} being moved; see `kstore topics reassign --list`")
    if groups := partition_groups(status):
        print_table(GROUP_COLUMNS, groups[:most])
    if most is not None and len(groups) > most:
        print(f"and {len(groups) - most} more")
    if status.problems is not None:
        if tiered := status.problems.as_json().get("tiered_topics"):
            print_table(ARCHIVE_COLUMNS, tiered[:most])
        if backup := status.problems.backup:
            age = "no point yet" if backup["age_ms"] is None else f"{age_text(backup['age_ms'])} old"
            print(f"backup in {one_line(backup['address'])}: {age}")
        print_problems(status.problems, most)


def watch(options: argparse.Namespace) -> NoReturn:
    """Goes on while no broker answers. A terminal is redrawn, and a pipe gets one status after the other."""
    from kstore.cli.clients.pool import Pool
    from kstore.cli.inspection.monitor import Monitor

    if options.wait or options.zookeeper:
        raise UsageError("--watch cannot be used with --wait or --zookeeper")
    with Pool.from_options(options) as pool:
        monitor = Monitor(pool)
        while True:
            pause_s = monitor.refresh()
            figures = None if monitor.error else monitor.figures
            if options.json:
                print_json({"error": monitor.error} if figures is None else figures.overview())
            else:
                print(CLEAR_SCREEN if sys.stdout.isatty() else "", end=time.strftime("%X\n"))
                if figures is None:
                    print(one_line(monitor.error or ""))
                else:
                    print_figures(figures)
            sys.stdout.flush()
            time.sleep(pause_s)


def print_figures(figures: Figures) -> None:
    print_status(figures.status, SIZE_COLUMNS, WATCHED_ROWS)
    rate, lag = ("-" if value is None else f"{value:,.0f}" for value in (figures.rate, figures.known_lag))
    lag = lag if figures.lag == figures.known_lag else f"at least {lag}"
    groups, moves = count_text(len(figures.groups or ()), "group"), count_text(len(figures.moves), "move")
    print(f"{rate} records/s, lag {lag} in {groups}, {moves} in progress")
    for notice in figures.notices:
        print(one_line(notice))
