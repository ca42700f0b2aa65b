"""`kstore groups`: consumer groups and share groups of a running broker, their members and offsets."""

import argparse
import sys
from contextlib import closing
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.clients.completers import complete_groups
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import bounds, chosen_partitions, offsets_of_time
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.partition import partitions_of
from kstore.cli.clients.reader import READER_CONFIG, Reader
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
    resolve,
)
from kstore.cluster.topic_names import GROUPS_TOPIC
from kstore.model import JsonObject

if TYPE_CHECKING:
    from confluent_kafka import KafkaError
    from confluent_kafka.admin import AdminClient, ConsumerGroupDescription, ConsumerGroupListing, MemberDescription

    from kstore.cli.inspection.groups import Member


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

NO_SUCH_GROUP = "there is no such group; `kstore groups list` shows all groups"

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
    group = add_group(commands, "groups", "list, describe and delete consumer groups, and reset their offsets")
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
    for parser in group.choices.values():
        add_connection(parser)


def parse_time(text: str) -> RequestedOffset:
    if (place := parse_offset(text)).kind != "time":
        raise argparse.ArgumentTypeError(f"'{text}' is not a time such as -30d or 2024-05-01T12:00Z")
    return place


def add_groups(parser: argparse.ArgumentParser, count: str = "+") -> None:
    parser.add_argument("groups", metavar="GROUP", nargs=count).completer = complete_groups  # type: ignore[attr-defined]


def connect(options: argparse.Namespace) -> "tuple[Connection, AdminClient]":
    """A connected client, so that an unreachable broker is reported at once."""
    connection = Connection(options)
    admin = connection.admin()
    connection.metadata(admin)
    return connection, admin


def state_name(state: Enum) -> str:
    """A state with the name that Kafka's tools use: PREPARING_REBALANCING becomes PreparingRebalancing."""
    name = getattr(state, "name", None) or str(state)
    return "".join(word.capitalize() for word in name.split("_"))


def group_state(group: "ConsumerGroupDescription | ConsumerGroupListing") -> str:
    """librdkafka has no names for the states Assigning and Reconciling of the consumer protocol."""
    state = state_name(group.state)
    return "Rebalancing" if state == "Unknown" and state_name(group.type) == "Consumer" else state


# --- list, describe ---


def run_list(options: argparse.Namespace) -> int:
    """librdkafka reads the list, because -X may have a login that only it knows."""
    from kstore.cli.clients.survey import optional_survey
    from kstore.cli.inspection.groups import SHARE, read_groups
    from kstore.cli.inspection.offsets import read_bounds

    connection, admin = connect(options)
    with connection.errors():
        found = admin.list_consumer_groups(request_timeout=connection.timeout).result()
    if found.errors:
        raise CommandError(f"the groups of a broker cannot be listed: {connection.explain(found.errors[0])}")
    figures: dict[str, JsonObject] = {}
    with optional_survey(options, "members and lags") as survey:
        if survey is not None:
            groups = read_groups(survey)
            offsets = read_bounds(survey, {key for each in groups.values() for key in each.partitions})
            figures = {name: each.row(offsets) for name, each in groups.items()}
    shared = {name: row for name, row in figures.items() if row["type"] == SHARE}
    unknown = dict.fromkeys(column.key for column in LIST_COLUMNS)
    rows = [
        figures.get(group.group_id, unknown)
        | {"group": group.group_id, "state": group_state(group), "type": state_name(group.type)}
        for group in found.valid
        if group.group_id not in shared
    ]
    print_table(
        LIST_COLUMNS, sorted([*rows, *shared.values()], key=lambda row: str(row["group"])), as_json=options.json
    )
    offsets_topic = connection.metadata(admin).topics.get(GROUPS_TOPIC)
    if offsets_topic is not None and any(each.leader is None for each in partitions_of(offsets_topic)):
        raise CommandError("the list is incomplete until all groups have a coordinator; see `kstore cluster status`")
    return 0


def run_describe(options: argparse.Namespace) -> int:
    from kstore.cli.admin.share_groups import find_share_group

    connection, admin = connect(options)
    for number, name in enumerate(options.groups):
        group = describe(connection, admin, name)
        state = group_state(group)
        if shared := find_share_group(options, name) if state == "Dead" else None:
            members = [member_row(member, None) for member in shared.group.members or ()]
            state, offsets = shared.group.state, shared.offsets
        else:
            members = [member_row(member_of(each), each.group_instance_id) for each in group.members]
            offsets = [] if options.members and not options.json else offset_rows(connection, admin, name, group)
        if state == "Dead" and not offsets:
            raise CommandError(f"{name}: {NO_SUCH_GROUP}")
        if options.json or not options.members:
            offsets = with_lag_ages(options, offsets)
        if options.json:
            assignor = group.partition_assignor or None
            row = {"group": name, "state": state, "assignor": assignor, "members": members, "offsets": offsets}
            print_json(row)
            continue
        if number:
            print()
        counted = count_text(len(members), "member")
        print(f"{heading(name, sys.stdout)}: {state}, {counted}")
        if options.members:
            print_table(MEMBER_COLUMNS, members)
        else:
            print_table(SHARE_COLUMNS if shared else OFFSET_COLUMNS, offsets)
    return 0


