"""Brokers and partitions in responses to clients."""

from typing import NamedTuple

from kstore._native.network.connection import Request
from kstore.cluster.access.acl import java_address
from kstore.cluster.image import PartitionImage
from kstore.errors import NONE, LeaderNotAvailableError
from kstore.model import NO_LEADER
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


def brokers(context: Context, request: Request) -> list[Broker]:
    """The cluster's brokers as clients of the request's listener reach them."""
    listener = request.connection.listener_name
    if context.cluster is not None:
        found = [(broker, broker.endpoint_of(listener)) for broker in context.topics.image.brokers.values()]
        return [Broker(each.id, there.host, there.port, each.rack) for each, there in found if there is not None]
    endpoint = context.advertised[listener]
    return [Broker(context.node_id, endpoint.host, endpoint.port, context.config.broker_rack)]


def partition_state(context: Context, topic: str, index: int, partition: PartitionImage) -> PartitionState:
    is_ours = context.cluster is None or partition.leader == context.node_id
    if is_ours and (topic, index) in context.replicas.offline:
        return PartitionState(LeaderNotAvailableError.code, NO_LEADER, [context.node_id])
    offline = list(partition.offline_replicas)
    if partition.leader == NO_LEADER:
        return PartitionState(LeaderNotAvailableError.code, NO_LEADER, offline)
    if context.cluster is not None and partition.leader not in context.topics.image.brokers:
        return PartitionState(LeaderNotAvailableError.code, NO_LEADER, offline)
    return PartitionState(NONE, partition.leader, offline)


def controller_id(context: Context) -> int:
    """The id of the controller: this broker if it is alone, else the one that the cluster has elected."""
    return context.node_id if context.cluster is None else context.topics.image.controller_id


def client_host(request: Request) -> str:
    """The client's address in Kafka's format (InetAddress.toString), as in descriptions of groups."""
    return f"/{java_address(request.connection.peer[0])}"
