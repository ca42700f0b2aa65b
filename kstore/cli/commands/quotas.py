"""`kstore quotas`: byte rates of users and client ids (KIP-546)."""

import argparse
from collections.abc import Callable

from kstore.cli.admin.quotas import alter, describe
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.inspection.completers import COMPLETION_TIMEOUT
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, one_line, print_table
from kstore.cluster.quotas.entity import (
    CLIENT_ID,
    DEFAULT,
    ENTITY_TYPES,
    IP,
    USER,
    Entity,
    Parts,
)
from kstore.cluster.quotas.keys import BYTE_RATES, CLIENT_KEYS, IP_KEYS
from kstore.common import rate_argument
from kstore.common.units import SIZE_UNITS
from kstore.errors import InvalidRequestError

COLUMNS = (Column("ENTITY", "entity"), Column("KEY", "key"), Column("VALUE", "value", right=True))
METAVARS = {USER: "NAME", CLIENT_ID: "ID", IP: "ADDRESS"}

SET_EXAMPLES = """
kstore quotas set --user alice --producer-byte-rate 1MB --consumer-byte-rate 5MB   all clients of alice together
kstore quotas set --user alice --client-id backfill --consumer-byte-rate 500kB
kstore quotas set --default-client-id --producer-byte-rate 10MiB                   for each client id separately
"""
DELETE_EXAMPLES = """
kstore quotas delete --user alice   keeps alice's quotas for specific client ids
kstore quotas delete --default-client-id --key producer_byte_rate
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "quotas", "limit the byte rates of users and client ids")
    listing = add_command(
        group,
        "list",
        run_list,
        summary="list quotas",
        examples="kstore quotas list\nkstore quotas list --user alice   includes alice's quotas for specific"
        " client ids",
    )
    add_entity(listing, ENTITY_TYPES)
    add_json(listing)
    setting = add_command(
        group, "set", run_set, summary="set a limit on a byte rate, which applies on each broker", examples=SET_EXAMPLES
    )
    add_entity(setting, (USER, CLIENT_ID))
    for key in BYTE_RATES:
        setting.add_argument(
            f"--{key.replace('_', '-')}",
            type=parse_rate,
            metavar="SIZE",
            help="bytes per second, such as 500kB, 1MB or 2MiB",
        )
    delete = add_command(
        group, "delete", run_delete, summary="delete the quotas of a user or a client id", examples=DELETE_EXAMPLES
    )
    add_entity(delete, ENTITY_TYPES)
    delete.add_argument(
        "--key",
        dest="keys",
        action="append",
        choices=(*CLIENT_KEYS, *IP_KEYS),
        metavar="KEY",
        help="delete only this quota, such as producer_byte_rate; repeatable",
    )
    for parser in (listing, setting, delete):
        add_connection(parser)


def add_entity(parser: argparse.ArgumentParser, entity_types: tuple[str, ...]) -> None:
    """Adds two options for each entity type. Their attribute has the name of the type, and is missing without them."""
    section = parser.add_argument_group("entity")
    for entity_type in entity_types:
        either = section.add_mutually_exclusive_group()
        named = either.add_argument(
            f"--{entity_type}",
            dest=entity_type,
            default=argparse.SUPPRESS,
            metavar=METAVARS[entity_type],
            help=f"the quotas of this {entity_type}",
        )
        named.completer = name_completer(entity_type)  # type: ignore[attr-defined]
        either.add_argument(
            f"--default-{entity_type}",
            dest=entity_type,
            default=argparse.SUPPRESS,
            action="store_const",
            const=DEFAULT,
            help=f"the default for each {entity_type} that has no quota of its own",
        )


def name_completer(entity_type: str) -> Callable[..., list[str]]:
    """Completes the names that have a quota."""

    def complete(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
        parsed_args.timeout = COMPLETION_TIMEOUT
        with ClusterClient.from_options(parsed_args) as client:
            names = {entity.parts.get(entity_type) for entity in describe(client, {})}
        return sorted(name for name in names if name and name.startswith(prefix))

    return complete


def parse_rate(text: str) -> int:
    return rate_argument.parse_rate(text, "; `kstore quotas delete` removes a quota")


def value_text(key: str, value: float) -> str:
    """A byte rate is shown in the unit that gives the shortest whole number. SIZE_UNITS has the order for a tie."""
    if key not in BYTE_RATES or value < 1 or not value.is_integer():
        return f"{value:g}"
    exact = [unit for unit, size in SIZE_UNITS.items() if value % size == 0]
    unit = min(exact, key=lambda unit: len(str(int(value) // SIZE_UNITS[unit])))
    return f"{int(value) // SIZE_UNITS[unit]} {unit}/s"


def run_list(options: argparse.Namespace) -> int:
    parts = given_parts(options)
    if parts:
        given_entity(options)
    with ClusterClient.from_options(options) as client:
        quotas = describe(client, parts)
    rows = [
        {"entity": entity.parts, "key": key, "value": int(value) if value.is_integer() else value}
        if options.json
        else {"entity": str(entity), "key": key, "value": value_text(key, value)}
        for entity in sorted(quotas, key=str)
        for key, value in sorted(quotas[entity].items())
    ]
    print_table(COLUMNS, rows, as_json=options.json)
    return 0


def run_set(options: argparse.Namespace) -> int:
    entity = given_entity(options)
    rates = {key: float(rate) for key in BYTE_RATES if (rate := getattr(options, key)) is not None}
    if not rates:
        raise UsageError("give --producer-byte-rate, --consumer-byte-rate, or both")
    with ClusterClient.from_options(options) as client:
        alter(client, {entity: rates})
    for key, rate in rates.items():
        print(f"set {key} of {one_line(str(entity))} to {value_text(key, rate)}")
    return 0


def run_delete(options: argparse.Namespace) -> int:
    entity = given_entity(options)
    with ClusterClient.from_options(options) as client:
        stored = describe(client, entity.parts).get(entity, {})
        keys = sorted(set(options.keys or stored))
        missing = [key for key in keys if key not in stored]
        if missing or not keys:
            raise CommandError(f"{entity} has no {' and no '.join(missing) or 'quota'}; see `kstore quotas list`")
        alter(client, {entity: dict.fromkeys(keys)})
    for key in keys:
        print(f"deleted {key} of {one_line(str(entity))}")
    return 0


def given_parts(options: argparse.Namespace) -> Parts:
    return {entity_type: name for entity_type, name in vars(options).items() if entity_type in ENTITY_TYPES}


def given_entity(options: argparse.Namespace) -> Entity:
    """Raises UsageError."""
    parts = given_parts(options)
    if not parts:
        raise UsageError("give --user, --default-user, --client-id or --default-client-id")
    try:
        return Entity.of(parts)
    except InvalidRequestError as error:
        raise UsageError(str(error)) from None
