"""Brokers and partitions in responses to clients."""

from typing import Any, NamedTuple

from kstore.cluster.access.acl import java_address
from kstore.cluster.image import PartitionImage
from kstore.errors import NONE, LeaderNotAvailableError
from kstore.model import NO_LEADER
from kstore.server.connections.connection import Request
from kstore.server.context import Context


class Broker(NamedTuple):
    id: int
    host: str
    port: int
    rack: str | None


class PartitionState(NamedTuple):
    """A partition as Metadata describes it."""

    error_code: int
    leader: int
    offline_replicas: list[int]


def brokers(context: Context, request: Request, *, fenced: bool = False) -> list[Broker]:
    """The live brokers, or the fenced ones, as clients of the request's listener reach them."""
    listener = request.connection.listener_name
    wanted = context.backend.fenced_brokers if fenced else context.backend.live_brokers.values()
    found = [(broker, broker.endpoint_of(listener)) for broker in wanted]
    return [Broker(each.id, there.host, there.port, each.rack) for each, there in found if there is not None]


def partition_state(context: Context, topic: str, index: int, partition: PartitionImage) -> PartitionState:
    backend = context.backend
    if (topic, index) in context.replicas.offline and (
        partition.leader == context.node_id or not backend.has_other_brokers
    ):
        return PartitionState(LeaderNotAvailableError.code, NO_LEADER, [context.node_id])
    leader = backend.leader_of(partition)
    error_code = LeaderNotAvailableError.code if leader == NO_LEADER else NONE
    return PartitionState(error_code, leader, backend.offline_replicas(partition))


def kept_descriptions(context: Context, request: Request) -> dict[str, Any]:
    """The descriptions of topics for this API and version. They are valid in this turn."""
    form, topics = (request.api_key, request.api_version), context.topics
    return topics.descriptions.current(form, topics.image.topics, context.backend.liveness, context.replicas.offline)


def client_host(request: Request) -> str:
    """The client's address in Kafka's format (InetAddress.toString), as in descriptions of groups."""
    return f"/{java_address(request.connection.peer[0])}"
