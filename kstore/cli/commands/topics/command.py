"""`kstore topics`: the topics of a running broker."""

import argparse
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from kstore.cli.admin.full_disks import may_free_space, warn_if_still_full
from kstore.cli.admin.min_isr import MIN_ISR, check_min_isr
from kstore.cli.clients.options import TopicOrClientConfig, add_connection, key_values
from kstore.cli.clients.refusals import UNKNOWN_TOPIC, raise_if_topic_refused
from kstore.cli.commands.topics.elect import add_elect
from kstore.cli.commands.topics.reassign_options import add_reassign
from kstore.cli.inspection.completers import add_topic
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json, integer
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.habits import with_topic_key_hint
from kstore.cli.terminal.output import Column, count_text, heading, one_line, print_json, print_table, warn
from kstore.cli.terminal.places import END, parse_offset, parse_topic, unknown_start_text
from kstore.common.units import size_text, without_units
from kstore.errors import TopicAlreadyExistsError
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC

if TYPE_CHECKING:
    from kstore.cli.clients.cluster_client import ClusterClient
    from kstore.cli.clients.survey import Survey

TIERED = "remote.storage.enable"
POLICY = "cleanup.policy"
# More is a slip, and could exhaust the memory of a controller.
MAX_PARTITIONS, MAX_REPLICAS = 100_000, 10_000
LIST_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITIONS", "partitions", right=True),
    Column("REPLICAS", "replicas", right=True),
    Column("RECORDS", "records", right=True),
    Column("SIZE", "size", right=True, text=size_text),
)
PARTITION_COLUMNS = (
    Column("PARTITION", "partition", right=True),
    Column("LEADER", "leader", right=True),
    Column("EPOCH", "leader_epoch", right=True),
    Column("REPLICAS", "replicas"),
    Column("ISR", "isr"),
    Column("FIRST OFFSET", "first_offset", right=True),
    Column("END OFFSET", "end_offset", right=True),
)

CONTENT_OF_INTERNAL = {
    GROUPS_TOPIC: "the committed offsets of all consumer groups",
    TRANSACTIONS_TOPIC: "the states of all transactions",
    SHARE_GROUPS_TOPIC: "the positions of all share groups",
}

CREATE_EXAMPLES = """
kstore topics create orders --partitions 6
kstore topics create events audit -p 12 -r 3 -c retention.ms=7d -c segment.bytes=100MiB
kstore topics create orders --if-not-exists
"""
EMPTY_EXAMPLES = """
kstore topics empty orders
kstore topics empty orders:3 --until 1200            deletes the offsets below 1200 in one partition
kstore topics empty orders --until 2026-05-01T00:00Z
"""
ALTER_EXAMPLES = """
kstore topics alter orders --partitions 12
kstore topics alter orders --config retention.ms=3600000 --delete-config compression.type
"""


def add_commands(commands: Commands) -> None:
    group = add_group(
        commands, "topics", "list, describe, create, alter, empty and delete topics; elect leaders and move replicas"
    )
    listing = add_command(
        group,
        "list",
        run_list,
        summary="list topics with their partitions, records and size",
        examples="kstore topics list\nkstore topics list --internal --json -b broker:9092",
    )
    listing.add_argument("--internal", action="store_true", help="also list internal topics such as __consumer_offsets")
    add_json(listing)
    describe = add_command(
        group,
        "describe",
        run_describe,
        summary="show a topic's partitions, with their leaders and offsets, and its configuration",
        examples="kstore topics describe orders\nkstore topics describe orders --json | jq '.partitions[].end_offset'",
    )
    add_topic(describe, nargs="+")
    add_json(describe)
    add_changes(group)
    for parser in group.choices.values():
        add_connection(parser)
    add_elect(group)
    add_reassign(group)


