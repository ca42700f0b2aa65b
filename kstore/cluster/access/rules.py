"""Decides by ACLs whether a client may perform an action (AclAuthorizer.scala, StandardAuthorizerData.java).

A super user may do everything. For other clients, one ACL that denies outweighs all that allow. A resource without any
ACL is closed, unless `allow.everyone.if.no.acl.found` opens it. Decisions are cached until an ACL changes.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from kstore.cluster.access.acl import WILDCARD, Acl, Action, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.access.acl_filter import AclFilter

# Operation -> other operations whose permission includes it. A denial includes nothing.
INCLUDED_IN = {
    Operation.DESCRIBE: (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER),
    Operation.DESCRIBE_CONFIGS: (Operation.ALTER_CONFIGS,),
}

# These limit the cache to about 10 MB, because clients choose the names.
MAX_CACHED_DECISIONS = 20_000
MAX_CACHED_NAME_LENGTH = 255

# (principal, host, resource name). The name None stands for "some resource".
type Question = tuple[str, str, str | None]


class AccessRules:
    def __init__(self, *, super_users: Collection[str] = (), is_open_without_acls: bool = False) -> None:
        self._super_users = frozenset(super_users)
        self._is_open_without_acls = is_open_without_acls
        self._acls: dict[Pattern, frozenset[Acl]] = {}
        # The lengths of all prefixes that have had ACLs. Only these beginnings of a name are looked up.
        self._prefix_lengths: set[int] = set()
        self._decisions: defaultdict[Action, dict[Question, bool]] = defaultdict(dict)
        # Rises with each change, for other caches of decisions.
        self.version = 0

    def __iter__(self) -> Iterator[Acl]:
        return (acl for acls in self._acls.values() for acl in acls)

    @property
    def patterns(self) -> Collection[Pattern]:
        return self._acls.keys()

    def acls_of(self, pattern: Pattern) -> frozenset[Acl]:
        return self._acls.get(pattern, frozenset())

    def matching(self, wanted: AclFilter) -> set[Acl]:
        if wanted.name is None:
            return set(filter(wanted.matches, self))
        types = list(ResourceType) if wanted.resource_type is ResourceType.ANY else [wanted.resource_type]
        return {acl for each in types for acl in self._covering(each, wanted.name) if wanted.matches(acl)}

    def replace(self, pattern: Pattern, acls: Iterable[Acl]) -> None:
        """Sets all ACLs of a pattern."""
        new = frozenset(acls)
        if new == self._acls.get(pattern, frozenset()):
            return
        self._acls[pattern] = new
        if not self._acls[pattern]:
            del self._acls[pattern]
        elif pattern.pattern_type is PatternType.PREFIXED:
            self._prefix_lengths.add(len(pattern.name))
        self._decisions.clear()
        self.version += 1

    def is_open(self, resource_type: ResourceType, name: str) -> bool:
        return self._is_open_without_acls and not self._covering(resource_type, name)

    def allows(self, principal: str, host: str, action: Action, name: str) -> bool:
        if principal in self._super_users:
            return True
        decision = self._decisions[action].get((principal, host, name))
        if decision is None:
            decision = self._decide(principal, host, action, name)
            if len(name) <= MAX_CACHED_NAME_LENGTH:
                self._remember(action, (principal, host, name), decision)
        return decision

    def allowed(self, principal: str, host: str, action: Action, names: Iterable[str]) -> list[str]:
        """The names for which `allows` is true."""
        if principal in self._super_users:
            return list(names)
        known = self._decisions[action].get
        return [name for name in names if known((principal, host, name)) or self.allows(principal, host, action, name)]

    def allows_some(self, principal: str, host: str, action: Action) -> bool:
        """True if the action is allowed on at least one resource, which need not exist (KIP-679)."""
        key = (principal, host, None)
        if key not in self._decisions[action]:
            self._remember(action, key, principal in self._super_users or self._decide_some(principal, host, action))
        return self._decisions[action][key]

    def _remember(self, action: Action, key: Question, decision: bool) -> None:
        """Caches a decision.

        A full cache drops the action with the most decisions first, so that long listings do not slow down produce and
        fetch.
        """
        if sum(map(len, self._decisions.values())) >= MAX_CACHED_DECISIONS:
            max(self._decisions.values(), key=len).clear()
        self._decisions[action][key] = decision

    def _decide(self, principal: str, host: str, action: Action, name: str) -> bool:
        acls = self._covering(action.resource_type, name)
        if not acls:
            return self._is_open_without_acls
        own = [acl for acl in acls if acl.applies_to(principal, host)]
        denying = (action.operation, Operation.ALL)
        if any(acl.permission is Permission.DENY and acl.operation in denying for acl in own):
            return False
        allowing = (*denying, *INCLUDED_IN.get(action.operation, ()))
        return any(acl.permission is Permission.ALLOW and acl.operation in allowing for acl in own)

    def _covering(self, resource_type: ResourceType, name: str) -> list[Acl]:
        patterns = {Pattern(resource_type, name), Pattern(resource_type, WILDCARD)}
        patterns.update(Pattern(resource_type, name[:length], PatternType.PREFIXED) for length in self._prefix_lengths)
        return [acl for pattern in patterns for acl in self.acls_of(pattern)]

    def _decide_some(self, principal: str, host: str, action: Action) -> bool:
        own = [
            acl
            for acl in self
            if acl.pattern.resource_type is action.resource_type
            and acl.operation in (action.operation, Operation.ALL)
            and acl.applies_to(principal, host)
        ]
        denied = {acl.pattern for acl in own if acl.permission is Permission.DENY}
        if Pattern(action.resource_type, WILDCARD) in denied:
            return False
        denied_prefixes = tuple(pattern.name for pattern in denied if pattern.pattern_type is PatternType.PREFIXED)
        allowed = {acl.pattern for acl in own} - denied
        return self._is_open_without_acls or any(not pattern.name.startswith(denied_prefixes) for pattern in allowed)


def group_by_pattern(acls: Iterable[Acl]) -> dict[Pattern, set[Acl]]:
    groups: dict[Pattern, set[Acl]] = {}
    for acl in acls:
        groups.setdefault(acl.pattern, set()).add(acl)
    return groups
