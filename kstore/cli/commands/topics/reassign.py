"""`kstore topics reassign`: moves partitions to other brokers, and lists and cancels reassignments (KIP-455)."""

import argparse
import json
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.refusals import reason
from kstore.cli.commands.topics.elect import named_partitions
from kstore.cli.commands.topics.placement import Key, Placement, spread
from kstore.cli.terminal.arguments import Commands, add_command, add_json, integer
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.output import Column, count_text, print_table, warn
from kstore.cli.terminal.places import by_topic, parse_topic
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.units import parse_rate
from kstore.errors import NoReassignmentInProgressError
from kstore.model import JsonObject
from kstore.text_file import EncodingError, decode_text

VERSION = 0
NO_REASSIGNMENT = NoReassignmentInProgressError.code
POLL_S = 0.2
MEASURED_POLL_S = 1.0

PLAN_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("REPLICAS", "replicas"),
    Column("NEW", "new"),
)
REASSIGNMENT_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("REPLICAS", "replicas"),
    Column("ADDING", "adding"),
    Column("REMOVING", "removing"),
    Column("ISR", "isr"),
)

EXAMPLES = """
kstore topics reassign orders events --brokers 1,2,3,4              shows the plan for four brokers
kstore topics reassign orders events --brokers 1,2,3,4 --execute    does it
kstore topics reassign orders --brokers 1,2,3 --copies 3 --execute    with another number of replicas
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
        summary="move partitions to other brokers, list and cancel reassignments",
        description=(
            "Shows the new replicas of partitions, and with --execute moves them. The old replicas are removed after"
            "\nall new ones are in sync."
        ),
        examples=EXAMPLES,
    )
    reassign.add_argument("topics", nargs="*", metavar="TOPIC[:PARTITIONS]")
    how = reassign.add_mutually_exclusive_group(required=True)
    how.add_argument(
        "--brokers", type=broker_ids, metavar="ID,ID", help="spread evenly over these brokers, with few moves"
    )
    how.add_argument(
        "--replicas", type=broker_ids, metavar="ID,ID", help="exactly these brokers, the preferred leader first"
    )
    how.add_argument("--file", metavar="FILE", help="a reassignment file of Kafka; - for standard input")
    how.add_argument("--list", action="store_true", help="list reassignments in progress")
    how.add_argument("--cancel", action="store_true", help="cancel reassignments of these TOPICs, or all")
    how.add_argument("--unthrottle", action="store_true", help="remove the throttles of these TOPICs, or of all")
    reassign.add_argument(
        "--throttle", type=parse_rate, metavar="RATE", help="bytes per second and broker for the copies, such as 10MB"
    )
    reassign.add_argument(
        "--copies", type=integer(1, 2**15 - 1), metavar="N", help="with --brokers: replicas per partition"
    )
    reassign.add_argument(
        "--execute", action="store_true", help="move the partitions; without it the plan is only shown"
    )
    reassign.add_argument(
        "--wait", type=float, metavar="S", help="with --execute: wait up to S seconds until all are moved"
    )
    add_json(reassign)
    add_connection(reassign, client_options=False)


def broker_ids(text: str) -> list[int]:
    ids = [int(word) for word in text.split(",")]
    if any(one < 0 for one in ids) or len(set(ids)) != len(ids):
        raise argparse.ArgumentTypeError(f"{text} is not a list of different broker ids")
    return ids


def run_reassign(options: argparse.Namespace) -> int:
    check(options)
    with ClusterClient.from_options(options) as client:
        if options.list:
            rows = list_reassignments(client, selected_partitions(client, options.topics))
            print_table(REASSIGNMENT_COLUMNS, rows, as_json=options.json)
            return 0
        if options.cancel:
            return cancel(client, options)
        if options.unthrottle:
            unthrottle(client, options.topics)
            return 0
        current, target = plan(client, options)
        rows = [
            {
                "topic": topic,
                "partition": number,
                "replicas": current[topic, number],
                "new": new,
                "executed": options.execute,
            }
            for (topic, number), new in sorted(target.items())
            if list(current[topic, number]) != new
        ]
        if not options.execute:
            print_table(PLAN_COLUMNS, rows, as_json=options.json)
            if not options.json:
                print("nothing was changed: add --execute to do so", file=sys.stderr)
            return 0
        with throttling(client, options.throttle, current, target):
            moves = {key: new for key, new in target.items() if list(current[key]) != new}
            status = alter(client, moves) if moves else 0
            print_table(PLAN_COLUMNS, rows, as_json=options.json)
            if options.wait is not None and status == 0:
                sys.stdout.flush()
                wait(client, options, list(target))
        return status


@contextmanager
def throttling(
    client: ClusterClient, rate: int | None, current: Mapping[Key, Sequence[int]], target: Placement
) -> Iterator[None]:
    """Afterwards the throttle stays only on topics that are still being moved, and a notice says so."""
    if rate is None:
        yield
        return
    from kstore.cli.commands.topics.throttle import remove_throttle, set_throttle

    topics = {topic for topic, _ in target}
    sources = {key: replicas for key, replicas in current.items() if list(replicas) != target[key]}
    targets = {key: target[key] for key in sources}
    for row in list_reassignments(client, None):
        if (key := (row["topic"], row["partition"]))[0] in topics:
            sources[key] = [each for each in row["replicas"] if each not in row["adding"]]
            targets[key] = target.get(key) or row["replicas"]
    try:
        set_throttle(client, rate, sources, targets)
        yield
    finally:
        moving = {row["topic"] for row in list_reassignments(client, None)}
        remove_throttle(client, topics - moving, is_last=not moving)
        if moving:
            warn("the throttle stays until `kstore topics reassign --unthrottle`")


def unthrottle(client: ClusterClient, words: Sequence[str]) -> None:
    from kstore.cli.commands.topics.throttle import remove_throttle

    topics = {parse_topic(word)[0] for word in words} or {each.name or "" for each in client.metadata().topics}
    remove_throttle(client, topics, is_last=all(row["topic"] in topics for row in list_reassignments(client, None)))


def check(options: argparse.Namespace) -> None:
    """Raises UsageError for invalid combinations of options."""
    plans = options.brokers or options.replicas
    if plans and not options.topics:
        raise UsageError("name the topics to move")
    if options.file and options.topics:
        raise UsageError("--file has the partitions to move: name no topics")
    if options.copies is not None and not options.brokers:
        raise UsageError("--copies goes with --brokers")
    if (options.list or options.cancel or options.unthrottle) and (options.execute or options.throttle):
        raise UsageError(
            f"{'--execute' if options.execute else '--throttle'} goes with --brokers, --replicas or --file"
        )
    if options.wait is not None and not options.execute:
        raise UsageError("--wait goes with --execute")


# --- plan ---


def plan(client: ClusterClient, options: argparse.Namespace) -> tuple[Mapping[Key, Sequence[int]], Placement]:
    """Returns the current and the new replicas of the partitions to reassign. Raises CommandError, UsageError."""
    wanted = read_file(options.file) if options.file else None
    words = options.topics if wanted is None else [f"{topic}:{number}" for topic, number in wanted]
    current = {key: each.replicas for key, each in named_partitions(client, words).items()}
    if wanted is not None:
        return current, wanted
    if options.replicas:
        return current, {key: list(options.replicas) for key in current}
    alive = {broker.node_id: broker.rack for broker in client.metadata([]).brokers}
    for broker in options.brokers:
        if broker not in alive:
            raise CommandError(f"broker {broker} is not live; live brokers are {', '.join(map(str, sorted(alive)))}")
    try:
        return current, spread(current, options.brokers, alive, copies=options.copies)
    except ValueError as error:
        raise CommandError(str(error)) from None


def read_file(name: str) -> Placement:
    """Reads a file for `kafka-reassign-partitions.sh --reassignment-json-file`. Raises UsageError."""
    try:
        found = json.loads(decode_text(sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes()))
        placement = {
            (str(each["topic"]), whole_number(each["partition"])): [
                whole_number(replica) for replica in each["replicas"]
            ]
            for each in found["partitions"]
        }
    except OSError as error:
        raise UsageError(f"{name}: {error.strerror}") from None
    except EncodingError as error:
        raise UsageError(f"{name}: {error}") from None
    except (ValueError, KeyError, TypeError, OverflowError) as error:
        raise UsageError(f"{name}: not a reassignment file of Kafka: {error!r}") from None
    if not placement:
        raise UsageError(f"{name}: has no partitions")
    return placement


def whole_number(value: Any) -> int:
    """Converts a value to an int, and refuses fractions. Raises ValueError, TypeError, OverflowError."""
    number = int(value)
    if isinstance(value, float) and number != value:
        raise ValueError(f"{value} is not a whole number")
    return number


# --- start and cancel ---


def alter(client: ClusterClient, target: Mapping[Key, Sequence[int] | None], *, tolerated: int = 0) -> int:
    """Starts reassignments, or cancels those whose target is None. Prints refusals and returns the exit status."""
    from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Request

    topics: dict[str, list[Request.ReassignablePartition]] = {}
    for (topic, number), replicas in sorted(target.items()):
        part = Request.ReassignablePartition(
            partition_index=number, replicas=None if replicas is None else list(replicas)
        )
        topics.setdefault(topic, []).append(part)
    request = Request(
        timeout_ms=client.timeout_ms,
        topics=[Request.ReassignableTopic(name=name, partitions=parts) for name, parts in topics.items()],
    )
    answer = client.send_to_controller(request, VERSION, codes=lambda answer: [answer.error_code])
    if answer.error_code:
        raise CommandError(reason(answer.error_code, answer.error_message))
    status = 0
    for result in answer.responses:
        for each in result.partitions:
            if each.error_code not in (0, tolerated):
                status = FAILED
                message = reason(each.error_code, each.error_message)
                print(f"kstore: {result.name}-{each.partition_index}: {message}", file=sys.stderr)
    return status


def cancel(client: ClusterClient, options: argparse.Namespace) -> int:
    rows = list_reassignments(client, selected_partitions(client, options.topics))
    if rows:
        # A reassignment that has completed in the meantime is no error.
        moving: dict[Key, None] = {(row["topic"], row["partition"]): None for row in rows}
        status = alter(client, moving, tolerated=NO_REASSIGNMENT)
    else:
        status = 0
    print_table(REASSIGNMENT_COLUMNS, rows, as_json=options.json)
    return status


# --- reassignments in progress ---


def selected_partitions(client: ClusterClient, words: list[str]) -> list[Key] | None:
    """The partitions from the command line, or None for all."""
    return list(named_partitions(client, words)) if words else None


def list_reassignments(client: ClusterClient, keys: Collection[Key] | None) -> list[JsonObject]:
    from kstore.cli.figures.moves import list_moves

    moves = {(row["topic"], row["partition"]): row for row in list_moves(client)}
    chosen = sorted(moves if keys is None else moves.keys() & keys)
    partitions = named_partitions(client, list(by_topic(chosen))) if chosen else {}
    return [moves[key] | {"isr": partitions[key].isr if key in partitions else None} for key in chosen]


def wait(client: ClusterClient, options: argparse.Namespace, keys: Sequence[Key]) -> None:
    """Waits until the reassignments are complete. Raises CommandError after --wait."""
    deadline = time.monotonic() + options.wait
    progress, sizes, most = Progress("copying", 0), dict[Key, int](), 0
    try:
        while keys and (rows := list_reassignments(client, keys)):
            if time.monotonic() > deadline:
                moving = count_text(len(rows), "partition")
                raise CommandError(f"{moving} still being moved after {options.wait:g} s; see --list")
            most = max(most, len(rows))
            if progress.is_enabled:
                with suppress(CommandError):  # missing sizes must not end the wait
                    measure(client, rows, sizes, progress)
                progress.advance(0, f"{most - len(rows)} of {count_text(most, 'partition')} moved")
            time.sleep(MEASURED_POLL_S if progress.is_enabled else POLL_S)
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted, but the moves go on: --list shows them, and --cancel ends them",)
        raise
    finally:
        progress.clear()


def measure(client: ClusterClient, rows: Sequence[JsonObject], sizes: dict[Key, int], progress: Progress) -> None:
    """Sets the bytes of `progress`. `sizes` remembers the bytes to copy, also those of completed moves."""
    from kstore.cli.clients.survey import Survey
    from kstore.cli.figures.disks import read_disks
    from kstore.cli.figures.moves import copy_progress

    disks = read_disks(Survey(client, []))
    missing = 0
    for row in rows:
        key = (row["topic"], row["partition"])
        found = copy_progress(key, row["adding"], disks)
        sizes[key] = found["total"]
        missing += found["total"] - found["copied"]
    progress.total = sum(sizes.values())
    progress.done = progress.total - missing
