"""An ACL allows or denies one operation on the resources of a pattern, for a principal on a host (KIP-11, KIP-290).

The numbers are those of the protocol (ResourceType.java, PatternType.java, AclOperation.java, AclPermissionType.java).
ANY and MATCH only occur in filters.
"""

from enum import IntEnum
from functools import cached_property, lru_cache
from typing import NamedTuple, Self, cast

from kstore.cluster.access.networks import is_in_network, network_of
from kstore.errors import InvalidRequestError
from kstore.errors.kafka_words import worded

WILDCARD = "*"
ALL_USERS = "User:*"
CLUSTER_NAME = "kafka-cluster"


class Code(IntEnum):
    @classmethod
    def of(cls, number: int) -> Self:
        """The member with this number in the protocol. Raises InvalidRequestError."""
        try:
            return cast("Self", cls._value2member_map_[number])  # several times as fast as `cls(number)`
        except KeyError:
            raise InvalidRequestError(f"{number} is not a valid {cls.__name__} of an ACL") from None

    @classmethod
    def named(cls, text: str) -> Self:
        """The member with this name.

        Accepts `DescribeConfigs`, `DESCRIBE_CONFIGS` and `describe-configs`. Raises ValueError.
        """
        wanted = text.replace("_", "").replace("-", "").lower()
        for member in cls:
            if member.label.lower() == wanted:
                return member
        raise ValueError(f"{text!r} is not one of {', '.join(member.label for member in cls)}")

    @cached_property
    def label(self) -> str:
        """The spelling in znodes and in the log: `DescribeConfigs`."""
        return self.name.title().replace("_", "")


class ResourceType(Code):
    ANY = 1
    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class PatternType(Code):
    ANY = 1
    MATCH = 2
    LITERAL = 3
    PREFIXED = 4


class Operation(Code):
    ANY = 1
    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class Permission(Code):
    ANY = 1
    DENY = 2
    ALLOW = 3


class Action(NamedTuple):
    """The right that a request needs for each resource that it names."""

    operation: Operation
    resource_type: ResourceType


class Pattern(NamedTuple):
    resource_type: ResourceType
    name: str
    pattern_type: PatternType = PatternType.LITERAL

    def covers(self, name: str) -> bool:
        if self.pattern_type is PatternType.PREFIXED:
            return name.startswith(self.name)
        return self.name in (name, WILDCARD)


class Acl(NamedTuple):
    pattern: Pattern
    principal: str
    host: str
    operation: Operation
    permission: Permission

    def applies_to(self, principal: str, host: str) -> bool:
        if self.principal not in (principal, ALL_USERS):
            return False
        return self.host in (host, WILDCARD) or (self.has_network and is_in_network(host, self.host))

    @property
    def has_network(self) -> bool:
        """True if the host is meant as a range of addresses, such as 10.0.0.0/8."""
        return "/" in self.host

    def check(self) -> None:
        """Raises InvalidRequestError if this ACL cannot be stored."""
        resource_type, name, pattern_type = self.pattern
        for code in (resource_type, pattern_type, self.operation, self.permission):
            if code.name in ("ANY", "MATCH"):
                raise InvalidRequestError(f"{type(code).__name__} {code.name} is for filters, not for an ACL")
        if self.operation is Operation.TWO_PHASE_COMMIT:
            # Refuse a new TwoPhaseCommit ACL, because Kafka 3.9 could not read it. ACLs that Kafka 4 stored are kept.
            raise InvalidRequestError("kstore has no two-phase commit")
        if not name:
            raise worded(InvalidRequestError("the resource name is empty"), "Invalid empty resource name")
        if resource_type is ResourceType.CLUSTER and name != CLUSTER_NAME:
            raise worded(
                InvalidRequestError(f"the cluster's resource name is {CLUSTER_NAME}, not {name[:100]!r}"),
                f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}",
            )
        if ":" not in self.principal:
            raise worded(
                InvalidRequestError(f"the principal {self.principal[:100]!r} is not of the form User:name"),
                f"Could not parse principal from `{self.principal}` (no colon is present separating the principal type"
                " from the principal name)",
            )
        if self.has_network and network_of(self.host) is None:
            raise InvalidRequestError(f"the host {self.host[:100]!r} is not a range of the form 10.0.0.0/8 or fd00::/8")


@lru_cache(maxsize=4096)
def java_address(address: str) -> str:
    """An IP address as Java writes it, and so as ACLs name it: `0:0:0:0:0:0:0:1` for `::1`."""
    if ":" not in address:
        return address
    from ipaddress import IPv6Address

    return ":".join(f"{int(group, 16):x}" for group in IPv6Address(address.partition("%")[0]).exploded.split(":"))
