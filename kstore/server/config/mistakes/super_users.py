"""Entries of `super.users` that no client of this broker can be."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from kstore.security.names import principal_mistake, scram_name_mistake
from kstore.server.config.config_keys import base_name

ANONYMOUS = "User:ANONYMOUS"


def super_user_mistakes(
    principals: Iterable[str], given: Mapping[str, str], protocols: Collection[str]
) -> Iterator[str]:
    """`given` are all keys that are set, and `protocols` those of the listeners."""
    has_rules = any(base_name(key) == "ssl.principal.mapping.rules" for key in given)
    has_plain = any(base_name(key) == "sasl.enabled.mechanisms" and "PLAIN" in text for key, text in given.items())
    for principal in sorted(principals):
        mistake = principal_mistake(principal, may_be_mapped=has_rules)
        if principal == "User:*":
            mistake = "* is a wildcard only in ACLs"
        if not mistake and principal != ANONYMOUS and set(protocols) == {"PLAINTEXT"}:
            mistake = f"all listeners are PLAINTEXT, so every client is {ANONYMOUS}"
        if not mistake and not has_plain and "SSL" not in protocols:
            mistake = scram_name_mistake(principal.removeprefix("User:"))
        if mistake:
            yield f"super.users: {principal!r} probably matches no client: {mistake}"
