"""The registry of quotas, as request handlers see it: the metadata log, or ZooKeeper in a cluster."""

from collections.abc import Awaitable, Mapping
from typing import Protocol

from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import QuotaChanges
from kstore.errors import KafkaError


class QuotaRegistry(Protocol):
    """All methods raise KafkaError."""

    def check(self, entity: Entity) -> None:
        """Refuses an entity that this registry cannot have."""

    def refresh(self) -> Awaitable[None] | None:
        """Puts the changes of other brokers in force. None if there is nothing to wait for."""

    async def change(self, changes: Mapping[Entity, QuotaChanges]) -> Mapping[Entity, KafkaError]:
        """Returns the entities that have failed. The other changes are durable, and in force on this broker."""
