"""`kstore cluster config`: shows and changes the configuration of running brokers (KIP-226)."""

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING

from kstore.cli.admin.full_disks import may_free_space, warn_if_still_full
from kstore.cli.admin.min_isr import MIN_ISR, warn_of_min_isr
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection, key_values
from kstore.cli.terminal.arguments import Commands, add_command, add_json, integer
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, brokers_text, print_json, print_table, warn
from kstore.common.units import without_units
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.clients.survey import Survey

COLUMNS = (
    Column("BROKER", "broker", right=True),
    Column("KEY", "key"),
    Column("SOURCE", "source"),
    Column("VALUE", "value"),
)
EXAMPLES = """
kstore cluster config                                  the keys that differ from their defaults, on all brokers
kstore cluster config 2 --all                          every key of broker 2
kstore cluster config --set log.retention.ms=3d        for all brokers, including future ones
kstore cluster config 2 --set log.cleaner.threads=2    for broker 2 only
kstore cluster config 2 --delete log.cleaner.threads
"""


def add_config(group: Commands) -> None:
    config = add_command(
        group,
        "config",
        run_config,
        summary="show or change the configuration of brokers",
        description=(
            "Shows or changes the configuration of brokers. A change is stored in the cluster, and takes effect"
            " without\na restart. A value for one broker overrides the value for all brokers (source `cluster`), which"
            " in turn\noverrides server.properties (source `file`)."
        ),
        examples=EXAMPLES,
    )
    config.add_argument(
        "broker",
        nargs="?",
        type=integer(0, 2**31 - 1),
        metavar="BROKER",
        help="the id of a broker (default: all brokers)",
    )
    config.add_argument("--all", action="store_true", help="also show the keys that have their default value")
    config.add_argument(
        "--set",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="set a key; the value can have a unit, such as 7d; repeatable",
    )
    config.add_argument("--delete", action="append", default=[], metavar="KEY", help="undo an earlier --set")
    add_json(config)
    add_connection(config)


def run_config(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import Survey
    from kstore.cli.terminal.output import not_live_text

    values = without_units(key_values(options.set, "--set"))
    if both := sorted(values.keys() & options.delete):
        raise UsageError(f"{both[0]} is given with both --set and --delete")
    if options.all and (values or options.delete):
        raise UsageError("--all only shows keys, so it cannot be used with --set or --delete")
    with ClusterClient.from_options(options) as client:
        survey = Survey(client, [])
        if options.broker is not None and options.broker not in survey.brokers:
            raise CommandError(not_live_text(options.broker, survey.brokers))
        if values or options.delete:
            _check_keys(survey, options, values)
            _change(client, options, {**values, **dict.fromkeys(options.delete)})
        else:
            _show(survey, options)
    return 0


def _check_keys(survey: Survey, options: argparse.Namespace, values: Mapping[str, str]) -> None:
    """A broker stores any key without using it, so the command has to notice a slip."""
    from kstore.cli.inspection.configs import read_broker_config
    from kstore.cli.terminal.habits import did_you_mean
    from kstore.server.config.config_keys import find_broker_key

    brokers = sorted(survey.brokers) if options.broker is None else [options.broker]
    rows = {broker: read_broker_config(survey, broker) or [] for broker in brokers}
    listed = {row["key"] for each in rows.values() for row in each}
    for key in values:
        if key not in listed and find_broker_key(key) is None:
            raise CommandError(f"nothing was changed, because brokers have no key {key}{did_you_mean(key, listed)}")
    for key in (*values, *options.delete):
        own = [each for each in brokers if any((row["key"], row["source"]) == (key, "broker") for row in rows[each])]
        if options.broker is None and own:
            warn(f"the value of {key} that is set for {brokers_text(own)} still overrides it there")
        elif options.broker is not None and key in options.delete and not own:
            warn(f"{key} is not set for broker {options.broker} alone, so its value does not change")


def _change(client: ClusterClient, options: argparse.Namespace, values: Mapping[str, str | None]) -> None:
    from kstore.cli.admin.alter_configs import alter_broker

    alter_broker(client, options.broker, values)
    if (min_isr := values.get(MIN_ISR)) is not None:
        _check_min_isr(client, int(min_isr))
    if options.json:
        print_json({"broker": options.broker, "result": "altered"})
    else:
        print(f"altered {'the defaults of all brokers' if options.broker is None else f'broker {options.broker}'}")
    if any(map(may_free_space, values)):
        warn_if_still_full(client)


def _check_min_isr(client: ClusterClient, min_isr: int) -> None:
    """Warns of the topics that inherit the new value."""
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.configs import read_topic_configs

    survey = Survey(client)
    replicas = {each.topic: len(each.replicas) for each in survey.partitions.values() if len(each.replicas) < min_isr}
    for topic, rows in read_topic_configs(survey, list(replicas), [MIN_ISR]).items():
        if all(row["source"] != "topic" for row in rows):
            warn_of_min_isr(topic, min_isr, replicas[topic])


def _show(survey: Survey, options: argparse.Namespace) -> None:
    """Shows the brokers that respond, even if others do not."""
    from kstore.cli.inspection.configs import DEFAULT, read_broker_config

    rows: list[JsonObject] = []
    missing = []
    for broker in sorted(survey.brokers) if options.broker is None else [options.broker]:
        if (found := read_broker_config(survey, broker)) is None:
            missing.append(broker)
        for row in sorted(found or (), key=lambda row: row["key"]):
            if options.all or row["source"] != DEFAULT:
                shown = {"value": "(secret)"} if row["is_secret"] and not options.json else {}
                rows.append({"broker": broker, **row, **shown})
    print_table(COLUMNS, rows, as_json=options.json)
    if missing:
        reason = survey.silent.get(missing[0], "it needs the permission DescribeConfigs on the cluster, and ZooKeeper")
        raise CommandError(f"the configuration of {brokers_text(missing)} is unknown: {reason}")
