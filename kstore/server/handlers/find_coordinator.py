"""FindCoordinator

API 10, versions 0-6 (version 0 must be in range, or librdkafka does not use LZ4)
KIP-699 many keys a request (4), KIP-932 share coordinators (6)
Kafka: KafkaApis.handleFindCoordinatorRequest, FindCoordinatorRequest.json

The coordinator of a group or transactional id leads its partition of the internal topic. The first request creates the
topic.
"""

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from kstore._native.network.connection import Request
from kstore.errors import (
    NONE,
    CoordinatorNotAvailableError,
    InvalidRequestError,
    KafkaError,
)
from kstore.errors.kafka_words import client_message
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kstore.server.access.actions import CLUSTER_ACTION, DESCRIBE_GROUP, DESCRIBE_TRANSACTIONAL_ID
from kstore.server.context import Context
from kstore.server.coordinators.coordinator import Coordinator
from kstore.server.responses.live_brokers import brokers, partition_state
from kstore.server.responses.respond import respond, respond_later

AnyCoordinator = Coordinator[Any]

GROUP = 0
TRANSACTION = 1
SHARE = 2
BATCHED_FROM = 4
SHARE_FROM = 6
SHARE_KEY = r"(?sa).+:[\w-]{22}:\d+"


class Node(NamedTuple):
    """The coordinator, or an error. In versions for one key, the error message of a success is NONE."""

    id: int = -1
    host: str = ""
    port: int = -1
    error_code: int = NONE
    error_message: str = "NONE"


def handle(context: Context, request: Request) -> object:
    asked = FindCoordinatorRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    keys = asked.coordinator_keys if request.api_version >= BATCHED_FROM else [asked.key]
    coordinator: AnyCoordinator
    if asked.key_type == GROUP:
        coordinator, denials = context.groups, context.authorizer.denials(request, DESCRIBE_GROUP, keys)
    elif asked.key_type == TRANSACTION:
        coordinator = context.transactions
        denials = context.authorizer.denials(request, DESCRIBE_TRANSACTIONAL_ID, keys)
    elif asked.key_type == SHARE and request.api_version >= SHARE_FROM and Api.SHARE_FETCH in context.backend.apis:
        coordinator, denials = context.shares, share_refusals(context, request, keys)
    else:
        refusal = InvalidRequestError(f"there are no coordinators of type {asked.key_type}")
        return respond(request, answer(request, keys, [refused(refusal)] * len(keys)))
    if coordinator.topic.name not in context.topics.image.topics and any(key not in denials for key in keys):
        return respond_later(context, request, create_and_find(context, request, coordinator, keys, denials))
    return respond(request, find(context, request, coordinator, keys, denials))


def share_refusals(context: Context, request: Request, keys: Sequence[str]) -> dict[str, KafkaError]:
    if denial := context.authorizer.denial(request, CLUSTER_ACTION):
        return dict.fromkeys(keys, denial)
    wrong = [key for key in keys if not re.fullmatch(SHARE_KEY, key)]
    return {key: InvalidRequestError(f"{key[:100]!r} is not like group:topicId:partition") for key in wrong}


async def create_and_find(
    context: Context, request: Request, coordinator: AnyCoordinator, keys: Sequence[str], denials: dict[str, KafkaError]
) -> FindCoordinatorResponse:
    try:
        await coordinator.create_topic()
    except KafkaError as error:
        reason = CoordinatorNotAvailableError(f"{coordinator.topic.name} cannot be created: {error}")
        return answer(request, keys, [refused(denials.get(key, reason)) for key in keys])
    return find(context, request, coordinator, keys, denials)


def find(
    context: Context, request: Request, coordinator: AnyCoordinator, keys: Sequence[str], denials: dict[str, KafkaError]
) -> FindCoordinatorResponse:
    nodes = [
        refused(denials[key]) if key in denials else coordinator_of(context, request, coordinator, key) for key in keys
    ]
    return answer(request, keys, nodes)


def coordinator_of(context: Context, request: Request, coordinator: AnyCoordinator, key: str) -> Node:
    name = coordinator.topic.name
    topic = context.topics.image.topics.get(name)
    index = coordinator.partition_for(key)
    if topic is not None:
        state = partition_state(context, name, index, topic.partitions[index])
        node = node_of(context, request, state.leader)
        if node is not None:
            return node
    return refused(CoordinatorNotAvailableError(f"{name}-{index} has no leader"))


def node_of(context: Context, request: Request, broker_id: int) -> Node | None:
    """The broker as clients of the request's listener reach it."""
    for broker in brokers(context, request):
        if broker.id == broker_id:
            return Node(broker.id, broker.host, broker.port)
    return None


def refused(error: KafkaError) -> Node:
    return Node(error_code=error.code, error_message=client_message(error))


def answer(request: Request, keys: Sequence[str], nodes: Sequence[Node]) -> FindCoordinatorResponse:
    if request.api_version < BATCHED_FROM:
        (node,) = nodes
        return FindCoordinatorResponse(
            error_code=node.error_code,
            error_message=node.error_message,
            node_id=node.id,
            host=node.host,
            port=node.port,
        )
    return FindCoordinatorResponse(
        coordinators=[
            FindCoordinatorResponse.Coordinator(
                key=key,
                node_id=node.id,
                host=node.host,
                port=node.port,
                error_code=node.error_code,
                error_message=node.error_message if node.error_code else "",
            )
            for key, node in zip(keys, nodes, strict=True)
        ]
    )
