"""`kstore topics reassign`: moves partitions to other brokers, and lists and cancels reassignments (KIP-455)."""

import argparse
import sys
from collections.abc import Collection, Mapping, Sequence

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import DeniedError
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics.elect import named_partitions
from kstore.cli.inspection.disks import read_disks
from kstore.cli.inspection.moves import Move, copy_progress, list_moves
from kstore.cli.moves import log_dirs
from kstore.cli.moves.alter_replicas import cancel_moves, start_moves
from kstore.cli.moves.cluster_state import State
from kstore.cli.moves.move_check import check_moves
from kstore.cli.moves.placement import spread
from kstore.cli.moves.plan import PLAN_COLUMNS, Plan, print_totals
from kstore.cli.moves.plan_file import Entry, read_file
from kstore.cli.moves.stalls import Causes
from kstore.cli.moves.throttle import (
    moving_topics,
    remove_throttle,
    throttled_topics,
    throttling,
    unthrottle_finished,
    warning_of_throttle,
)
from kstore.cli.moves.waiting import Deadline, wait_for_moves
from kstore.cli.terminal.errors import FAILED, CommandError
from kstore.cli.terminal.output import Column, not_live_text, print_table, warn
from kstore.cli.terminal.places import Key, parse_topic
from kstore.common.units import size_text
from kstore.model import JsonObject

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
PROGRESS_COLUMNS = (
    Column("COPIED", "copied", right=True, text=size_text),
    Column("OF", "total", right=True, text=size_text),
    Column("DONE", "percent", right=True, text="{} %".format),
    Column("HELD UP BY", "obstacle"),
)


def reassign(client: ClusterClient, options: argparse.Namespace) -> int:
    if options.list or options.cancel:
        keys = named_partitions(client, options.topics) if options.topics else None
        return (cancel if options.cancel else list_running)(client, keys, as_json=options.json)
    if options.unthrottle:
        unthrottle(client, options.topics)
        return 0
    deadline, entries = Deadline.after(options.wait), read_file(options.file) if options.file else {}
    keys = named_partitions(client, options.topics)
    state = State(client, tolerated=(DeniedError if options.execute else CommandError,))
    plan = plan_of_file(state, entries) if entries else plan_of_options(state, keys, options)
    if not options.force:
        check_brokers(plan)
    if not options.json:
        print_totals(plan)
    if not options.execute:
        print_plan(plan, options)
    check_moves(plan, is_forced=options.force)
    if options.execute:
        return execute(client, options, plan, deadline)
    if not options.json:
        print("nothing was changed: add --execute to do so", file=sys.stderr)
    return 0


def execute(client: ClusterClient, options: argparse.Namespace, plan: Plan, deadline: Deadline) -> int:
    with throttling(client, options.throttle, plan, deadline):
        refused = start_moves(client, plan, keeps_counts=bool(options.brokers) and options.copies is None)
        for key, message in refused.items():
            warn(f"{plan.name_of(key)}: {message}")
        log_dirs.start_moves(client, [each for each in plan.directories if each.key not in refused])
        print_plan(plan, options, refused)
        if options.wait is not None and not refused:
            wait(plan, deadline)
    return FAILED if refused else 0


def wait(plan: Plan, deadline: Deadline) -> None:
    targets = plan.moves | {each.key: plan.target[each.key] for each in plan.directories}
    try:
        wait_for_moves(plan.state.survey, targets, deadline, plan.directories)
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted, but the moves continue: --list shows them, and --cancel ends them",)
        raise


def print_plan(plan: Plan, options: argparse.Namespace, refused: Collection[Key] = ()) -> None:
    states = {key: {"executed": options.execute and key not in refused} for key in plan.target}
    rows = [plan.row(key) | states[key] for key in plan.changes]
    print_moves(PLAN_COLUMNS, rows, [each.row() | states[each.key] for each in plan.directories], as_json=options.json)
    sys.stdout.flush()


