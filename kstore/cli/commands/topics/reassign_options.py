"""The command line of `kstore topics reassign`."""

import argparse

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.moves.options import add_execution, check_execution
from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import UsageError

EXAMPLES = """
kstore topics reassign orders events --brokers 1,2,3,4              shows the plan for four brokers
kstore topics reassign orders events --brokers 1,2,3,4 --execute    does it
kstore topics reassign orders --copies 3 --execute                  with another number of replicas
kstore topics reassign orders:0,3 --replicas 3,1 --execute --wait 600
kstore topics reassign orders --brokers 4,5,6 --execute --throttle 10MB --wait 3600
kstore topics reassign --list
kstore topics reassign orders --cancel
"""


def add_reassign(group: Commands) -> None:
    reassign = add_command(
        group,
        "reassign",
        run_reassign,
        summary="move partitions to other brokers, or list and cancel such moves",
        description=(
            "Shows the new replicas of the partitions, and moves them if you add --execute. The old replicas are"
            " removed\nonce all new ones are in sync."
        ),
        examples=EXAMPLES,
    )
    reassign.add_argument("topics", nargs="*", metavar="TOPIC[:PARTITIONS]")
    how = reassign.add_mutually_exclusive_group()
    how.add_argument(
        "--brokers",
        type=broker_ids,
        metavar="ID,ID",
        help="spread the replicas evenly over these brokers, with few moves",
    )
    how.add_argument(
        "--replicas",
        type=broker_ids,
        metavar="ID,ID",
        help="use exactly these brokers; the first is the preferred leader",
    )
    how.add_argument(
        "--file", metavar="FILE", help="read the plan from a file in Kafka's reassignment format; - is standard input"
    )
    how.add_argument("--list", action="store_true", help="list reassignments in progress")
    how.add_argument(
        "--cancel",
        action="store_true",
        help="cancel the reassignments of these topics, or of all topics if you name none, and remove their throttles",
    )
    how.add_argument(
        "--unthrottle",
        action="store_true",
        help="remove the throttles of these topics, or of all topics if you name none",
    )
    reassign.add_argument(
        "--copies",
        type=integer(1, 2**15 - 1),
        metavar="N",
        help="the number of replicas of each partition, on --brokers or else on all brokers",
    )
    add_execution(reassign)


def broker_ids(text: str) -> list[int]:
    ids = [int(word) for word in text.split(",")]
    if any(one < 0 for one in ids) or len(set(ids)) != len(ids):
        raise argparse.ArgumentTypeError(f"{text} is not a list of distinct broker ids")
    return ids


def check(options: argparse.Namespace) -> None:
    """Raises UsageError for invalid combinations of options."""
    others = (options.replicas, options.file, options.list, options.cancel, options.unthrottle)
    plans = options.brokers or options.replicas or options.copies
    if not plans and not any(others):
        raise UsageError("give one of --brokers, --copies, --replicas, --file, --list, --cancel and --unthrottle")
    if options.copies is not None and any(others):
        raise UsageError("--copies cannot be used with --replicas, --file, --list, --cancel or --unthrottle")
    if plans and not options.topics:
        raise UsageError("name the topics to move")
    if options.file and options.topics:
        raise UsageError("--file already lists the partitions to move: do not name any topics")
    for name in ("execute", "throttle", "force"):
        if getattr(options, name) and not (plans or options.file):
            raise UsageError(f"--{name} requires --brokers, --copies, --replicas or --file")
    check_execution(options)


def run_reassign(options: argparse.Namespace) -> int:
    from kstore.cli.commands.topics.reassign import reassign

    check(options)
    with ClusterClient.from_options(options) as client:
        return reassign(client, options)
