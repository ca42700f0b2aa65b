"""`kstore topics`: the topics of a running broker."""

import argparse
import sys
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.admin.min_isr import MIN_ISR, check_min_isr
from kstore.cli.clients.completers import add_topic
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offsets import bounds
from kstore.cli.clients.options import TopicOrClientConfig, add_connection, key_values
from kstore.cli.clients.partition import partitions_of
from kstore.cli.commands.topics.elect import add_elect
from kstore.cli.commands.topics.reassign_options import add_reassign
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json, integer
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.habits import with_topic_key_hint
from kstore.cli.terminal.output import Column, count_text, heading, one_line, print_json, print_table, warn
from kstore.cli.terminal.places import parse_offset, parse_topic, unknown_start_text
from kstore.cluster.topic_names import GROUPS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC
from kstore.units import size_text, without_units

if TYPE_CHECKING:
    from concurrent.futures import Future

    from confluent_kafka.admin import AdminClient, ConfigEntry

TIERED = "remote.storage.enable"
POLICY = "cleanup.policy"
# librdkafka sends no request for more.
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


def run_list(options: argparse.Namespace) -> int:
    """librdkafka reads the list, because -X may have a login that only it knows."""
    from kstore.cli.clients.survey import optional_survey
    from kstore.cli.inspection.disks import partition_sizes, read_disks
    from kstore.cli.inspection.offsets import read_bounds
    from kstore.cli.inspection.topics import is_internal, topic_row

    connection = Connection(options)
    found = connection.metadata(connection.admin()).topics
    topics = {name: partitions_of(found[name]) for name in sorted(found) if options.internal or not is_internal(name)}
    offsets, sizes = {}, {}
    with optional_survey(options, "records and sizes") as survey:
        if survey is not None:
            offsets = read_bounds(survey, [key for key in survey.partitions if key[0] in topics])
            sizes = partition_sizes(read_disks(survey))
    print_table(LIST_COLUMNS, [topic_row(*each, offsets, sizes) for each in topics.items()], as_json=options.json)
    return 0


def run_describe(options: argparse.Namespace) -> int:
    from kstore.cli.inspection.topics import is_internal, partition_row

    connection = Connection(options)
    admin = connection.admin()
    for number, name in enumerate(options.topics):
        found = partitions_of(connection.metadata(admin, name).topics[name])
        configs = own_configs(connection, admin, name)
        led = [(name, each.number) for each in found if each.leader is not None]
        offsets = bounds(connection, admin, led)
        if is_tiered(configs) and any(key not in offsets or not offsets[key].is_first_known for key in led):
            warn(unknown_start_text(led))
        partitions = [partition_row(each, offsets) for each in found]
        if options.json:
            row = {"topic": name, "internal": is_internal(name), "configs": configs, "partitions": partitions}
            print_json(row)
            continue
        if number:
            print()
        print(heading(name, sys.stdout))
        for key, value in configs.items():
            print(one_line(f"{key}={value}"))
        print_table(PARTITION_COLUMNS, partitions)
    return 0


def is_tiered(configs: Mapping[str, str]) -> bool:
    return configs.get(TIERED, "").strip().lower() == "true"


def own_configs(connection: Connection, admin: "AdminClient", topic: str) -> dict[str, str]:
    """The configuration of the topic itself, without inherited values."""
    own = connection.kafka.admin.ConfigSource.DYNAMIC_TOPIC_CONFIG.value
    entries = config_entries(connection, admin, topic)
    return {name: entry.value for name, entry in sorted(entries.items()) if entry.source == own}


def config_entries(connection: Connection, admin: "AdminClient", topic: str) -> "dict[str, ConfigEntry]":
    kinds = connection.kafka.admin
    resource = kinds.ConfigResource(kinds.ConfigResource.Type.TOPIC, topic)
    try:
        future = admin.describe_configs([resource], request_timeout=connection.timeout)[resource]
        entries: dict[str, ConfigEntry] = connection.result(future)
    except connection.kafka.KafkaException as error:
        raise CommandError(f"{topic}: {connection.topic_error(error.args[0])}") from None
    return entries


# --- create, alter, empty, delete ---