def print_moves(
    columns: Sequence[Column], rows: Sequence[JsonObject], directories: Sequence[JsonObject], *, as_json: bool
) -> None:
    if rows or not directories:
        print_table(columns, rows, as_json=as_json)
    if directories:
        print_table(DIRECTORY_COLUMNS, directories, as_json=as_json)


# --- plan ---


def plan_of_file(state: State, entries: Mapping[Key, Entry]) -> Plan:
    """Raises CommandError."""
    for (topic, number), entry in entries.items():
        try:
            state.survey.chosen(topic, [number])
        except CommandError as error:
            raise CommandError(f"{entry.where}: {error}") from None
    target = {key: each.replicas for key, each in entries.items()}
    places = {key: each.where for key, each in entries.items()}
    return Plan(state, target, list(log_dirs.plan_moves(state.disks, entries)), places)


def plan_of_options(state: State, keys: Collection[Key], options: argparse.Namespace) -> Plan:
    """Raises CommandError."""
    current = {key: replicas for key, replicas in state.placement.items() if key in keys}
    if options.replicas:
        return Plan(state, {key: list(options.replicas) for key in current})
    # Without --brokers, a broker that is only restarting must not lose its replicas.
    brokers = options.brokers or sorted({*state.brokers, *(each for own in current.values() for each in own)})
    for broker in brokers:
        if broker not in state.brokers:
            hint = "" if options.brokers else "; start it, or choose the brokers with --brokers"
            raise CommandError(not_live_text(broker, state.brokers) + hint)
    try:
        return Plan(state, spread(current, brokers, state.survey.racks, copies=options.copies))
    except ValueError as error:
        raise CommandError(str(error)) from None


def check_brokers(plan: Plan) -> None:
    """Refuses new replicas on a broker that is down, which a KRaft controller would accept. Raises CommandError."""
    for key in plan.changes:
        if absent := plan.receivers(key) - set(plan.state.brokers):
            raise CommandError(f"{plan.name_of(key)}: {not_live_text(min(absent), plan.state.brokers)}")


# --- reassignments in progress ---


def list_running(client: ClusterClient, keys: Collection[Key] | None, *, as_json: bool) -> int:
    moves, causes, rows = _chosen_moves(client, keys), Causes(Survey(client)), []
    for key, move in moves.items():
        progress = copy_progress(causes.survey, key, move.adding, causes.disks)
        percent = 100 * progress["copied"] // progress["total"] if progress["total"] else None
        outlook = {"percent": percent, "obstacle": causes.obstacle(key, move)}
        rows.append(_row(causes.survey, key, move) | progress | outlook)
    directories = [each.row() for each in log_dirs.running_moves(causes.disks, keys)]
    print_moves((*REASSIGNMENT_COLUMNS, *PROGRESS_COLUMNS), rows, directories, as_json=as_json)
    return 0


def cancel(client: ClusterClient, keys: Collection[Key] | None, *, as_json: bool) -> int:
    moves, survey = _chosen_moves(client, keys), Survey(client)
    refused = cancel_moves(client, moves)
    for (topic, number), message in refused.items():
        warn(f"{topic}-{number}: {message}")
    log_dirs.cancel_moves(client, directories := log_dirs.running_moves(read_disks(survey), keys))
    with warning_of_throttle():
        unthrottle_finished(client, {topic for topic, _ in moves} | throttled_topics(client))
    rows = [_row(survey, key, move) for key, move in moves.items()]
    print_moves(REASSIGNMENT_COLUMNS, rows, [each.row() for each in directories], as_json=as_json)
    return FAILED if refused else 0


def unthrottle(client: ClusterClient, words: Sequence[str]) -> None:
    topics = set(Survey(client, [parse_topic(word)[0] for word in words] or None).topics)
    remove_throttle(client, topics, is_last=not words or moving_topics(client) <= topics)


def _chosen_moves(client: ClusterClient, keys: Collection[Key] | None) -> dict[Key, Move]:
    return {key: move for key, move in list_moves(client).items() if keys is None or key in keys}


def _row(survey: Survey, key: Key, move: Move) -> JsonObject:
    return move.row(key) | {"isr": survey.partitions[key].isr if key in survey.partitions else None}
