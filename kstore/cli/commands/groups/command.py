"""`kstore groups`: consumer groups and share groups of a running broker, their members and offsets."""

import argparse
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.clients.options import add_connection
from kstore.cli.clients.refusals import NO_SUCH_GROUP, DeniedError
from kstore.cli.commands.groups.config import add_config
from kstore.cli.inspection.completers import complete_groups
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.output import (
    Column,
    age_text,
    count_text,
    heading,
    one_line,
    print_json,
    print_table,
    some_of,
    warn,
)
from kstore.cli.terminal.places import (
    ARCHIVE_HINT,
    Key,
    RequestedOffset,
    parse_offset,
    parse_topic,
    require,
    require_first_offsets,
)
from kstore.model import GROUPS_TOPIC, JsonObject

if TYPE_CHECKING:
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.groups import Group, Member

LIST_COLUMNS = (
    Column("GROUP", "group"),
    Column("STATE", "state"),
    Column("TYPE", "type"),
    Column("MEMBERS", "members", right=True),
    Column("LAG", "lag", right=True),
    Column("NO COMMIT", "uncommitted", right=True),
)
OFFSET_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("COMMITTED", "committed", right=True),
    Column("END OFFSET", "end_offset", right=True),
    Column("LAG", "lag", right=True),
    Column("AGE", "lag_age_ms", right=True, text=age_text),
    Column("MEMBER", "member"),
    Column("HOST", "host"),
)
SHARE_COLUMNS = tuple(
    Column("START OFFSET", each.key, right=True) if each.key == "committed" else each for each in OFFSET_COLUMNS
)
MEMBER_COLUMNS = (
    Column("MEMBER", "member"),
    Column("INSTANCE", "instance"),
    Column("CLIENT", "client"),
    Column("HOST", "host"),
    Column("PARTITIONS", "partitions"),
)
PLAN_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("COMMITTED", "committed", right=True),
    Column("NEW", "new", right=True),
)

