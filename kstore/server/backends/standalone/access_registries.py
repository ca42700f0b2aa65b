"""ACLs and users of a single broker, in its metadata log (AclControlManager.java, ScramControlManager.java)."""

import asyncio
from collections.abc import Callable, Collection, Mapping

from kstore.cluster.access.acl import Acl
from kstore.cluster.access.records import StoredUsers, acl_record, credential_records, stored_acls, stored_credentials
from kstore.cluster.access.rules import AccessRules, group_by_pattern
from kstore.cluster.access.users import CredentialChanges, Credentials
from kstore.cluster.image import ClusterImage
from kstore.errors import KafkaError
from kstore.errors.frames import drop_frames
from kstore.model import random_uuid
from kstore.protocol.messages.metadata_records import RemoveAccessControlEntryRecord
from kstore.protocol.schema import Message
from kstore.security.scram_credential import ScramCredential
from kstore.server.access.registries import Failures
from kstore.server.metadata.catalog import Catalog
from kstore.server.time_slices import TimeSlices


class MetadataAcls:
    """The ACLs in the metadata log. Each change is one batch, so it succeeds or fails as a whole."""

    def __init__(self, catalog: Catalog, rules: AccessRules) -> None:
        self.rules = rules
        self._catalog = catalog
        self._changing = asyncio.Lock()
        # ACL -> the ids of its records. There may be several, because Kafka writes an ACL twice if a request has it
        # twice.
        self._record_ids: dict[Acl, list[bytes]] = {}
        for record_id, acl in stored_acls(catalog.image):
            self._record_ids.setdefault(acl, []).append(record_id)
        for pattern, acls in group_by_pattern(self._record_ids).items():
            rules.replace(pattern, acls)

    async def refresh(self) -> None:
        """Does nothing, because no other broker can make changes."""

    async def add(self, acls: Collection[Acl]) -> Failures:
        async with self._changing:
            new = {acl: random_uuid() for acl in acls if acl not in self._record_ids}
            records = await TimeSlices().map(lambda acl: acl_record(new[acl], acl), new)
            await self._catalog.change(lambda _: records)
            self._record_ids |= {acl: [record_id] for acl, record_id in new.items()}
            for pattern, added in group_by_pattern(new).items():
                self.rules.replace(pattern, self.rules.acls_of(pattern) | added)
        return {}

    async def remove(self, acls: Collection[Acl]) -> Failures:
        async with self._changing:
            stored = self._record_ids.keys() & acls
            records = [RemoveAccessControlEntryRecord(id=each) for acl in stored for each in self._record_ids[acl]]
            await self._catalog.change(lambda _: records)
            for acl in stored:
                del self._record_ids[acl]
            for pattern, removed in group_by_pattern(stored).items():
                self.rules.replace(pattern, self.rules.acls_of(pattern) - removed)
        return {}


class MetadataUsers:
    def __init__(self, catalog: Catalog, on_changed: Callable[[], None]) -> None:
        self._catalog = catalog
        self._on_changed = on_changed
        self._users = StoredUsers()

    def credential(self, user: str, mechanism: str) -> ScramCredential | None:
        return stored_credentials(self._catalog.image, user).get(mechanism)

    def refresh(self) -> None:
        """Does nothing, because no other broker can make changes."""

    def all(self) -> Mapping[str, Credentials]:
        return self._users.of(self._catalog.image)

    async def change(self, changes: Mapping[str, CredentialChanges]) -> Mapping[str, KafkaError]:
        """All users share one batch, and so one flush."""
        errors: dict[str, KafkaError] = {}

        def decide(image: ClusterImage) -> list[Message]:
            records = []
            for user, own in changes.items():
                try:
                    records += credential_records(image, user, own)
                except KafkaError as error:
                    errors[user] = drop_frames(error)
            return records

        await self._catalog.change(decide)
        self._on_changed()
        return errors
