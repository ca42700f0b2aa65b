"""The quotas of a single broker, in its metadata log (ClientQuotaControlManager.java)."""

import asyncio
from collections.abc import Mapping

from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import QuotaChanges, with_changes
from kstore.cluster.quotas.records import quota_records, stored_quotas
from kstore.cluster.topic_changes import check_size
from kstore.errors import KafkaError
from kstore.server.metadata.catalog import Catalog
from kstore.server.quotas.client_quotas import ClientQuotas


class MetadataQuotas:
    """Each change is one batch, so it succeeds or fails as a whole."""

    def __init__(self, catalog: Catalog, quotas: ClientQuotas) -> None:
        self._catalog = catalog
        self._quotas = quotas
        self._changing = asyncio.Lock()
        for entity, values in stored_quotas(catalog.image).items():
            quotas.replace(entity, values)

    def check(self, entity: Entity) -> None:
        """Does nothing, because a record can have every entity."""

    def refresh(self) -> None:
        """Does nothing, because no other broker can make changes."""

    async def change(self, changes: Mapping[Entity, QuotaChanges]) -> Mapping[Entity, KafkaError]:
        async with self._changing:
            stored = {entity: self._quotas.values.get(entity, {}) for entity in changes}
            records = [each for entity in changes for each in quota_records(entity, stored[entity], changes[entity])]
            check_size(len(records))
            await self._catalog.change(lambda _: records)
            for entity in changes:
                self._quotas.replace(entity, with_changes(stored[entity], changes[entity]))
        return {}
