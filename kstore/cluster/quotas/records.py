"""Quotas in the metadata log of a single broker: one ClientQuotaRecord for each entity and key."""

from contextlib import suppress

from kstore.cluster.image import ClusterImage
from kstore.cluster.quotas.entity import Entity, parts_of
from kstore.cluster.quotas.keys import QuotaChanges, QuotaValues
from kstore.cluster.records import kept_records
from kstore.errors import InvalidRequestError
from kstore.protocol.messages.metadata_records import ClientQuotaRecord


def stored_quotas(image: ClusterImage) -> dict[Entity, dict[str, float]]:
    quotas: dict[Entity, dict[str, float]] = {}
    for record in kept_records(image, "quota", ClientQuotaRecord):
        with suppress(InvalidRequestError):  # an entity of a later Kafka, whose record stays in the image
            quotas.setdefault(Entity.of(parts_of(record.entity)), {})[record.key] = record.value
    return quotas


def quota_records(entity: Entity, stored: QuotaValues, changes: QuotaChanges) -> list[ClientQuotaRecord]:
    """The records of the changes that differ from the stored values."""
    parts = [ClientQuotaRecord.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.parts.items()]
    return [
        ClientQuotaRecord(entity=parts, key=key, value=value or 0.0, remove=value is None)
        for key, value in changes.items()
        if value != stored.get(key)
    ]
