"""`kstore topics reassign`: moves partitions to other brokers, and lists and cancels reassignments (KIP-455)."""

import argparse
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import reason
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics import log_dirs
from kstore.cli.commands.topics.elect import named_partitions
from kstore.cli.commands.topics.log_dirs import DirectoryMove
from kstore.cli.commands.topics.placement import Key, Placement, spread
from kstore.cli.commands.topics.plan_file import read_file
from kstore.cli.commands.topics.throttle import remove_throttle, set_throttle
from kstore.cli.figures.disks import read_disks
from kstore.cli.figures.moves import copy_progress, list_moves
from kstore.cli.terminal.errors import FAILED, CommandError
from kstore.cli.terminal.output import Column, count_text, print_table, warn
from kstore.cli.terminal.places import by_topic, parse_topic
from kstore.cli.terminal.progress import Progress
from kstore.errors import NoReassignmentInProgressError
from kstore.model import JsonObject
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Request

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
DIRECTORY_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("BROKER", "broker", right=True),
    Column("LOG DIR", "log_dir"),
    Column("NEW", "new_log_dir"),
)
REASSIGNMENT_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("REPLICAS", "replicas"),
    Column("ADDING", "adding"),
    Column("REMOVING", "removing"),
    Column("ISR", "isr"),
)


class Plan(NamedTuple):
    current: Placement
    target: Placement
    directories: Sequence[DirectoryMove] = ()
    # The place of each partition in the file.
    places: Mapping[Key, str] | None = None

    @property
    def changes(self) -> Placement:
        return {key: new for key, new in sorted(self.target.items()) if self.current[key] != new}

    def name_of(self, key: Key) -> str:
        return (f"{self.places[key]}.replicas: " if self.places else "") + f"{key[0]}-{key[1]}"


def reassign(client: ClusterClient, options: argparse.Namespace) -> int:
    if options.list or options.cancel:
        return list_or_cancel(client, options)
    if options.unthrottle:
        unthrottle(client, options.topics)
        return 0
    plan = plan_of_file(client, options.file) if options.file else plan_of_options(client, options)
    if options.execute:
        return execute(client, options, plan)
    check_brokers(Survey(client), plan)
    print_plan(plan, options)
    if not options.json:
        print("nothing was changed: add --execute to do so", file=sys.stderr)
    return 0


def execute(client: ClusterClient, options: argparse.Namespace, plan: Plan) -> int:
    with throttling(client, options.throttle, plan.current, plan.target):
        refused = alter(client, plan.changes) if plan.changes else {}
        for key, message in refused.items():
            warn(f"{plan.name_of(key)}: {message}")
        log_dirs.start_moves(client, [each for each in plan.directories if each.key not in refused])
        print_plan(plan, options, refused)
        if options.wait is not None and not refused:
            sys.stdout.flush()
            wait(client, options, plan)
    return FAILED if refused else 0


def print_plan(plan: Plan, options: argparse.Namespace, refused: Collection[Key] = ()) -> None:
    states = {key: {"executed": options.execute and key not in refused} for key in plan.target}
    rows = [
        {"topic": key[0], "partition": key[1], "replicas": plan.current[key], "new": new, **states[key]}
        for key, new in plan.changes.items()
    ]
    print_moves(PLAN_COLUMNS, rows, [each.row() | states[each.key] for each in plan.directories], as_json=options.json)


def print_moves(
    columns: Sequence[Column], rows: Sequence[JsonObject], directories: Sequence[JsonObject], *, as_json: bool
) -> None:
    if rows or not directories:
        print_table(columns, rows, as_json=as_json)
    if directories:
        print_table(DIRECTORY_COLUMNS, directories, as_json=as_json)


# --- throttles ---


def moving_topics(client: ClusterClient) -> set[str]:
    return {row["topic"] for row in list_moves(client)} | {each.key[0] for each in log_dirs.running_moves(client, None)}


@contextmanager
def throttling(
    client: ClusterClient, rate: int | None, current: Mapping[Key, Sequence[int]], target: Placement
) -> Iterator[None]:
    """Afterwards the throttle stays only on topics that are still being moved, and a notice says so."""
    if rate is None:
        yield
        return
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
        moving = moving_topics(client)
        remove_throttle(client, topics - moving, is_last=not moving)
        if moving:
            warn("the throttle stays until `kstore topics reassign --unthrottle`")


def unthrottle(client: ClusterClient, words: Sequence[str]) -> None:
    topics = {parse_topic(word)[0] for word in words} or {each.name or "" for each in client.metadata().topics}
    remove_throttle(client, topics, is_last=moving_topics(client) <= topics)


# --- plan ---


def plan_of_file(client: ClusterClient, name: str) -> Plan:
    """Raises CommandError."""
    entries, survey = read_file(name), Survey(client)
    for (topic, number), entry in entries.items():
        try:
            survey.chosen(topic, [number])
        except CommandError as error:
            raise CommandError(f"{entry.where}: {error}") from None
    current = {key: survey.partitions[key].replicas for key in entries}
    target = {key: each.replicas for key, each in entries.items()}
    return Plan(
        current, target, list(log_dirs.plan_moves(client, entries)), {key: each.where for key, each in entries.items()}
    )