def add_changes(group: Commands) -> None:
    create = add_command(group, "create", run_create, summary="create topics", examples=CREATE_EXAMPLES)
    create.add_argument("topics", nargs="+", metavar="TOPIC")
    create.add_argument(
        "-p",
        "--partitions",
        type=integer(1, MAX_PARTITIONS),
        metavar="N",
        help="the number of partitions (default: set by the broker)",
    )
    create.add_argument(
        "-r",
        "--replicas",
        "--replication-factor",
        type=integer(1, MAX_REPLICAS),
        metavar="N",
        help="the number of replicas of each partition (default: set by the broker)",
    )
    create.add_argument(
        "-c",
        "--config",
        action=TopicOrClientConfig,
        default=[],
        metavar="KEY=VALUE",
        help="set a topic key; the value can have a unit, such as 7d or 1GiB; repeatable",
    )
    create.add_argument(
        "--if-not-exists", action="store_true", help="accept an existing topic, if it has the settings that you name"
    )
    add_json(create)
    alter = add_command(
        group, "alter", run_alter, summary="add partitions or change the configuration", examples=ALTER_EXAMPLES
    )
    add_topic(alter)
    alter.add_argument(
        "-p", "--partitions", type=integer(1, MAX_PARTITIONS), metavar="N", help="the new number of partitions"
    )
    alter.add_argument(
        "-c", "--config", action=TopicOrClientConfig, default=[], metavar="KEY=VALUE", help="set this key; repeatable"
    )
    alter.add_argument(
        "--delete-config", action="append", default=[], metavar="KEY", help="reset this key to its default"
    )
    alter.add_argument(
        "--force", action="store_true", help="add partitions even though the topic is compacted and has records"
    )
    add_json(alter)
    delete = add_command(
        group,
        "delete",
        run_delete,
        summary="delete topics with all their records",
        examples="kstore topics delete orders\nkstore topics delete orders events --if-exists",
    )
    add_topic(delete, nargs="+")
    delete.add_argument("--if-exists", action="store_true", help="do not fail if the topic does not exist")
    delete.add_argument(
        "--internal", action="store_true", help="allow deleting Kafka's internal topics, such as __consumer_offsets"
    )
    add_json(delete)
    empty = add_command(
        group,
        "empty",
        run_empty,
        summary="delete all records of topics, or the old ones, but keep their configuration and offsets",
        examples=EMPTY_EXAMPLES,
    )
    add_topic(empty, nargs="+")
    empty.add_argument(
        "--until",
        type=parse_offset,
        default="end",
        metavar="WHERE",
        help="keep the records from this position on: an offset, -N for the last N, or a time such as -7d",
    )
    add_json(empty)


# --- list, describe ---


def connect(options: argparse.Namespace) -> ClusterClient:
    from kstore.cli.clients.cluster_client import ClusterClient

    return ClusterClient.from_options(options)


