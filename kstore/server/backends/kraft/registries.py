"""ACLs, users and quotas from the metadata log of the controllers. Requests that change them are forwarded."""

from collections.abc import Callable, Collection, Mapping

from kstore.cluster.access.acl import Acl, Pattern
from kstore.cluster.access.records import StoredUsers, stored_acls, stored_credentials
from kstore.cluster.access.rules import AccessRules, group_by_pattern
from kstore.cluster.access.users import CredentialChanges, Credentials
from kstore.cluster.image import ClusterImage
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import QuotaChanges
from kstore.cluster.quotas.records import stored_quotas
from kstore.errors import KafkaError, NotControllerError
from kstore.security.scram_credential import ScramCredential
from kstore.server.access.registries import Failures
from kstore.server.quotas.client_quotas import ClientQuotas

ONLY_CONTROLLERS = "only the KRaft controllers change the metadata"


class FollowedAcls:
    def __init__(self, rules: AccessRules) -> None:
        self.rules = rules
        self._acls: dict[bytes, Acl] = {}  # by the id of the record, whose content never changes

    def update(self, image: ClusterImage) -> None:
        """Decodes only the new records, because there may be many."""
        records = {entity: values for entity, values in image.kept.items() if entity[0] == "acl"}
        new = {entity: values for entity, values in records.items() if entity[1] not in self._acls}
        added = dict(stored_acls(ClusterImage(kept=new)))
        removed = [self._acls.pop(each) for each in list(self._acls) if ("acl", each) not in records]
        self._acls |= added
        patterns: set[Pattern] = {acl.pattern for acl in (*added.values(), *removed)}
        by_pattern = group_by_pattern(acl for acl in self._acls.values() if acl.pattern in patterns)
        for pattern in patterns:
            self.rules.replace(pattern, by_pattern.get(pattern, ()))

    async def refresh(self) -> None:
        """Does nothing, because the metadata log brings every change."""

    async def add(self, acls: Collection[Acl]) -> Failures:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def remove(self, acls: Collection[Acl]) -> Failures:
        raise NotControllerError(ONLY_CONTROLLERS)


class FollowedUsers:
    def __init__(self, image: Callable[[], ClusterImage]) -> None:
        self._image = image
        self._users = StoredUsers()

    def credential(self, user: str, mechanism: str) -> ScramCredential | None:
        return stored_credentials(self._image(), user).get(mechanism)

    def refresh(self) -> None:
        """Does nothing, because the metadata log brings every change."""

    def all(self) -> Mapping[str, Credentials]:
        return self._users.of(self._image())

    async def change(self, changes: Mapping[str, CredentialChanges]) -> Mapping[str, KafkaError]:
        raise NotControllerError(ONLY_CONTROLLERS)


class FollowedQuotas:
    def __init__(self, quotas: ClientQuotas) -> None:
        self._quotas = quotas

    def update(self, image: ClusterImage) -> None:
        stored = stored_quotas(image)
        for entity in stored.keys() | self._quotas.values.keys():
            if stored.get(entity) != self._quotas.values.get(entity):
                self._quotas.replace(entity, stored.get(entity, {}))

    def check(self, entity: Entity) -> None:
        """Does nothing, because the controller checks."""

    def refresh(self) -> None:
        """Does nothing, because the metadata log brings every change."""

    async def change(self, changes: Mapping[Entity, QuotaChanges]) -> Mapping[Entity, KafkaError]:
        raise NotControllerError(ONLY_CONTROLLERS)
