"""`kstore acls`: lists, adds and deletes ACLs."""

import argparse
import ipaddress
import sys
from collections.abc import Iterable, Sequence
from typing import Any

from kstore.cli.admin.acls import VERSION, acls_of, create, rows_of
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.refusals import HasError, raise_if_refused
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, print_table
from kstore.cluster.access.acl import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    Operation,
    Pattern,
    PatternType,
    Permission,
    ResourceType,
    java_address,
)
from kstore.cluster.access.acl_filter import AclFilter
from kstore.cluster.access.networks import network_of
from kstore.protocol.messages.delete_acls import DeleteAclsRequest
from kstore.protocol.messages.describe_acls import DescribeAclsRequest

COLUMNS = [
    Column(key.upper(), key) for key in ("resource", "pattern", "name", "principal", "host", "operation", "permission")
]
NAMED_RESOURCES = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)

ADD_EXAMPLES = """
kstore acls add --user alice --operation Write --topic orders                a producer
kstore acls add --user bob --operation Read --topic orders --group billing   a consumer
kstore acls add --user app --operation All --topic app- --group app- --transactional-id app- --prefixed
kstore acls add --user '*' --operation All --topic '*' --host 10.0.0.9 --deny
"""
DELETE_EXAMPLES = """
kstore acls delete --user alice             shows which ACLs would be deleted
kstore acls delete --user alice --execute
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "acls", "manage the access rules for topics, groups, transactional ids and the cluster")
    listing = add_command(
        group,
        "list",
        run_list,
        summary="list ACLs",
        examples="kstore acls list --topic orders   includes prefix and * rules that apply to it",
    )
    add = add_command(group, "add", run_add, summary="allow or deny operations", examples=ADD_EXAMPLES)
    delete = add_command(
        group, "delete", run_delete, summary="delete all ACLs that match the options", examples=DELETE_EXAMPLES
    )
    delete.add_argument(
        "--execute", action="store_true", help="delete the ACLs; without this option they are only shown"
    )
    for parser in (listing, add, delete):
        add_selection(parser, is_complete=parser is add)
        add_json(parser)
        add_connection(parser)


def add_selection(parser: argparse.ArgumentParser, *, is_complete: bool) -> None:
    repeated: dict[str, Any] = {"action": "append", "default": []}
    wildcard = "a name, or * for all" if is_complete else "default: all; * selects only the ACLs that were added with *"
    group = parser.add_argument_group("ACLs (options with a value can be repeated)")
    group.add_argument("--user", type=principal, required=is_complete, metavar="NAME", help=wildcard, **repeated)
    group.add_argument(
        "--operation",
        type=operation,
        required=is_complete,
        metavar="OP",
        help="an operation, such as Read, Write or All",
        **repeated,
    )
    for resource_type in NAMED_RESOURCES:
        group.add_argument(
            f"--{resource_type.name.lower().replace('_', '-')}", metavar="NAME", help=wildcard, **repeated
        )
    group.add_argument("--cluster", action="store_true", help="the cluster itself")
    group.add_argument("--prefixed", action="store_true", help="treat the names of the resources as prefixes")
    group.add_argument(
        "--host", type=host, metavar="IP", help="the client's IP address, or a CIDR range (default: all)", **repeated
    )
    kind = group.add_mutually_exclusive_group()
    kind.add_argument(
        "--allow",
        dest="permission",
        action="store_const",
        const=Permission.ALLOW,
        help="rules that allow the operation (the default for `add`)",
    )
    kind.add_argument(
        "--deny", dest="permission", action="store_const", const=Permission.DENY, help="rules that deny the operation"
    )


def principal(text: str) -> str:
    return f"User:{text.removeprefix('User:')}"


def operation(text: str) -> Operation:
    try:
        return Operation.named(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def host(text: str) -> str:
    if network_of(text) is not None:
        return text
    try:
        return text if text == WILDCARD else java_address(str(ipaddress.ip_address(text)))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not an IP address or a range; ACLs cannot use host names"
        ) from None


def patterns_of(options: argparse.Namespace, default: PatternType) -> list[Pattern]:
    pattern_type = PatternType.PREFIXED if options.prefixed else default
    patterns = [
        Pattern(kind, name, pattern_type) for kind in NAMED_RESOURCES for name in getattr(options, kind.name.lower())
    ]
    return [*patterns, Pattern(ResourceType.CLUSTER, CLUSTER_NAME)] if options.cluster else patterns


def selected(client: ClusterClient, options: argparse.Namespace, default: PatternType) -> list[Acl]:
    everything = AclFilter(pattern_type=PatternType.PREFIXED if options.prefixed else PatternType.ANY)
    response = client.send(DescribeAclsRequest(**everything.request_fields()), VERSION)
    raise_if_refused(response)
    resources = [AclFilter(*pattern) for pattern in patterns_of(options, default)] or [everything]
    filters = [
        each._replace(principal=user, host=address, operation=wanted, permission=options.permission or Permission.ANY)
        for each in resources
        for user in options.user or [None]
        for address in options.host or [None]
        for wanted in options.operation or [Operation.ANY]
    ]
    acls = (acl for resource in response.resources for acl in acls_of(resource))
    return [acl for acl in acls if any(each.matches(acl) for each in filters)]


def run_list(options: argparse.Namespace) -> int:
    with ClusterClient.from_options(options) as client:
        print_acls(selected(client, options, PatternType.MATCH), as_json=options.json)
    return 0


def run_add(options: argparse.Namespace) -> int:
    from kstore.security.names import principal_mistake

    patterns = patterns_of(options, PatternType.LITERAL)
    if not patterns:
        raise UsageError("name a resource: --topic, --group, --transactional-id or --cluster")
    for _, name, _ in patterns:
        if WILDCARD in name and (name != WILDCARD or options.prefixed):
            raise UsageError(f"{name} is not a valid pattern: use * alone, or use --prefixed with a name that has no *")
    for user in options.user:
        if mistake := principal_mistake(user, may_be_mapped=False):
            print(f"kstore: {user!r} probably matches no client: {mistake}", file=sys.stderr)
    acls = [
        Acl(pattern, user, address, wanted, options.permission or Permission.ALLOW)
        for pattern in patterns
        for user in options.user
        for address in options.host or [WILDCARD]
        for wanted in options.operation
    ]
    with ClusterClient.from_options(options) as client:
        results = create(client, acls)
    return report(acls, [[result] for result in results], as_json=options.json)


def run_delete(options: argparse.Namespace) -> int:
    with ClusterClient.from_options(options) as client:
        acls = selected(client, options, PatternType.LITERAL)
        if not acls:
            raise CommandError("no ACL matches; `kstore acls list` shows all")
        if not options.execute:
            print_acls(acls, as_json=options.json)
            print("kstore: nothing was deleted; repeat with --execute", file=sys.stderr)
            return 0
        filters = [DeleteAclsRequest.DeleteAclsFilter(**AclFilter.of(acl).request_fields()) for acl in acls]
        results = client.send(DeleteAclsRequest(filters=filters), VERSION).filter_results
    return report(acls, [[result, *result.matching_acls] for result in results], as_json=options.json)


def report(acls: list[Acl], results: Sequence[Sequence[HasError]], *, as_json: bool) -> int:
    """Prints the ACLs that were changed, and then raises the first error of the others."""
    changed = [acl for acl, parts in zip(acls, results, strict=True) if not any(part.error_code for part in parts)]
    if changed:
        print_acls(changed, as_json=as_json)
    raise_if_refused(*(part for parts in results for part in parts))
    return 0


def print_acls(acls: Iterable[Acl], *, as_json: bool) -> None:
    print_table(COLUMNS, rows_of(acls), as_json=as_json)