def check_brokers(survey: Survey, plan: Plan) -> None:
    """For a dry run. Otherwise the controller decides, because it also knows stopped brokers. Raises CommandError."""
    known = set(survey.brokers).union(*(each.replicas for each in survey.partitions.values()))
    for key, replicas in plan.changes.items():
        if unknown := set(replicas) - known:
            raise CommandError(f"{plan.name_of(key)}: {not_live_text(min(unknown), survey.brokers)}")


def not_live_text(broker: int, alive: Collection[int]) -> str:
    return f"broker {broker} is not live; live brokers are {', '.join(map(str, sorted(alive)))}"


def plan_of_options(client: ClusterClient, options: argparse.Namespace) -> Plan:
    """Raises CommandError."""
    current = {key: each.replicas for key, each in named_partitions(client, options.topics).items()}
    if options.replicas:
        return Plan(current, {key: list(options.replicas) for key in current})
    alive = {broker.node_id: broker.rack for broker in client.metadata([]).brokers}
    for broker in options.brokers:
        if broker not in alive:
            raise CommandError(not_live_text(broker, alive))
    try:
        return Plan(current, spread(current, options.brokers, alive, copies=options.copies))
    except ValueError as error:
        raise CommandError(str(error)) from None


# --- start and cancel ---


def alter(client: ClusterClient, target: Mapping[Key, Sequence[int] | None], *, tolerated: int = 0) -> dict[Key, str]:
    """Starts reassignments, or cancels those whose target is None. Returns the reason of each refusal."""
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
    return {
        (result.name, each.partition_index): reason(each.error_code, each.error_message)
        for result in answer.responses
        for each in result.partitions
        if each.error_code not in (0, tolerated)
    }


def list_or_cancel(client: ClusterClient, options: argparse.Namespace) -> int:
    keys = named_partitions(client, options.topics) if options.topics else None
    rows, directories, status = list_reassignments(client, keys), log_dirs.running_moves(client, keys), 0
    if options.cancel:
        log_dirs.cancel_moves(client, directories)
    if options.cancel and rows:
        # A reassignment that has completed in the meantime is no error.
        moving: dict[Key, None] = {(row["topic"], row["partition"]): None for row in rows}
        for (topic, number), message in alter(client, moving, tolerated=NO_REASSIGNMENT).items():
            warn(f"{topic}-{number}: {message}")
            status = FAILED
    print_moves(REASSIGNMENT_COLUMNS, rows, [each.row() for each in directories], as_json=options.json)
    return status


# --- reassignments in progress ---


def list_reassignments(client: ClusterClient, keys: Collection[Key] | None) -> list[JsonObject]:
    moves = {(row["topic"], row["partition"]): row for row in list_moves(client)}
    chosen = sorted(moves if keys is None else moves.keys() & keys)
    partitions = named_partitions(client, list(by_topic(chosen))) if chosen else {}
    return [moves[key] | {"isr": partitions[key].isr if key in partitions else None} for key in chosen]


def _laggards(rows: Sequence[JsonObject]) -> str:
    found = {each for row in rows for each in row["replicas"] if each not in (*row["removing"], *(row["isr"] or ()))}
    return f". Brokers that are not in sync: {', '.join(map(str, sorted(found)))}" if found else ""


def wait(client: ClusterClient, options: argparse.Namespace, plan: Plan) -> None:
    """Waits until the reassignments are complete. Raises CommandError after --wait."""
    deadline = time.monotonic() + options.wait
    progress, sizes, most = Progress("copying", 0), dict[Key, int](), 0
    try:
        while True:
            rows = list_reassignments(client, plan.target)
            left = {(row["topic"], row["partition"]) for row in rows}
            left |= {each.key for each in log_dirs.unfinished_moves(client, plan.directories)}
            if not left:
                return
            if time.monotonic() > deadline:
                moving = count_text(len(left), "partition")
                raise CommandError(f"{moving} still being moved after {options.wait:g} s; see --list{_laggards(rows)}")
            most = max(most, len(left))
            if progress.is_enabled:
                with suppress(CommandError):  # missing sizes must not end the wait
                    measure(client, rows, sizes, progress)
                progress.advance(0, f"{most - len(left)} of {count_text(most, 'partition')} moved")
            time.sleep(MEASURED_POLL_S if progress.is_enabled else POLL_S)
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted, but the moves go on: --list shows them, and --cancel ends them",)
        raise
    finally:
        progress.clear()


def measure(client: ClusterClient, rows: Sequence[JsonObject], sizes: dict[Key, int], progress: Progress) -> None:
    """Sets the bytes of `progress`. `sizes` remembers the bytes to copy, also those of completed moves."""
    disks = read_disks(Survey(client, []))
    missing = 0
    for row in rows:
        key = (row["topic"], row["partition"])
        found = copy_progress(key, row["adding"], disks)
        sizes[key] = found["total"]
        missing += found["total"] - found["copied"]
    progress.total = sum(sizes.values())
    progress.done = progress.total - missing
