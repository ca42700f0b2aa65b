"""`authorizer.class.name` and the keys that Kafka's two authorizers read."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

CLASS_KEY = "authorizer.class.name"
SUPER_USERS = "super.users"
ALLOW_EVERYONE = "allow.everyone.if.no.acl.found"

ZOOKEEPER_AUTHORIZER = "kafka.security.authorizer.AclAuthorizer"
STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class AuthorizerConfig(NamedTuple):
    super_users: frozenset[str]
    is_open_without_acls: bool


def authorizer_config(
    values: Mapping[str, str], *, is_in_cluster: bool, fault: Callable[[str, str], None]
) -> AuthorizerConfig | None:
    """Reads the authorizer's settings; None without an authorizer.

    Calls `fault(key, description)` for each invalid value.
    """
    name = values.get(CLASS_KEY)
    if not name:
        return None
    expected = ZOOKEEPER_AUTHORIZER if is_in_cluster else STANDARD_AUTHORIZER
    if name not in (ZOOKEEPER_AUTHORIZER, STANDARD_AUTHORIZER):
        fault(CLASS_KEY, f"kstore cannot load the Java class {name}; it supports {expected}")
    elif name != expected:
        mode = "with" if is_in_cluster else "without"
        fault(CLASS_KEY, f"{name} cannot store its ACLs {mode} zookeeper.connect; write {expected}")
    for key in values:
        if key.startswith("authorizer.zookeeper."):
            fault(key, "kstore reads ACLs only through the connection that zookeeper.connect configures")
    super_users = frozenset(filter(None, map(str.strip, values.get(SUPER_USERS, "").split(";"))))
    for principal in sorted(super_users):
        if ":" not in principal:
            fault(SUPER_USERS, f"{principal!r} is not of the form User:name; separate several with semicolons")
    is_open = values.get(ALLOW_EVERYONE, "false")
    if is_open.lower() not in ("true", "false"):
        fault(ALLOW_EVERYONE, f"{is_open!r} is neither true nor false")
    return AuthorizerConfig(super_users, is_open.lower() == "true")