def run_create(options: argparse.Namespace) -> int:
    connection = Connection(options)
    configs = without_units(key_values(options.config, "--config"))
    topics = [
        connection.kafka.admin.NewTopic(name, options.partitions or -1, options.replicas or -1, config=configs)
        for name in options.topics
    ]
    admin = connected_admin(connection)
    if is_tiered(configs) and not connection.metadata(admin).topics.keys() >= set(options.topics):
        from kstore.cli.commands.topics.tiering import check_stores

        check_stores(options, None)
    with connection.errors():
        futures = admin.create_topics(topics, request_timeout=connection.timeout, operation_timeout=connection.timeout)
    exists = connection.kafka.KafkaError.TOPIC_ALREADY_EXISTS if options.if_not_exists else None
    check = partial(check_settings, connection, admin, options, configs)
    status = print_results(
        connection, futures, "created", tolerated=exists, was="exists", as_json=options.json, keys=configs, check=check
    )
    created = [topic for topic, future in futures.items() if future.done() and not future.exception()]
    check_min_isr(connection, admin, created, configs.get(MIN_ISR), options.replicas)
    return status


def check_settings(
    connection: Connection, admin: "AdminClient", options: argparse.Namespace, configs: Mapping[str, str], topic: str
) -> None:
    from kstore.cli.admin.existing_topics import check_existing

    def read() -> dict[str, object]:
        partitions = partitions_of(connection.metadata(admin, topic).topics[topic])
        entries = config_entries(connection, admin, topic) if configs else {}
        sizes = {"partitions": len(partitions), "replicas": min((len(each.replicas) for each in partitions), default=0)}
        return sizes | {key: entry.value for key, entry in entries.items()}

    named = {"partitions": options.partitions, "replicas": options.replicas, **configs}
    check_existing(topic, named, read, connection.timeout)


def run_delete(options: argparse.Namespace) -> int:
    refuse_internal(options)
    connection = Connection(options)
    admin = connected_admin(connection)
    with connection.errors():
        futures = admin.delete_topics(
            options.topics, request_timeout=connection.timeout, operation_timeout=connection.timeout
        )
    missing = connection.kafka.KafkaError.UNKNOWN_TOPIC_OR_PART if options.if_exists else None
    return print_results(connection, futures, "deleted", tolerated=missing, was="missing", as_json=options.json)


def run_empty(options: argparse.Namespace) -> int:
    from kstore.cli.admin.changes import delete_records, offsets_before
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey

    wanted = list(map(parse_topic, options.topics))
    with Pool.from_options(options) as pool:
        survey = Survey(pool, [topic for topic, _ in wanted])
        chosen = [survey.chosen(*each) for each in wanted]
        ranges = [offsets_before(survey, keys, options.until) for keys in chosen]
        for name, offsets in zip(options.topics, ranges, strict=True):
            count = delete_records(survey, offsets)
            if options.json:
                print_json({"topic": name, "result": "emptied", "offsets": count})
            else:
                print(f"emptied {name}: {count_text(count, 'offset')} deleted")
    return 0


def refuse_internal(options: argparse.Namespace) -> None:
    for topic in options.topics:
        if topic in CONTENT_OF_INTERNAL and not options.internal:
            raise CommandError(
                f"nothing was deleted, because {topic} holds {CONTENT_OF_INTERNAL[topic]}. Add --internal if you really"
                " want to lose them"
            )


def connected_admin(connection: Connection) -> "AdminClient":
    """A connected client, because a request to an unreachable broker would wait for the whole timeout."""
    admin = connection.admin()
    connection.metadata(admin)
    return admin


def print_results(
    connection: Connection,
    futures: "dict[str, Future[None]]",
    done: str,
    *,
    tolerated: int | None,
    was: str,
    as_json: bool,
    keys: Collection[str] = (),
    check: Callable[[str], None] = lambda topic: None,
) -> int:
    """Prints the result for each topic. The exit status is 1 if one was refused.

    `check` gets each topic with the `tolerated` error, and may still raise CommandError.
    """
    status = 0
    for topic, future in futures.items():
        result = done
        try:
            connection.result(future)
        except connection.kafka.KafkaException as error:
            try:
                if tolerated is None or error.args[0].code() != tolerated:
                    raise CommandError(f"{topic}: {with_topic_key_hint(connection.topic_error(error.args[0]), keys)}")
                check(topic)
            except CommandError as failure:
                # Report the error and continue, so that the results of the other topics are printed too.
                status = FAILED
                warn(str(failure))
                continue
            result = was
        if as_json:
            print_json({"topic": topic, "result": result})
        else:
            print(f"{result} {topic}")
    return status


