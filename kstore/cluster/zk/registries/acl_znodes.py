"""ACLs in ZooKeeper: one znode for each pattern (ZkAclStore and ZkAclChangeStore in ZkData.scala).

    /kafka-acl/Topic/orders                  {"version":1,"acls":[{"principal":"User:alice","host":"*",...}]}
    /kafka-acl-extended/prefixed/Topic/ord   the same
    /kafka-acl-changes/acl_changes_N         TOPIC:orders
    /kafka-acl-extended-changes/...          {"version":1,"resourceType":"TOPIC","name":"ord","patternType":"PREFIXED"}

A change and its notification are written in one transaction.
"""

import json
import re
from collections.abc import Callable, Iterable

from kstore.cluster.access.acl import Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.zk.registries.notified_update import update_and_notify
from kstore.cluster.zk.session import Create, ZkSession
from kstore.cluster.zk.znodes import checked_text
from kstore.errors import CorruptMetadataError, InvalidRequestError

ROOTS = {PatternType.LITERAL: "/kafka-acl", PatternType.PREFIXED: "/kafka-acl-extended/prefixed"}
CHANGES = {PatternType.LITERAL: "/kafka-acl-changes", PatternType.PREFIXED: "/kafka-acl-extended-changes"}
RESOURCE_TYPES = [each for each in ResourceType if each is not ResourceType.ANY]

# Names that ZooKeeper refuses (PathUtils.validatePath).
INVALID_NAME = re.compile(r"\A\.{0,2}\Z|[/\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")
MALFORMED = (ValueError, KeyError, TypeError, AttributeError, RecursionError)


class AclZnodes:
    """Reads and writes the ACLs in ZooKeeper. All methods raise SessionLostError."""

    def __init__(self, session: ZkSession) -> None:
        self._session = session

    async def prepare(self) -> None:
        for pattern_type, root in ROOTS.items():
            await self._session.create(CHANGES[pattern_type])
            for resource_type in RESOURCE_TYPES:
                await self._session.create(f"{root}/{resource_type.label}")

    async def patterns(self) -> list[Pattern]:
        return [
            Pattern(resource_type, name, pattern_type)
            for pattern_type, root in ROOTS.items()
            for resource_type in RESOURCE_TYPES
            for name in await self._session.children(f"{root}/{resource_type.label}")
        ]

    async def read(self, pattern: Pattern) -> frozenset[Acl]:
        """Reads the ACLs of a pattern. Raises CorruptMetadataError."""
        znode = await self._session.get(path_of(pattern))
        return parse_acls(pattern, znode.data if znode else b"")

    async def update(self, pattern: Pattern, change: Callable[[frozenset[Acl]], frozenset[Acl]]) -> None:
        """Applies `change` to the ACLs of a pattern, and notifies all brokers.

        Raises KafkaError, CorruptMetadataError.
        """
        if INVALID_NAME.search(pattern.name):
            raise InvalidRequestError(f"ZooKeeper cannot store ACLs of the resource name {pattern.name[:100]!r}")

        def changed(data: bytes) -> bytes | None:
            acls = change(parse_acls(pattern, data))
            return acls_json(acls) if acls else None

        notification = Create(f"{CHANGES[pattern.pattern_type]}/acl_changes_", encode_change(pattern), sequential=True)
        await update_and_notify(self._session, path_of(pattern), changed, notification)


def path_of(pattern: Pattern) -> str:
    return f"{ROOTS[pattern.pattern_type]}/{pattern.resource_type.label}/{pattern.name}"


def acls_json(acls: Iterable[Acl]) -> bytes:
    entries = [
        {
            "principal": acl.principal,
            "permissionType": acl.permission.label,
            "operation": acl.operation.label,
            "host": acl.host,
        }
        for acl in sorted(acls)
    ]
    return json.dumps({"version": 1, "acls": entries}, separators=(",", ":")).encode()


def parse_acls(pattern: Pattern, data: bytes) -> frozenset[Acl]:
    """Parses the ACLs in a znode.

    Raises CorruptMetadataError, because an ACL that is skipped may be one that denies.
    """
    if not data:
        return frozenset()
    try:
        found = json.loads(data)
        if found["version"] != 1:
            raise ValueError(f"version {found['version']} is not 1")
        return frozenset(
            Acl(
                pattern,
                checked_text(entry["principal"]),
                checked_text(entry["host"]),
                Operation.named(entry["operation"]),
                Permission.named(entry["permissionType"]),
            )
            for entry in found["acls"]
        )
    except MALFORMED as error:
        raise CorruptMetadataError(f"znode {path_of(pattern)} holds no valid ACLs: {error!r}") from None


def encode_change(pattern: Pattern) -> bytes:
    resource_type, name, pattern_type = pattern
    if pattern_type is PatternType.LITERAL:
        return f"{resource_type.name}:{name}".encode()
    change = {"version": 1, "resourceType": resource_type.name, "name": name, "patternType": pattern_type.name}
    return json.dumps(change).encode()


def parse_change(path: str, data: bytes) -> Pattern:
    """The pattern that a change notification names. Raises CorruptMetadataError."""
    try:
        if path.startswith(CHANGES[PatternType.LITERAL]):
            resource_type, name = data.decode().split(":", 1)
            pattern = Pattern(ResourceType.named(resource_type), name)
        else:
            found = json.loads(data)
            pattern = Pattern(ResourceType.named(found["resourceType"]), found["name"], PatternType.PREFIXED)
        if INVALID_NAME.search(pattern.name):
            raise ValueError(f"{pattern.name!r} is not a valid znode name")
    except MALFORMED as error:
        raise CorruptMetadataError(f"znode {path} names no resource: {error!r}") from None
    return pattern
