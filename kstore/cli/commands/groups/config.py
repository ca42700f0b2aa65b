"""`kstore groups config`: shows and changes the keys of a group, and gives it a dead-letter topic (KIP-1191)."""

import argparse
import re
from typing import TYPE_CHECKING

from kstore.cli.clients.options import key_values
from kstore.cli.inspection.completers import complete_groups
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, one_line, print_json, print_table, warn
from kstore.common.units import without_units

if TYPE_CHECKING:
    from kstore.cli.admin.alter_configs import Values
    from kstore.cli.clients.cluster_client import ClusterClient
    from kstore.cli.clients.survey import Survey

COLUMNS = (Column("KEY", "key"), Column("SOURCE", "source"), Column("VALUE", "value"))
DEAD_LETTER_TOPIC, COPIES = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"
PREFIX, USUAL_PREFIX = "errors.deadletterqueue.topic.name.prefix", "dlq."
TAKES_LETTERS = {"errors.deadletterqueue.group.enable": "true"}
# A letter should have room for its copy even if the job's topic allows large records.
LARGE_LETTERS = {"max.message.bytes": str(64 << 20)}
EXAMPLES = """
kstore groups config workers                                            shows all its keys
kstore groups config workers --set share.record.lock.duration.ms=30m    for jobs of up to half an hour
kstore groups config workers --delete share.record.lock.duration.ms
kstore groups config workers --dead-letters                             failed records go to the topic dlq.workers
"""


def add_config(group: Commands) -> None:
    parser = add_command(
        group,
        "config",
        run_config,
        summary="show or change the keys of a group, or give it a dead-letter topic",
        description="Shows or changes the keys of a share group, or of a group with the consumer protocol. The group"
        " need\nnot exist yet, and its members can keep running.",
        examples=EXAMPLES,
    )
    parser.add_argument("group", metavar="GROUP").completer = complete_groups  # type: ignore[attr-defined]
    parser.add_argument(
        "--set",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="set a key; the value can have a unit, such as 30m; repeatable",
    )
    parser.add_argument("--delete", action="append", default=[], metavar="KEY", help="undo an earlier --set")
    parser.add_argument(
        "--dead-letters",
        nargs="?",
        const="",
        metavar="TOPIC",
        help="write copies of rejected and failed records to this topic, which is created (default: dlq.GROUP)",
    )
    add_json(parser)


def run_config(options: argparse.Namespace) -> int:
    from kstore.cli.clients.cluster_client import ClusterClient
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.groups import list_groups, read_group_config

    values: dict[str, str | None] = {**without_units(key_values(options.set, "--set"))}
    if both := sorted(values.keys() & options.delete):
        raise UsageError(f"{both[0]} is given with both --set and --delete")
    values |= dict.fromkeys(options.delete)
    if options.dead_letters is not None and DEAD_LETTER_TOPIC in values:
        raise UsageError(f"--dead-letters sets {DEAD_LETTER_TOPIC}, so leave that key out")
    with ClusterClient.from_options(options) as client:
        survey = Survey(client, [])
        rows = read_group_config(client, options.group)
        _check_deleted(options.delete, [row["key"] for row in rows])
        if options.dead_letters is not None:
            topic = _dead_letter_topic(survey, options.group, options.dead_letters)
            values = {DEAD_LETTER_TOPIC: topic, COPIES: "true"} | values
            _alter(client, options.group, values, validate_only=True)
            _prepare_topic(client, topic)
        if values:
            _alter(client, options.group, values)
            _print_change(options, values)
        else:
            print_table(COLUMNS, rows, as_json=options.json)
        if options.group not in list_groups(survey) and survey.has_all_groups and not options.json:
            warn(f"there is no group {options.group} yet; the keys apply when its first member joins")
    return 0


def _check_deleted(keys: list[str], known: list[str]) -> None:
    """A broker deletes any key without an error."""
    from kstore.cli.terminal.habits import did_you_mean

    for key in keys:
        if key not in known:
            raise CommandError(f"nothing was changed, because groups have no key {key}{did_you_mean(key, known)}")


def _dead_letter_topic(survey: Survey, group: str, given: str) -> str:
    """A client that may not read the brokers' keys has to rely on the usual prefix, or on the name that it gives."""
    from kstore.cli.inspection.configs import read_broker_values

    prefixes = {values[PREFIX] for values in read_broker_values(survey, [PREFIX]).values() if PREFIX in values}
    topic = given or max(prefixes, key=len, default=USUAL_PREFIX) + re.sub(r"[^A-Za-z0-9._-]", "_", group)
    for prefix in prefixes:
        if not topic.startswith(prefix):
            raise UsageError(f"the dead-letter topic {topic} must begin with {prefix} (the brokers' {PREFIX})")
    return topic


def _prepare_topic(client: ClusterClient, topic: str) -> None:
    from kstore.cli.admin.alter_configs import alter_topics
    from kstore.cli.admin.changes import TopicExistsError, create_topic

    try:
        try:
            create_topic(client, topic, -1, -1, TAKES_LETTERS | LARGE_LETTERS)
        except TopicExistsError:
            alter_topics(client, {topic: TAKES_LETTERS})
    except CommandError as error:
        raise CommandError(f"the group was not changed, because the topic {topic} is not ready: {error}") from None


def _alter(client: ClusterClient, group: str, values: Values, *, validate_only: bool = False) -> None:
    from kstore.cli.admin.alter_configs import alter_groups

    try:
        alter_groups(client, {group: values}, validate_only=validate_only)
    except CommandError as error:
        raise CommandError(f"{error}{_range_hint(str(error), values)}") from None


def _range_hint(refusal: str, values: Values) -> str:
    """Kafka's controllers do not name the keys from which a range comes."""
    for key in values:
        if key in refusal and re.search("range|(greater|less) than or equal", refusal):
            lowest, highest = (f"group.{key.replace('.', bound, 1)}" for bound in (".min.", ".max."))
            return f"\nThe range comes from {lowest} and {highest}. Under KRaft, set them on the controllers too"
    return ""


def _print_change(options: argparse.Namespace, values: Values) -> None:
    if options.json:
        print_json({"group": options.group, "result": "altered", "configs": dict(values)})
        return
    letters = "" if options.dead_letters is None else f"; its dead letters go to the topic {values[DEAD_LETTER_TOPIC]}"
    print(one_line(f"altered {options.group}{letters}"))
