"""AlterClientQuotas

API 49, versions 0-1
KIP-546
Kafka: ClientQuotaControlManager.alterClientQuotas, AlterClientQuotasRequest.json

The changes of one entity succeed or fail together. A cluster checks them as Kafka does without ZooKeeper, which is
stricter. Unlike in Kafka, an entity that is twice in a request is not changed, and a value must be finite.
"""

import ipaddress

from kstore.cluster.quotas.entity import Entity, parts_of
from kstore.cluster.quotas.keys import QuotaChanges, check_value, keys_of
from kstore.errors import InvalidRequestError, KafkaError
from kstore.errors.frames import drop_frames
from kstore.protocol.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from kstore.server.access.actions import ALTER_CLUSTER_CONFIGS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later

Entry = AlterClientQuotasRequest.EntryData


def handle(context: Context, request: Request) -> object:
    asked = AlterClientQuotasRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, ALTER_CLUSTER_CONFIGS):
        return respond(request, AlterClientQuotasResponse(entries=[result(each, denial) for each in asked.entries]))
    return respond_later(context, request, alter(context, asked))


async def alter(context: Context, asked: AlterClientQuotasRequest) -> AlterClientQuotasResponse:
    results = []
    accepted: dict[Entity, Entry] = {}
    changes: dict[Entity, QuotaChanges] = {}
    for entry, *repeated in group_by_entity(asked.entries):
        try:
            if repeated:
                raise InvalidRequestError(f"the entity appears {1 + len(repeated)} times in the request")
            entity = await checked_entity(context, entry)
            changes[entity] = changes_of(entity, entry.ops)
            accepted[entity] = entry
        except KafkaError as error:
            results.append(result(entry, error))
    try:
        failures = {} if asked.validate_only else await context.quota_registry.change(changes)
    except KafkaError as error:
        failures = dict.fromkeys(changes, drop_frames(error))
    results += [result(entry, failures.get(entity)) for entity, entry in accepted.items()]
    return AlterClientQuotasResponse(entries=results)


def group_by_entity(entries: list[Entry]) -> list[list[Entry]]:
    groups: dict[object, list[Entry]] = {}
    for entry in entries:
        groups.setdefault(frozenset(parts_of(entry.entity).items()), []).append(entry)
    return list(groups.values())


async def checked_entity(context: Context, entry: Entry) -> Entity:
    """Raises InvalidRequestError."""
    entity = Entity.of(parts_of(entry.entity))
    context.quota_registry.check(entity)
    # Kafka looks up each stored host, and fails on one that it does not find. A removal is always allowed.
    if entity.ip and not all(op.remove for op in entry.ops) and not await is_known_host(context, entity.ip):
        raise InvalidRequestError(f"{entity.ip!r:.100} is neither an IP address nor a known host")
    return entity


async def is_known_host(context: Context, host: str) -> bool:
    try:
        if ":" in host:
            ipaddress.IPv6Address(host)
        elif "\0" in host:
            return False
        else:
            await context.loop.getaddrinfo(host, None)
    except OSError, ValueError:
        return False
    return True


def changes_of(entity: Entity, ops: list[AlterClientQuotasRequest.OpData]) -> QuotaChanges:
    """Raises InvalidRequestError."""
    changes: dict[str, float | None] = {}
    for op in ops:
        if op.key in changes:
            raise InvalidRequestError(f"the request changes {op.key!r:.100} of this entity twice")
        if not op.remove:
            check_value(entity, op.key, op.value)
        changes[op.key] = None if op.remove else op.value
    # The removal of another key is no error. It must not reach the registry, because a user's znode has its passwords.
    return {key: value for key, value in changes.items() if key in keys_of(entity)}


def result(entry: Entry, error: KafkaError | None) -> AlterClientQuotasResponse.EntryData:
    return AlterClientQuotasResponse.EntryData(
        error_code=0 if error is None else error.code,
        error_message=None if error is None else str(error),
        entity=[
            AlterClientQuotasResponse.EntityData(entity_type=entity_type, entity_name=name)
            for entity_type, name in parts_of(entry.entity).items()
        ],
    )
