"""The registries of ACLs and users, as request handlers see them: the metadata log, or ZooKeeper in a cluster.

A change is durable, and in force on this broker, when its method returns. All coroutines raise KafkaError.
"""

from collections.abc import Awaitable, Collection, Mapping
from typing import Protocol

from kstore.cluster.access.acl import Acl, Pattern
from kstore.cluster.access.rules import AccessRules
from kstore.cluster.access.users import CredentialChanges, Credentials
from kstore.errors import KafkaError
from kstore.security.scram_credential import ScramCredential

# The patterns whose ACLs could not be changed.
type Failures = Mapping[Pattern, KafkaError]


class AclRegistry(Protocol):
    rules: AccessRules

    async def refresh(self) -> None:
        """Reads the changes of other brokers into `rules`."""

    async def add(self, acls: Collection[Acl]) -> Failures: ...

    async def remove(self, acls: Collection[Acl]) -> Failures: ...


class UserRegistry(Protocol):
    def credential(self, user: str, mechanism: str) -> ScramCredential | None:
        """The stored credential of a user for a login, or None. Never waits."""

    def refresh(self) -> Awaitable[None] | None:
        """Reads the changes of other brokers. None if there is nothing to wait for."""

    def all(self) -> Mapping[str, Credentials]: ...

    async def change(self, changes: Mapping[str, CredentialChanges]) -> Mapping[str, KafkaError]:
        """Returns the errors of the users whose credentials stay as they were."""