def run_list(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import Survey, short_timeout
    from kstore.cli.inspection.disks import partition_sizes, read_disks
    from kstore.cli.inspection.offsets import read_bounds
    from kstore.cli.inspection.topics import is_internal, topic_row

    with connect(options) as client:
        survey = Survey(client)
        topics = {
            name: each for name, each in sorted(survey.topics.items()) if options.internal or not is_internal(name)
        }
        with short_timeout(client):
            offsets = read_bounds(survey, [key for key in survey.partitions if key[0] in topics])
            sizes = partition_sizes(read_disks(survey))
    survey.warn_of_notices()
    print_table(LIST_COLUMNS, [topic_row(*each, offsets, sizes) for each in topics.items()], as_json=options.json)
    return 0


def run_describe(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.configs import read_own_values
    from kstore.cli.inspection.offsets import read_bounds
    from kstore.cli.inspection.topics import is_internal, partition_row

    with connect(options) as client:
        for number, name in enumerate(options.topics):
            survey, configs = Survey(client, [name]), read_own_values(client, name)
            led = [key for key, each in survey.partitions.items() if each.leader is not None]
            offsets = read_bounds(survey, led, needs_leaders=True)
            if is_tiered(configs) and any(key not in offsets or not offsets[key].is_first_known for key in led):
                warn(unknown_start_text(led))
            partitions = [partition_row(each, offsets) for each in survey.topics[name]]
            if options.json:
                print_json({"topic": name, "internal": is_internal(name), "configs": configs, "partitions": partitions})
                continue
            if number:
                print()
            print(heading(name, sys.stdout))
            for key, value in configs.items():
                print(one_line(f"{key}={value}"))
            print_table(PARTITION_COLUMNS, partitions)
    return 0


def is_tiered(configs: Mapping[str, str | None]) -> bool:
    return (configs.get(TIERED) or "").strip().lower() == "true"


# --- create, alter, empty, delete ---


def run_create(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import NewTopic, create_topics
    from kstore.cli.admin.existing_topics import check_existing
    from kstore.cli.clients.survey import Survey

    configs = without_units(key_values(options.config, "--config"))
    names = list(dict.fromkeys(options.topics))

    def outcome(topic: str) -> str:
        if options.if_not_exists and results[topic].error_code == TopicAlreadyExistsError.code:
            check_existing(client, topic, options.partitions, options.replicas, configs)
            return "exists"
        with hinting_at_keys(configs):
            raise_if_topic_refused(topic, results[topic])
        return "created"

    with connect(options) as client:
        if is_tiered(configs) and not (survey := Survey(client)).topics.keys() >= set(names):
            from kstore.cli.commands.topics.tiering import check_stores

            check_stores(survey, None)
        topics = [NewTopic(name, options.partitions or -1, options.replicas or -1, configs) for name in names]
        results = {each.name: each for each in create_topics(client, topics)}
        status = print_results(options, names, outcome)
        created = [name for name in names if not results[name].error_code]
        check_min_isr(client, created, configs.get(MIN_ISR), options.replicas)
    return status


def run_delete(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import delete_topics

    def outcome(topic: str) -> str:
        if options.if_exists and results[topic].error_code == UNKNOWN_TOPIC:
            return "missing"
        raise_if_topic_refused(topic, results[topic])
        return "deleted"

    refuse_internal(options)
    names = list(dict.fromkeys(options.topics))
    with connect(options) as client:
        results = {each.name: each for each in delete_topics(client, names)}
        status = print_results(options, names, outcome)
        if not all(each.error_code for each in results.values()):
            warn_if_still_full(client)
    return status


def run_empty(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import delete_records, offsets_before
    from kstore.cli.clients.survey import Survey

    wanted = list(map(parse_topic, options.topics))
    with connect(options) as client:
        survey = Survey(client, [topic for topic, _ in wanted])
        chosen = [survey.chosen(*each) for each in wanted]
        ranges = [offsets_before(survey, keys, options.until, needs_ends=options.until.kind != END) for keys in chosen]
        for done, (name, offsets) in enumerate(zip(options.topics, ranges, strict=True), start=1):
            try:
                count = delete_records(survey, offsets)
            except CommandError:
                if rest := options.topics[done:]:
                    warn(f"nothing was deleted from {', '.join(rest)}")
                raise
            if options.json:
                print_json({"topic": name, "result": "emptied", "offsets": count})
            else:
                print(f"emptied {name}: {count_text(count, 'offset')} deleted")
        warn_if_still_full(client)
    return 0


def refuse_internal(options: argparse.Namespace) -> None:
    for topic in options.topics:
        if topic in CONTENT_OF_INTERNAL and not options.internal:
            raise CommandError(
                f"nothing was deleted, because {topic} holds {CONTENT_OF_INTERNAL[topic]}. Add --internal if you really"
                " want to lose them"
            )


@contextmanager
def hinting_at_keys(keys: Collection[str], before: str = "", after: str = "") -> Iterator[None]:
    """Adds the right spelling of a key to a refusal."""
    try:
        yield
    except CommandError as error:
        raise CommandError(before + with_topic_key_hint(str(error), keys) + after) from None


def print_results(options: argparse.Namespace, topics: list[str], outcome: Callable[[str], str]) -> int:
    """Continues after a topic for which `outcome` raises CommandError. The exit status is 1 then."""
    status = 0
    for topic in topics:
        try:
            result = outcome(topic)
        except CommandError as error:
            status = FAILED
            warn(str(error))
            continue
        if options.json:
            print_json({"topic": topic, "result": result})
        else:
            print(f"{result} {topic}")
    return status


def run_alter(options: argparse.Namespace) -> int:
    from kstore.cli.admin.alter_configs import alter_topics
    from kstore.cli.admin.changes import add_partitions
    from kstore.cli.clients.survey import Survey

    topic, configs = options.topic, without_units(key_values(options.config, "--config"))
    changes = {**configs, **dict.fromkeys(options.delete_config)}
    if not changes and options.partitions is None:
        raise UsageError("nothing to alter: give --partitions, --config or --delete-config")
    if both := configs.keys() & options.delete_config:
        raise UsageError(f"{min(both)} is given with both --config and --delete-config")
    if options.force and options.partitions is None:
        raise UsageError("--force needs --partitions")
    with connect(options) as client:
        survey = Survey(client, [topic])
        if options.partitions is not None and options.partitions > len(survey.partitions) and not options.force:
            check_compaction(survey, topic, configs)
        if options.partitions is not None or TIERED in changes:
            check_tiering(survey, options, changes)
        if options.partitions is not None:
            add_partitions(client, topic, options.partitions)
        if changes:
            done = "" if options.partitions is None else "; the partitions were added, so repeat without --partitions"
            with hinting_at_keys(changes, f"{topic}: ", done):
                alter_topics(client, {topic: changes})
        print_results(options, [topic], lambda _: "altered")
        if MIN_ISR in changes:
            check_min_isr(client, [topic], changes[MIN_ISR])
        if any(map(may_free_space, changes)):
            warn_if_still_full(client)
    return 0


def check_compaction(survey: Survey, topic: str, configs: Mapping[str, str]) -> None:
    """Raises CommandError if more partitions would separate keys from their old values."""
    from kstore.cli.inspection.configs import read_topic_entries
    from kstore.cli.inspection.offsets import read_bounds

    try:
        policies = [each.value for each in read_topic_entries(survey.pool, topic) if each.name == POLICY]
        state = "is compacted" if any("compact" in (each or "") for each in (*policies, configs.get(POLICY))) else None
    except CommandError as error:
        state = f"may be compacted ({error})"
    if state is None:
        return
    found = read_bounds(survey, survey.partitions, needs_leaders=True)
    if len(found) < len(survey.partitions) or any(each.offset_count != 0 for each in found.values()):
        raise CommandError(
            f"{topic} has records and {state}. With more partitions most keys move, so their old values would never be"
            " replaced or deleted; copy the records into a new topic, or add --force"
        )


def check_tiering(survey: Survey, options: argparse.Namespace, changes: Mapping[str, str | None]) -> None:
    """Raises CommandError. The number of deleted records is also shown if the broker then asks for a confirmation."""
    from kstore.cli.commands.topics.tiering import check_stores, describe_turning_off
    from kstore.cli.inspection.configs import read_own_values

    before: dict[str, str | None] = {}
    with suppress(CommandError):  # A user who may add partitions may not be allowed to read the settings.
        before = read_own_values(survey.pool, options.topic)
    after = {**before, **changes}
    if is_tiered(after) and options.partitions is not None:
        check_stores(survey, None)
    elif is_tiered(after) and not is_tiered(before):
        check_stores(survey, options.topic)
    elif is_tiered(before) and not is_tiered(after):
        warn(describe_turning_off(survey, options.topic))
