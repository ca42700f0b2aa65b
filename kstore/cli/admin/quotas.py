"""Describes and changes client quotas (KIP-546). All functions raise CommandError."""

from collections.abc import Mapping

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import raise_if_refused
from kstore.cli.terminal.errors import CommandError
from kstore.cluster.quotas.entity import (
    DEFAULT,
    MATCH_DEFAULT,
    MATCH_NAME,
    Entity,
    Parts,
    parts_of,
)
from kstore.cluster.quotas.keys import QuotaChanges, QuotaValues
from kstore.errors import InvalidRequestError
from kstore.protocol.messages.alter_client_quotas import AlterClientQuotasRequest
from kstore.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest

VERSION = 0


def describe(client: ClusterClient, parts: Parts) -> dict[Entity, QuotaValues]:
    """The quotas of all entities that have these parts."""
    components = [
        DescribeClientQuotasRequest.ComponentData(
            entity_type=entity_type, match_type=MATCH_DEFAULT if name is DEFAULT else MATCH_NAME, match=name
        )
        for entity_type, name in parts.items()
    ]
    response = client.send(DescribeClientQuotasRequest(components=components), VERSION)
    raise_if_refused(response)
    try:
        return {
            Entity.of(parts_of(entry.entity)): {each.key: each.value for each in entry.values}
            for entry in response.entries or ()
        }
    except InvalidRequestError as error:
        raise CommandError(f"the broker has a quota of an unknown kind: {error}") from None


def alter(client: ClusterClient, changes: Mapping[Entity, QuotaChanges], *, validate_only: bool = False) -> None:
    request = AlterClientQuotasRequest(entries=[_entry(*each) for each in changes.items()], validate_only=validate_only)
    raise_if_refused(*client.send(request, VERSION).entries)


def _entry(entity: Entity, changes: QuotaChanges) -> AlterClientQuotasRequest.EntryData:
    return AlterClientQuotasRequest.EntryData(
        entity=[
            AlterClientQuotasRequest.EntityData(entity_type=entity_type, entity_name=name)
            for entity_type, name in entity.parts.items()
        ],
        ops=[
            AlterClientQuotasRequest.OpData(key=key, value=value or 0.0, remove=value is None)
            for key, value in changes.items()
        ],
    )