def with_lag_ages(options: argparse.Namespace, rows: list[JsonObject]) -> list[JsonObject]:
    from kstore.cli.clients.refusals import DeniedError
    from kstore.cli.clients.survey import short_survey
    from kstore.cli.inspection.group_times import read_lag_ages_ms
    from kstore.cli.inspection.offsets import read_bounds

    ages: dict[Key, int] = {}
    if behind := {(row["topic"], row["partition"]): row["committed"] or 0 for row in rows if row["lag"]}:
        try:
            with short_survey(options, sorted({topic for topic, _ in behind})) as survey:
                offsets = {key: each.within(behind[key]) for key, each in read_bounds(survey, behind).items()}
                ages = read_lag_ages_ms(survey, offsets)
        except DeniedError:
            pass  # A user who only monitors may not read the records.
        except CommandError as error:
            warn(f"the age of the lag is unknown: {error}")
    return [row | {"lag_age_ms": ages.get((row["topic"], row["partition"]))} for row in rows]


def describe(connection: Connection, admin: "AdminClient", name: str) -> "ConsumerGroupDescription":
    def ask() -> "ConsumerGroupDescription":
        return admin.describe_consumer_groups([name], request_timeout=connection.timeout)[name].result()

    return connection.at_coordinator(name, ask)


def member_of(member: "MemberDescription") -> "Member":
    from kstore.cli.inspection.groups import Member

    assigned = member.assignment.topic_partitions if member.assignment else []
    return Member(member.member_id, member.client_id, member.host, [(each.topic, each.partition) for each in assigned])


def member_row(member: "Member", instance_id: str | None) -> JsonObject:
    return {
        "member": member.id,
        "instance": instance_id,
        "client": member.client,
        "host": member.host,
        "partitions": sorted(f"{topic}-{number}" for topic, number in member.partitions),
    }


def committed_offsets(connection: Connection, admin: "AdminClient", group: str) -> dict[Key, int]:
    """A consumer asks, because librdkafka's admin client crashes if the coordinator moves during the request."""
    topics = connection.metadata(admin).topics
    asked = [connection.kafka.TopicPartition(name, number) for name in topics for number in topics[name].partitions]
    # With read_committed it would wait for open transactions that have offsets of the group.
    config = {"group.id": group, "enable.auto.commit": False, "isolation.level": "read_uncommitted"}
    with closing(connection.consumer(config)) as consumer:
        found = connection.at_coordinator(group, lambda: consumer.committed(asked, connection.timeout)) if asked else []
    for one in found:
        if one.error is not None and one.error.code() != connection.kafka.KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise CommandError(f"{group}: the offset of {one.topic}-{one.partition}: {connection.explain(one.error)}")
    return {(one.topic, one.partition): one.offset for one in found if one.offset >= 0}


def offset_rows(
    connection: Connection, admin: "AdminClient", name: str, group: "ConsumerGroupDescription"
) -> list[JsonObject]:
    """The rows whose sum `groups list` and the console show."""
    from kstore.cli.inspection.groups import Group

    members = [member_of(each) for each in group.members]
    committed = committed_offsets(connection, admin, name)
    figures = Group(name, group.coordinator.id, group_state(group), state_name(group.type), members, committed)
    topics = {topic: partitions_of(each) for topic, each in connection.metadata(admin).topics.items()}
    figures.find_partitions(topics)
    led = [(topic, number) for topic, number in figures.partitions if topics[topic][number].leader is not None]
    return figures.partition_rows(bounds(connection, admin, led))


# --- reset-offsets ---


class Move(NamedTuple):
    topic: str
    partition: int
    committed: int | None
    new: int


def run_reset(options: argparse.Namespace) -> int:
    from kstore.cli.admin.share_groups import find_share_group, reset_share_group
    from kstore.cli.clients.group_protocols import require_share_groups

    if (options.to is None) == (options.by is None):
        raise UsageError("give either --to or --by")
    if bool(options.topic) == options.all_topics:
        raise UsageError("give either --topic or --all-topics")
    connection, admin = connect(options)
    if options.share:
        require_share_groups(options, options.group)
    committed = committed_offsets(connection, admin, options.group)
    if shared := None if committed else find_share_group(options, options.group):
        committed = shared.group.committed or {}
    partitions = sorted(committed)
    if options.topic:
        partitions = [
            found for text in options.topic for found in chosen_partitions(connection, admin, *parse_topic(text))
        ]
    if not partitions:
        raise CommandError(f"{options.group} has committed no offsets; name a topic with --topic")
    moves = plan(connection, admin, options, partitions, committed)
    if options.execute and (shared or options.share):
        reset_share_group(options, options.group, {(move.topic, move.partition): move.new for move in moves})
    elif options.execute:
        execute(connection, admin, options.group, moves)
    rows = [move._asdict() | {"executed": options.execute} for move in moves]
    print_table(PLAN_COLUMNS, rows, as_json=options.json)
    if not options.execute and not options.json:
        print("nothing was changed: add --execute to do so", file=sys.stderr)
    return 0


