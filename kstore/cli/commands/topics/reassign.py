"""`kstore topics reassign`: moves partitions to other brokers, and lists and cancels reassignments (KIP-455)."""

import argparse
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import HasError, raise_if_refused, reason
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics import log_dirs
from kstore.cli.commands.topics.elect import named_partitions
from kstore.cli.commands.topics.log_dirs import DirectoryMove
from kstore.cli.commands.topics.min_isr import MIN_ISR, warn_of_min_isr
from kstore.cli.commands.topics.placement import Placement, spread
from kstore.cli.commands.topics.plan_file import read_file
from kstore.cli.commands.topics.throttle import remove_throttle, set_throttle, throttled_topics
from kstore.cli.commands.topics.waiting import Deadline, through_failover, wait_for_moves
from kstore.cli.figures.configs import read_topic_configs
from kstore.cli.figures.moves import list_moves
from kstore.cli.terminal.errors import FAILED, CommandError
from kstore.cli.terminal.output import Column, print_table, warn
from kstore.cli.terminal.places import Key, by_topic, parse_topic
from kstore.errors import NoReassignmentInProgressError
from kstore.model import JsonObject
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Request

KEEPS_COUNTS_FROM = 1
NO_REASSIGNMENT = NoReassignmentInProgressError.code
# The controller has to answer each request within the timeout.
PARTITIONS_PER_REQUEST = 500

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
    check_min_isr(client, plan)
    if options.execute:
        return execute(client, options, plan)
    check_brokers(Survey(client), plan)
    print_plan(plan, options)
    if not options.json:
        print("nothing was changed: add --execute to do so", file=sys.stderr)
    return 0


def execute(client: ClusterClient, options: argparse.Namespace, plan: Plan) -> int:
    with throttling(client, options.throttle, plan.current, plan.target):
        refused = alter(client, plan.changes)
        for key, message in refused.items():
            warn(f"{plan.name_of(key)}: {message}")
        log_dirs.start_moves(client, [each for each in plan.directories if each.key not in refused])
        print_plan(plan, options, refused)
        if options.wait is not None and not refused:
            sys.stdout.flush()
            wait(client, options, plan)
    return FAILED if refused else 0


def wait(client: ClusterClient, options: argparse.Namespace, plan: Plan) -> None:
    keys = {*plan.changes, *(each.key for each in plan.directories)}
    keys |= {(row["topic"], row["partition"]) for row in list_moves(client)} & plan.target.keys()
    try:
        wait_for_moves(client, {key: plan.target[key] for key in keys}, Deadline.after(options.wait), plan.directories)
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted, but the moves continue: --list shows them, and --cancel ends them",)
        raise


def check_min_isr(client: ClusterClient, plan: Plan) -> None:
    """Warns of the topics that lose replicas."""
    fewest: dict[str, int] = {}
    for key, replicas in plan.changes.items():
        if len(replicas) < len(plan.current[key]):
            fewest[key[0]] = min(len(replicas), fewest.get(key[0], len(replicas)))
    for topic, rows in (read_topic_configs(Survey(client, []), list(fewest), [MIN_ISR]) if fewest else {}).items():
        for row in rows:
            warn_of_min_isr(topic, int(row["value"]), fewest[topic])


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
    client: ClusterClient,
    rate: int | None,
    current: Mapping[Key, Sequence[int]],
    target: Placement,
    *,
    covers_all_topics: bool = False,
) -> Iterator[None]:
    """Afterwards the throttle stays only on topics that are still being moved, and a notice says so."""
    if rate is None:
        yield
        return
    topics = {topic for topic, _ in target}
    sources = {key: current[key] for key, replicas in target.items() if list(current[key]) != replicas}
    targets = {key: target[key] for key in sources}
    for row in list_reassignments(client, None):
        if (key := (row["topic"], row["partition"]))[0] in topics:
            sources[key] = [each for each in row["replicas"] if each not in row["adding"]]
            targets[key] = target.get(key) or row["replicas"]

    def end_throttle() -> None:
        moving = moving_topics(client)
        # An earlier run that was interrupted has left its throttle on the topics that have finished since.
        throttled = topics | throttled_topics(client) if covers_all_topics else topics
        remove_throttle(client, throttled - moving, is_last=not moving)
        if moving:
            warn("the throttle stays until you run `kstore topics reassign --unthrottle`")

    try:
        set_throttle(client, rate, sources, targets)
        yield
    except BaseException:
        try:
            end_throttle()
        except CommandError as error:
            warn(f"the throttle may stay until you run `kstore topics reassign --unthrottle`: {error}")
        raise
    through_failover(end_throttle)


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


def alter(
    client: ClusterClient, target: Mapping[Key, Sequence[int] | None], *, tolerated: int = 0, keeps_counts: bool = False
) -> dict[Key, str]:
    """Starts reassignments, or cancels those whose target is None. Returns the reason of each refusal.

    With `keeps_counts`, a controller that knows KIP-860 refuses to change the number of replicas.
    """
    items, refused = sorted(target.items()), dict[Key, str]()
    for first in range(0, len(items), PARTITIONS_PER_REQUEST):
        refused |= _alter_some(client, dict(items[first : first + PARTITIONS_PER_REQUEST]), tolerated, keeps_counts)
    return refused


def _alter_some(
    client: ClusterClient, target: Mapping[Key, Sequence[int] | None], tolerated: int, keeps_counts: bool
) -> dict[Key, str]:
    topics: dict[str, list[Request.ReassignablePartition]] = {}
    for (topic, number), replicas in target.items():
        part = Request.ReassignablePartition(
            partition_index=number, replicas=None if replicas is None else list(replicas)
        )
        topics.setdefault(topic, []).append(part)
    request = Request(
        timeout_ms=client.timeout_ms,
        topics=[Request.ReassignableTopic(name=name, partitions=parts) for name, parts in topics.items()],
    )
    try:
        request.allow_replication_factor_change = not keeps_counts
        answer = client.send_to_controller(request, KEEPS_COUNTS_FROM if keeps_counts else 0, codes=_codes)
    except UnsupportedRequestError:
        request.allow_replication_factor_change = True
        answer = client.send_to_controller(request, 0, codes=_codes)
    raise_if_refused(answer)
    return {
        (result.name, each.partition_index): reason(each.error_code, each.error_message)
        for result in answer.responses
        for each in result.partitions
        if each.error_code not in (0, tolerated)
    }


def _codes(answer: HasError) -> list[int]:
    return [answer.error_code]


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
