"""ACLs and users of a cluster, in ZooKeeper. Each broker has a copy in memory for its decisions and logins."""

import operator
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import batched

from kstore.clock import Clock
from kstore.cluster.access.acl import Acl, Pattern, Permission
from kstore.cluster.access.rules import AccessRules, group_by_pattern
from kstore.cluster.access.users import CredentialChanges, Credentials
from kstore.cluster.zk import znodes
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.registries import acl_znodes, user_znodes
from kstore.cluster.zk.session import ZkSession
from kstore.errors import CorruptMetadataError, KafkaError, RequestTimedOutError
from kstore.errors.frames import drop_frames
from kstore.security.scram_credential import ScramCredential
from kstore.server.access.registries import Failures
from kstore.server.backends.zookeeper.registries.change_listener import StartTask
from kstore.server.backends.zookeeper.registries.znode_mirror import ZnodeMirror

# A refresh has a time limit, so it must not have to read all changes of a large request.
PATTERNS_PER_REFRESH = 1000


# The stored ACLs of a pattern and those of a request -> the ACLs to store.
type Combine = Callable[[frozenset[Acl], set[Acl]], frozenset[Acl]]


class ZooKeeperAcls(ZnodeMirror[Pattern, frozenset[Acl]]):
    def __init__(self, session: ZkSession, rules: AccessRules, clock: Clock, start_task: StartTask) -> None:
        super().__init__(session, acl_znodes.CHANGES.values(), clock, start_task)
        self.rules = rules
        self._znodes = acl_znodes.AclZnodes(session)

    async def start(self) -> None:
        """Creates the parent znodes and reads all ACLs. Raises SessionLostError, CorruptMetadataError."""
        await self._znodes.prepare()
        await self.update()

    async def add(self, acls: Collection[Acl]) -> Failures:
        return await self._change_in_order(acls, operator.or_, first=Permission.DENY)

    async def remove(self, acls: Collection[Acl]) -> Failures:
        return await self._change_in_order(acls, operator.sub, first=Permission.ALLOW)

    async def _change_in_order(self, acls: Collection[Acl], combine: Combine, *, first: Permission) -> Failures:
        """Takes rights away before it gives any, so that a time-out in between leaves no right without its denial."""
        restricting = await self._change([acl for acl in acls if acl.permission is first], combine)
        granting = await self._change([acl for acl in acls if acl.permission is not first], combine)
        return {**restricting, **granting}

    async def _change(self, acls: Collection[Acl], combine: Combine) -> Failures:
        failures = {}
        changed = group_by_pattern(acls)

        async def change(pattern: Pattern) -> None:
            try:
                await self._change_pattern(pattern, changed[pattern], combine)
            except RequestTimedOutError:
                raise  # give up, because each further pattern would wait as long
            except KafkaError as error:
                failures[pattern] = drop_frames(error)

        # Many patterns change at once, because each broker lists all notifications whenever there are new ones.
        for patterns in batched(changed, PATTERNS_PER_REFRESH):
            await pipelined(change, patterns)
            await self.refresh()
        return failures

    async def _change_pattern(self, pattern: Pattern, acls: set[Acl], combine: Combine) -> None:
        async with zookeeper_call():
            await self._znodes.update(pattern, lambda stored: combine(stored, acls))

    async def _all_keys(self) -> Iterable[Pattern]:
        return [*await self._znodes.patterns(), *self.rules.patterns]

    def _changed_key(self, path: str, data: bytes) -> Pattern:
        return acl_znodes.parse_change(path, data)

    async def _read(self, key: Pattern) -> frozenset[Acl]:
        return await self._znodes.read(key)

    def _apply(self, key: Pattern, value: frozenset[Acl]) -> None:
        self.rules.replace(key, value)


class ZooKeeperUsers(ZnodeMirror[str, Credentials]):
    def __init__(self, session: ZkSession, clock: Clock, start_task: StartTask, on_deleted: Callable[[], None]) -> None:
        super().__init__(session, [znodes.CONFIG_CHANGES], clock, start_task)
        self._on_deleted = on_deleted
        self._znodes = user_znodes.UserZnodes(session)
        self._users: dict[str, Credentials] = {}

    def credential(self, user: str, mechanism: str) -> ScramCredential | None:
        return self._users.get(user, {}).get(mechanism)

    def all(self) -> Mapping[str, Credentials]:
        return self._users

    async def change(self, changes: Mapping[str, CredentialChanges]) -> Mapping[str, KafkaError]:
        errors: dict[str, KafkaError] = {}
        users = iter(changes)
        for user in users:
            try:
                async with zookeeper_call():
                    await self._znodes.change(user, changes[user])
                await self.refresh()
            except KafkaError as error:
                errors[user] = drop_frames(error)
                if isinstance(error, RequestTimedOutError):
                    errors |= dict.fromkeys(users, error)  # Each of the other users would wait as long.
        return errors

    async def _all_keys(self) -> Iterable[str]:
        return [*await self._znodes.names(), *self._users]

    def _changed_key(self, path: str, data: bytes) -> str | None:
        return user_znodes.parse_change(path, data)

    async def _read(self, key: str) -> Credentials:
        try:
            return await self._znodes.read(key)
        except CorruptMetadataError as error:
            self._log_damage(error, "this user cannot log in")
            return {}

    def _apply(self, key: str, value: Credentials) -> None:
        before = self._users.pop(key, {})
        if value:
            self._users[key] = value
        if before.keys() - value.keys():
            self._on_deleted()