def plan(
    connection: Connection,
    admin: "AdminClient",
    options: argparse.Namespace,
    partitions: list[Key],
    committed: dict[Key, int],
) -> list[Move]:
    if options.to is not None and options.to.counts_from_end:
        with closing(connection.consumer(READER_CONFIG)) as consumer:
            new = Reader(connection, consumer).offsets_of_last(-options.to.number, partitions)
    elif options.to is not None:
        known = bounds(connection, admin, partitions)
        new = resolve(known, options.to, partial(offsets_of_time, connection, admin, partitions))
    else:
        known = bounds(connection, admin, partitions)
        require_first_offsets(known)
        new = {key: bound.within(committed.get(key, bound.first_offset) + options.by) for key, bound in known.items()}
    require(partitions, new, ARCHIVE_HINT)
    return [Move(*key, committed.get(key), new[key]) for key in partitions]


def execute(connection: Connection, admin: "AdminClient", group: str, moves: list[Move]) -> None:
    kafka = connection.kafka
    members = describe(connection, admin, group).members
    if members:
        has = count_text(len(members), "member")
        raise CommandError(f"{group} has {has}: stop them first, because offsets can only be reset for an empty group")
    offsets = [kafka.TopicPartition(move.topic, move.partition, move.new) for move in moves]
    request = [kafka.ConsumerGroupTopicPartitions(group, offsets)]

    def commit() -> None:
        futures = admin.alter_consumer_group_offsets(request, request_timeout=connection.timeout)
        for found in futures[group].result().topic_partitions:
            if found.error is not None and connection.is_failover_error(found.error):
                raise kafka.KafkaException(found.error)
            if found.error is not None:
                raise CommandError(f"{group}: {found.topic}-{found.partition}: {found.error.str()}")

    connection.at_coordinator(group, commit)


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
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.group_times import find_idle_groups
    from kstore.cli.inspection.groups import read_groups, require_all_groups

    with Pool.from_options(options) as pool:
        groups = read_groups(survey := Survey(pool))
        require_all_groups(survey)
        if missing := set(options.groups) - groups.keys():
            raise CommandError(f"{min(missing)}: {NO_SUCH_GROUP}")
        chosen = {name: groups[name] for name in options.groups or groups}
        if unknown := [name for name, each in chosen.items() if each.members is None]:
            warn(f"the members of {some_of(unknown)} are unknown, so these groups do not count as idle")
        return find_idle_groups(survey, chosen, options.idle_since)


def delete_topic_offsets(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import delete_offsets, delete_start_offsets
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.groups import SHARE, read_groups

    wanted, status = list(map(parse_topic, options.topic)), 0
    topics = sorted({topic for topic, _ in wanted})
    with Pool.from_options(options) as pool:
        survey = Survey(pool, topics)
        keys = sorted({key for each in wanted for key in survey.chosen(*each)})
        for name in options.groups:
            try:
                group = read_groups(survey, name).get(name)
                if group is None and survey.has_all_groups:
                    raise CommandError(NO_SUCH_GROUP)
                if group is None or group.type != SHARE:
                    delete_offsets(survey, name, keys)
                elif any(numbers for _, numbers in wanted):
                    raise CommandError("a share group can only forget whole topics, so leave out the partitions")
                else:
                    delete_start_offsets(survey, name, topics)
            except CommandError as error:
                status = FAILED
                warn(f"{name}: {error}")
            else:
                print_result(
                    options, name, "offsets deleted", f"deleted the offsets of {name} for {', '.join(options.topic)}"
                )
    return status


def delete_groups(options: argparse.Namespace, names: list[str]) -> int:
    connection, admin = connect(options)
    status = 0
    for group, future in admin.delete_consumer_groups(names, request_timeout=connection.timeout).items():
        try:
            future.result()
        except connection.kafka.KafkaException as error:
            status = FAILED
            print(f"kstore: {group}: {group_error(connection, error.args[0])}", file=sys.stderr)
            continue
        print_result(options, group, "deleted", f"deleted {group}")
    return status


def group_error(connection: Connection, error: "KafkaError") -> str:
    if error.code() == connection.kafka.KafkaError.NON_EMPTY_GROUP:
        return "has members: stop them first"
    if error.code() == connection.kafka.KafkaError.GROUP_ID_NOT_FOUND:
        return NO_SUCH_GROUP
    return connection.explain(error)
