"""FindCoordinator

API 10, versions 0-6 (version 0 must be in range, or librdkafka does not use LZ4)
KIP-699 many keys a request (4), KIP-932 share coordinators (6)
Kafka: KafkaApis.handleFindCoordinatorRequest, FindCoordinatorRequest.json

The coordinator of a group or transactional id leads its partition of the internal topic. The first request creates the
topic.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from itertools import batched
from typing import Any, NamedTuple

from kstore.common.steps import Steps
from kstore.errors import (
    NONE,
    CoordinatorNotAvailableError,
    InvalidRequestError,
    KafkaError,
)
from kstore.errors.kafka_words import client_message
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import CLUSTER_ACTION, DESCRIBE_GROUP, DESCRIBE_TRANSACTIONAL_ID
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.coordinators.coordinator import Coordinator
from kstore.server.responses.live_brokers import brokers, partition_state
from kstore.server.responses.respond import ResponseSteps, respond, respond_in_slices
from kstore.server.time_slices import in_slices

type AnyCoordinator = Coordinator[Any]

GROUP = 0
TRANSACTION = 1
SHARE = 2
BATCHED_FROM = 4
SHARE_FROM = 6
SHARE_KEY = r"(?sa).+:[\w-]{22}:\d+"
# So many keys are handled in one step.
KEYS_A_STEP = 256


class Node(NamedTuple):
    """The coordinator, or an error."""

    id: int = -1
    host: str = ""
    port: int = -1
    error_code: int = NONE
    error_message: str = ""


class CoordinatorRow(NamedTuple):
    key: str
    node_id: int
    host: str
    port: int
    error_code: int
    error_message: str


class Search(NamedTuple):
    """The keys of a request, their kind of coordinator, and the function that returns the errors of denied keys."""

    keys: Sequence[str]
    coordinator: AnyCoordinator
    denials: Callable[[Sequence[str]], dict[str, KafkaError]]


def handle(context: Context, request: Request) -> object:
    asked = FindCoordinatorRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    keys = asked.coordinator_keys if request.api_version >= BATCHED_FROM else [asked.key]
    if asked.key_type == GROUP:
        search = Search(keys, context.groups, partial(context.authorizer.denials, request, DESCRIBE_GROUP))
    elif asked.key_type == TRANSACTION:
        denials = partial(context.authorizer.denials, request, DESCRIBE_TRANSACTIONAL_ID)
        search = Search(keys, context.transactions, denials)
    elif asked.key_type == SHARE and request.api_version >= SHARE_FROM and Api.SHARE_FETCH in context.backend.apis:
        search = Search(keys, context.shares, partial(share_refusals, context, request))
    else:
        refusal = InvalidRequestError(f"there are no coordinators of type {asked.key_type}")
        search = Search(keys, context.groups, lambda some: dict.fromkeys(some, refusal))
    if len(keys) <= KEYS_A_STEP and search.coordinator.topic.name in context.topics.image.topics:
        return respond(request, answer(request, rows_of(context, request, search, keys)))
    return respond_in_slices(context, request, find_or_create(context, request, search))


def share_refusals(context: Context, request: Request, keys: Sequence[str]) -> dict[str, KafkaError]:
    if denial := context.authorizer.denial(request, CLUSTER_ACTION):
        return dict.fromkeys(keys, denial)
    wrong = [key for key in keys if not re.fullmatch(SHARE_KEY, key)]
    return {key: InvalidRequestError(f"{key[:100]!r} is not like group:topicId:partition") for key in wrong}


def find_or_create(context: Context, request: Request, search: Search) -> ResponseSteps:
    if search.coordinator.topic.name not in context.topics.image.topics:
        for keys in batched(search.keys, KEYS_A_STEP):
            if not search.denials(keys).keys() >= set(keys):
                return create_and_find(context, request, search)
            yield
    return (yield from find(context, request, search))


async def create_and_find(context: Context, request: Request, search: Search) -> FindCoordinatorResponse:
    failure = None
    try:
        await search.coordinator.create_topic()
    except KafkaError as error:
        failure = refused(CoordinatorNotAvailableError(f"{search.coordinator.topic.name} cannot be created: {error}"))
    return await in_slices(find(context, request, search, failure))


def find(
    context: Context, request: Request, search: Search, failure: Node | None = None
) -> Steps[FindCoordinatorResponse]:
    rows = []
    for keys in batched(search.keys, KEYS_A_STEP):
        rows += rows_of(context, request, search, keys, failure)
        yield
    return answer(request, rows)


def rows_of(
    context: Context, request: Request, search: Search, keys: Sequence[str], failure: Node | None = None
) -> list[CoordinatorRow]:
    """With a `failure`, all keys that are not denied get it."""
    denials, rows = search.denials(keys), []
    nodes: dict[int, Node] = {}
    for key in keys:
        if key in denials:
            node = refused(denials[key])
        elif (index := search.coordinator.partition_for(key)) in nodes:
            node = nodes[index]
        else:
            node = nodes[index] = failure or leader_of(context, request, search.coordinator.topic.name, index)
        rows.append(CoordinatorRow(key, *node))
    return rows


def leader_of(context: Context, request: Request, name: str, index: int) -> Node:
    topic = context.topics.image.topics.get(name)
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


def answer(request: Request, rows: Sequence[CoordinatorRow]) -> FindCoordinatorResponse:
    if request.api_version >= BATCHED_FROM:
        return FindCoordinatorResponse(coordinators=as_structs(FindCoordinatorResponse.Coordinator, rows))
    (row,) = rows
    return FindCoordinatorResponse(
        error_code=row.error_code,
        error_message=row.error_message if row.error_code else "NONE",
        node_id=row.node_id,
        host=row.host,
        port=row.port,
    )