def run_alter(options: argparse.Namespace) -> int:
    configs = without_units(key_values(options.config, "--config"))
    if not configs and not options.delete_config and options.partitions is None:
        raise UsageError("nothing to alter: give --partitions, --config or --delete-config")
    if options.force and options.partitions is None:
        raise UsageError("--force needs --partitions")
    connection = Connection(options)
    admin = connection.admin()
    count = len(connection.metadata(admin, options.topic).topics[options.topic].partitions)
    if options.partitions is not None and options.partitions > count and not options.force:
        check_compaction(connection, admin, options.topic, count, configs)
    if options.partitions is not None or TIERED in (*configs, *options.delete_config):
        check_tiering(connection, admin, options, configs)
    if options.partitions is not None:
        new = connection.kafka.admin.NewPartitions(options.topic, options.partitions)
        wait(connection, options.topic, lambda: admin.create_partitions([new], request_timeout=connection.timeout))
    if configs or options.delete_config:
        try:
            alter_configs(connection, admin, options.topic, configs, options.delete_config)
        except CommandError as error:
            done = "" if options.partitions is None else "; the partitions were added, so repeat without --partitions"
            raise CommandError(with_topic_key_hint(str(error), [*configs, *options.delete_config]) + done) from None
    if options.json:
        print_json({"topic": options.topic, "result": "altered"})
    else:
        print(f"altered {options.topic}")
    if MIN_ISR in (*configs, *options.delete_config):
        check_min_isr(connection, admin, [options.topic], configs.get(MIN_ISR))
    return 0


def check_compaction(
    connection: Connection, admin: "AdminClient", topic: str, count: int, configs: Mapping[str, str]
) -> None:
    """Raises CommandError if more partitions would separate keys from their old values."""
    try:
        policy = f"{config_entries(connection, admin, topic)[POLICY].value},{configs.get(POLICY, '')}"
        state = "is compacted" if "compact" in policy else None
    except CommandError as error:
        state = f"may be compacted ({error})"
    if state is None:
        return
    found = bounds(connection, admin, [(topic, number) for number in range(count)])
    if len(found) < count or any(each.offset_count != 0 for each in found.values()):
        raise CommandError(
            f"{topic} has records and {state}. With more partitions most keys move, so their old values would never be"
            " replaced or deleted; copy the records into a new topic, or add --force"
        )


def check_tiering(
    connection: Connection, admin: "AdminClient", options: argparse.Namespace, configs: Mapping[str, str]
) -> None:
    """Raises CommandError. The number of deleted records is also shown if the broker then asks for a confirmation."""
    from kstore.cli.commands.topics.tiering import check_stores, describe_turning_off

    before: dict[str, str] = {}
    with suppress(CommandError):  # A user who may add partitions may not be allowed to read the settings.
        before = own_configs(connection, admin, options.topic)
    after = {key: text for key, text in {**before, **configs}.items() if key not in options.delete_config}
    if is_tiered(after) and options.partitions is not None:
        check_stores(options, None)
    elif is_tiered(after) and not is_tiered(before):
        check_stores(options, options.topic)
    elif is_tiered(before) and not is_tiered(after):
        warn(describe_turning_off(options, options.topic))


def alter_configs(
    connection: Connection, admin: "AdminClient", topic: str, values: dict[str, str], removed: list[str]
) -> None:
    kinds = connection.kafka.admin
    operations = kinds.AlterConfigOpType
    entries = [kinds.ConfigEntry(key, value, incremental_operation=operations.SET) for key, value in values.items()] + [
        kinds.ConfigEntry(key, None, incremental_operation=operations.DELETE) for key in removed
    ]
    resource = kinds.ConfigResource(kinds.ConfigResource.Type.TOPIC, topic, incremental_configs=entries)
    wait(connection, topic, lambda: admin.incremental_alter_configs([resource], request_timeout=connection.timeout))


def wait(connection: Connection, topic: str, request: "Callable[[], Mapping[object, Future[object]]]") -> None:
    """Sends a request for one topic and waits for the result. Raises CommandError."""
    try:
        for future in request().values():
            connection.result(future)
    except connection.kafka.KafkaException as error:
        raise CommandError(f"{topic}: {connection.topic_error(error.args[0])}") from None
