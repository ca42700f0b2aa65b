"""Which requests come from other brokers: those with ClusterAction, or without an authorizer those on their listener.

Requests between brokers are refused for all other clients. ListOffsets and OffsetForLeaderEpoch may name a replica
too. It only counts if it is a follower, otherwise the request is treated as a consumer's.
"""

from kstore.errors import ClusterAuthorizationError
from kstore.protocol.api_keys import api_name
from kstore.replica.partition import CONSUMER, Partition
from kstore.server.access.actions import CLUSTER_ACTION
from kstore.server.config.control_plane import is_listener_for_brokers
from kstore.server.connections.connection import Request
from kstore.server.context import Context


def may_be_from_broker(context: Context, request: Request) -> bool:
    """True if the sender may act as a broker. Always False without a cluster."""
    if not context.backend.has_other_brokers:
        return False
    if context.authorizer.is_enabled:
        return context.authorizer.allows(request, CLUSTER_ACTION)
    return is_listener_for_brokers(context.config, request.connection.listener_name)


def require_broker(context: Context, request: Request) -> None:
    """Raises ClusterAuthorizationError unless the sender may act as a broker."""
    context.authorizer.require(request, CLUSTER_ACTION)
    if not may_be_from_broker(context, request):
        listener, wanted = request.connection.listener_name, context.config.inter_broker_listener
        raise ClusterAuthorizationError(f"{api_name(request.api_key)} arrived on {listener}, not on {wanted}")


def follower_or_consumer(partition: Partition, replica_id: int, *, is_from_broker: bool) -> int:
    """The replica id to use for a request that names `replica_id`."""
    if replica_id < 0:
        return replica_id
    is_follower = is_from_broker and partition.leader is not None and replica_id in partition.leader.followers
    return replica_id if is_follower else CONSUMER