DELETE_EXAMPLES = """
kstore groups delete billing
kstore groups delete billing --topic old-orders      the group keeps its other offsets
kstore groups delete --idle-since -30d               shows the groups that nobody has used for 30 days
kstore groups delete --idle-since -30d --execute     deletes them
"""
RESET_EXAMPLES = """
kstore groups reset-offsets billing --topic orders --to beginning             shows what would change
kstore groups reset-offsets billing --topic orders --to beginning --execute   does it
kstore groups reset-offsets billing --topic orders:0,3 --to 2024-05-01T12:00Z --execute
kstore groups reset-offsets billing --all-topics --by -100 --execute          read the last hundred again
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "groups", "list, describe, configure and delete groups, and reset their offsets")
    examples = "kstore groups list\nkstore groups list --json"
    listing = add_command(
        group,
        "list",
        run_list,
        summary="list the groups with their number of members and total lag",
        description="Lists the groups. If a group has not committed an offset for a partition, all records of that"
        " partition\ncount as lag. The column NO COMMIT shows the number of such partitions.",
        examples=examples,
    )
    add_json(listing)
    describe = add_command(
        group,
        "describe",
        run_describe,
        summary="show a group's committed offsets and lag, or its members",
        description="Shows a group's committed offsets and lag, or its members. AGE is the age of the first record that"
        " the\ngroup has not committed. It keeps growing if the group is stuck.",
        examples="kstore groups describe billing\nkstore groups describe billing --members\n"
        "kstore groups describe billing --json | jq '[.offsets[].lag] | add'",
    )
    add_groups(describe)
    describe.add_argument("--members", action="store_true", help="show the members instead of the offsets")
    add_json(describe)
    reset = add_command(
        group,
        "reset-offsets",
        run_reset,
        summary="move the committed offsets of a group that has no members",
        description=(
            "Shows the new offsets of a group, and commits them if you add --execute. The group must have no"
            " members.\nIf it does not exist, it is created."
        ),
        examples=RESET_EXAMPLES,
    )
    reset.add_argument("group", metavar="GROUP").completer = complete_groups  # type: ignore[attr-defined]
    reset.add_argument(
        "--topic",
        action="append",
        default=[],
        metavar="TOPIC[:PARTITIONS]",
        help="reset this topic, or only these partitions of it; repeatable",
    )
    reset.add_argument(
        "--all-topics", action="store_true", help="reset all topics for which the group has committed offsets"
    )
    reset.add_argument(
        "--to",
        type=parse_offset,
        metavar="WHERE",
        help="the new position: beginning, end, an offset, -N for the last N, or a time",
    )
    reset.add_argument("--by", type=int, metavar="N", help="move the committed offsets forward by N, or back with -N")
    reset.add_argument("--share", action="store_true", help="create the group as a share group, if it is new")
    reset.add_argument("--execute", action="store_true", help="commit the offsets; without it they are only shown")
    add_json(reset)
    delete = add_command(
        group,
        "delete",
        run_delete,
        summary="delete groups that have no members, or their offsets for one topic",
        examples=DELETE_EXAMPLES,
    )
    add_groups(delete, "*")
    delete.add_argument(
        "--topic",
        action="append",
        default=[],
        metavar="TOPIC[:PARTITIONS]",
        help="keep the groups, and delete only their offsets for this topic; repeatable",
    )
    delete.add_argument(
        "--idle-since",
        type=parse_time,
        metavar="TIME",
        help=f"select the groups that have had no member and no commit since a time, such as -30d; this reads"
        f" {GROUPS_TOPIC}",
    )
    delete.add_argument(
        "--execute", action="store_true", help="with --idle-since: delete the groups; without it they are only shown"
    )
    add_json(delete)
    add_config(group)
    for parser in group.choices.values():
        add_connection(parser)


def parse_time(text: str) -> RequestedOffset:
    if (place := parse_offset(text)).kind != "time":
        raise argparse.ArgumentTypeError(f"'{text}' is not a time such as -30d or 2024-05-01T12:00Z")
    return place


def add_groups(parser: argparse.ArgumentParser, count: str = "+") -> None:
    parser.add_argument("groups", metavar="GROUP", nargs=count).completer = complete_groups  # type: ignore[attr-defined]


@contextmanager
def connect(options: argparse.Namespace, topics: list[str] | None = None) -> Iterator[Survey]:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey

    with Pool.from_options(options) as pool:
        yield Survey(pool, topics)


def find_group(survey: Survey, name: str) -> Group:
    from kstore.cli.inspection.groups import read_group

    try:
        return read_group(survey, name)
    except CommandError as error:
        raise CommandError(f"{name}: {error}") from None


# --- list, describe ---


def run_list(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import short_timeout
    from kstore.cli.inspection.groups import read_groups
    from kstore.cli.inspection.offsets import read_bounds

    with connect(options) as survey:
        groups = read_groups(survey).values()
        with short_timeout(survey.pool):
            offsets = read_bounds(survey, {key for each in groups for key in each.partitions})
    survey.warn_of_notices()
    print_table(LIST_COLUMNS, [each.row(offsets) for each in groups], as_json=options.json)
    if not survey.has_all_groups:
        raise CommandError("the list is incomplete until all groups have a coordinator; see `kstore cluster status`")
    return 0


def run_describe(options: argparse.Namespace) -> int:
    with connect(options) as survey:
        for number, name in enumerate(options.groups):
            group = find_group(survey, name)
            if group.is_missing:
                raise CommandError(f"{name}: {NO_SUCH_GROUP}")
            if number and not options.json:
                print()
            print_group(survey, options, group)
    return 0


def print_group(survey: Survey, options: argparse.Namespace, group: Group) -> None:
    from kstore.cli.inspection.groups import SHARE

    members = [member_row(each) for each in group.members or ()]
    offsets = offset_rows(survey, group) if options.json or not options.members else []
    if options.json:
        row = {"group": group.name, "state": group.state, "assignor": group.assignor or None}
        print_json({**row, "members": members, "offsets": offsets})
        return
    print(f"{heading(group.name, sys.stdout)}: {group.state}, {count_text(len(members), 'member')}")
    if options.members:
        print_table(MEMBER_COLUMNS, members)
    else:
        print_table(SHARE_COLUMNS if group.type == SHARE else OFFSET_COLUMNS, offsets)


def member_row(member: Member) -> JsonObject:
    return {
        "member": member.id,
        "instance": member.instance,
        "client": member.client,
        "host": member.host,
        "partitions": sorted(f"{topic}-{number}" for topic, number in member.partitions),
    }


def offset_rows(survey: Survey, group: Group) -> list[JsonObject]:
    """The rows whose sum `groups list` and the console show, with the age of each lag."""
    from kstore.cli.clients.survey import short_timeout
    from kstore.cli.inspection.group_times import read_lag_ages_ms
    from kstore.cli.inspection.offsets import read_bounds

    bounds, committed = read_bounds(survey, group.partitions, needs_leaders=True), group.committed or {}
    behind = {key: each.within(committed.get(key, 0)) for key, each in bounds.items() if group.lag_of(key, bounds)}
    ages: dict[Key, int] = {}
    try:
        with short_timeout(survey.pool):
            ages = read_lag_ages_ms(survey.aside(), behind)
    except DeniedError:
        pass  # A user who only monitors may not read the records.
    except CommandError as error:
        warn(f"the age of the lag is unknown: {error}")
    return [row | {"lag_age_ms": ages.get((row["topic"], row["partition"]))} for row in group.partition_rows(bounds)]


# --- reset-offsets ---


class Move(NamedTuple):
    topic: str
    partition: int
    committed: int | None
    new: int


def run_reset(options: argparse.Namespace) -> int:
    from kstore.cli.clients.group_protocols import require_share_groups

    if (options.to is None) == (options.by is None):
        raise UsageError("give either --to or --by")
    if bool(options.topic) == options.all_topics:
        raise UsageError("give either --topic or --all-topics")
    with connect(options) as survey:
        if options.share:
            require_share_groups(options, options.group)
        group = find_group(survey, options.group)
        committed = group.committed or {}
        partitions = [key for text in options.topic for key in survey.chosen(*parse_topic(text))]
        if options.all_topics:
            partitions = sorted(committed.keys() & survey.partitions.keys())
        if not partitions:
            raise CommandError(f"{options.group} has committed no offsets; name a topic with --topic")
        new = plan(survey, options, partitions, committed)
        if options.execute:
            execute(survey, group, new, as_share_group=options.share)
    moves = [Move(*key, committed.get(key), new[key]) for key in partitions]
    rows = [move._asdict() | {"executed": options.execute} for move in moves]
    print_table(PLAN_COLUMNS, rows, as_json=options.json)
    if not options.execute and not options.json:
        print("nothing was changed: add --execute to do so", file=sys.stderr)
    return 0


def plan(
    survey: Survey, options: argparse.Namespace, partitions: list[Key], committed: dict[Key, int]
) -> dict[Key, int]:
    from kstore.cli.inspection.offsets import read_bounds
    from kstore.cli.inspection.records import find_place

    bounds = read_bounds(survey, partitions, needs_leaders=True)
    require(partitions, bounds, ARCHIVE_HINT)
    if options.to is not None:
        return find_place(survey, bounds, options.to)
    require_first_offsets(bounds)
    return {key: each.within(committed.get(key, each.first_offset) + options.by) for key, each in bounds.items()}


def execute(survey: Survey, group: Group, offsets: dict[Key, int], *, as_share_group: bool) -> None:
    from kstore.cli.admin.changes import commit_offsets, set_start_offsets
    from kstore.cli.inspection.groups import SHARE

    if group.members:
        has = count_text(len(group.members), "member")
        raise CommandError(
            f"{group.name} has {has}: stop them first, because offsets can only be reset for an empty group"
        )
    (set_start_offsets if as_share_group or group.type == SHARE else commit_offsets)(survey, group.name, offsets)


# --- delete ---


def run_delete(options: argparse.Namespace) -> int:
    if options.idle_since is None and (options.execute or not options.groups):
        raise UsageError("--execute needs --idle-since" if options.groups else "name the groups, or give --idle-since")
    if options.topic:
        if options.idle_since is not None:
            raise UsageError("--topic cannot be used with --idle-since")
        return delete_topic_offsets(options)
    if options.idle_since is None:
        return delete_groups(options, options.groups)
    names = idle_groups(options)
    if options.execute and names:
        return delete_groups(options, names)
    for name in names:
        print_result(options, name, "idle", name)
    if not options.json:
        print("nothing was changed: add --execute to do so" if names else "no group is idle", file=sys.stderr)
    return 0


def print_result(options: argparse.Namespace, group: str, result: str, text: str) -> None:
    if options.json:
        print_json({"group": group, "result": result})
    else:
        print(one_line(text))


def idle_groups(options: argparse.Namespace) -> list[str]:
    """Among the named groups, or among all."""
    from kstore.cli.inspection.group_times import find_idle_groups
    from kstore.cli.inspection.groups import read_groups, require_all_groups

    with connect(options) as survey:
        groups = read_groups(survey)
        require_all_groups(survey)
        if missing := set(options.groups) - groups.keys():
            raise CommandError(f"{min(missing)}: {NO_SUCH_GROUP}")
        chosen = {name: groups[name] for name in options.groups or groups}
        if unknown := [name for name, each in chosen.items() if each.members is None]:
            warn(f"the members of {some_of(unknown)} are unknown, so these groups do not count as idle")
        return find_idle_groups(survey, chosen, options.idle_since)


def delete_topic_offsets(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import delete_offsets, delete_start_offsets
    from kstore.cli.inspection.groups import SHARE, read_group

    def delete(name: str) -> str:
        group = read_group(survey, name)
        if group.is_missing:
            raise CommandError(NO_SUCH_GROUP)
        if group.type != SHARE:
            delete_offsets(survey, name, keys)
        elif any(numbers for _, numbers in wanted):
            raise CommandError("a share group can only forget whole topics, so leave out the partitions")
        else:
            delete_start_offsets(survey, name, topics)
        return f"deleted the offsets of {name} for {', '.join(options.topic)}"

    wanted = list(map(parse_topic, options.topic))
    topics = sorted({topic for topic, _ in wanted})
    with connect(options, topics) as survey:
        keys = sorted({key for each in wanted for key in survey.chosen(*each)})
        return change_each(options, options.groups, delete, "offsets deleted")


def delete_groups(options: argparse.Namespace, names: list[str]) -> int:
    from kstore.cli.admin.changes import delete_group

    def delete(name: str) -> str:
        delete_group(survey.pool, name)
        return f"deleted {name}"

    with connect(options, []) as survey:
        return change_each(options, names, delete, "deleted")


def change_each(options: argparse.Namespace, names: list[str], change: Callable[[str], str], result: str) -> int:
    """Prints the text that `change` returns. Continues after a group that fails, and the exit status is 1 then."""
    status = 0
    for name in dict.fromkeys(names):
        try:
            print_result(options, name, result, change(name))
        except CommandError as error:
            status = FAILED
            warn(f"{name}: {error}")
    return status
