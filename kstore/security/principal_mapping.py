"""`ssl.principal.mapping.rules`: the user name for the subject of a client's certificate.

    RULE:^CN=([^,]*),OU=apps$/$1/L, DEFAULT

The first rule whose pattern matches the whole subject applies (KIP-371; SslPrincipalMapper.java).
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.security.java_regex import compile_java_regex

RULES = "ssl.principal.mapping.rules"
RULE = re.compile(
    r"\s*+(?:(?P<default>DEFAULT)|RULE:(?P<pattern>(?:\\.|[^\\/])*+)/(?P<replacement>(?:\\.|[^\\/])*+)/(?P<case>[LU]?))?"
    r"\s*+(?:,|\Z)"
)
REPLACEMENT = re.compile(r"\$(?P<number>[0-9]{1,9})|\$\{(?P<name>\w+)\}|\\?(?P<text>.)", re.S)


class _Rule(NamedTuple):
    pattern: re.Pattern[str]
    replacement: list[str | int]  # text, and numbers of groups
    case: str = ""

    def apply(self, subject: str) -> str:
        """Maps a subject to a user name like Java's replaceAll, which differs from `re.sub` after an empty match."""
        name, copied, position = "", 0, 0
        while position <= len(subject) and (found := self.pattern.search(subject, position)):
            name += subject[copied : found.start()]
            name += "".join(part if isinstance(part, str) else found[part] or "" for part in self.replacement)
            copied = found.end()
            position = copied if found[0] else copied + 1
        name += subject[copied:]
        return {"L": name.lower(), "U": name.upper()}.get(self.case, name)


class PrincipalMapping:
    def __init__(self, rules: str = "DEFAULT") -> None:
        """Parses the rules. Raises ConfigError."""
        self._rules = list(_parse_rules(rules))

    def user_name(self, subject: str) -> str | None:
        """The user name for a certificate's subject; None if no rule applies."""
        return next((rule.apply(subject) for rule in self._rules if rule.pattern.fullmatch(subject)), None)


def _parse_rules(text: str) -> Iterator[_Rule]:
    position = 0
    while position < len(text):
        rule = RULE.match(text, position)
        if rule is None:
            raise ConfigError(f"{RULES}: {text[position:]!r} is neither DEFAULT nor RULE:pattern/replacement/[LU]")
        position = rule.end()
        if rule["default"]:
            yield _Rule(re.compile(".*", re.S), [0])
        elif rule["pattern"] is not None:
            try:
                pattern = compile_java_regex(rule["pattern"])
                yield _Rule(pattern, list(_parse_replacement(rule["replacement"], pattern)), rule["case"])
            except ValueError as error:
                raise ConfigError(f"{RULES}: {rule[0].strip(' ,')}: {error}") from None


def _parse_replacement(text: str, pattern: re.Pattern[str]) -> Iterator[str | int]:
    for part in REPLACEMENT.finditer(text):
        if digits := part["number"]:
            # With fewer than 12 groups, $12 is group 1 and the digit 2. A number without a group stays as it is.
            size = sum(int(digits[: index + 1]) <= pattern.groups for index in range(len(digits)))
            if not size and not pattern.groups:
                raise ValueError(f"the pattern has no group for {part[0]}")
            yield int(digits[:size]) if size else "$"
            yield digits[size:]
        elif part["name"] in pattern.groupindex:
            yield pattern.groupindex[part["name"]]
        elif part[0].startswith("$"):
            raise ValueError(f"the pattern has no group for {part[0]}")
        else:
            yield part["text"]
