"""StopReplica

API 5, version 4: what a controller at inter.broker.protocol.version 3.9 sends
KIP-570 leader epochs
Kafka: KafkaApis.handleStopReplicaRequest, ReplicaManager.stopReplicas, StopReplicaRequest.json
"""

from kstore._native.network.connection import Request
from kstore.errors import (
    NONE,
    FencedLeaderEpochError,
    KafkaStorageError,
    StaleBrokerEpochError,
    StaleControllerEpochError,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.stop_replica import StopReplicaRequest, StopReplicaResponse
from kstore.server.context import Context
from kstore.server.responses.respond import respond

# No leader epoch, and the epoch of a topic that is being deleted (LeaderAndIsr.NoEpoch, EpochDuringDelete).
ANY_EPOCH = (-1, -2)


def handle(context: Context, request: Request) -> object:
    asked = StopReplicaRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.require_cluster().controller_request_handler.check_sender(asked)
    except (StaleControllerEpochError, StaleBrokerEpochError) as error:
        return respond(request, StopReplicaResponse(error_code=error.code))
    errors = [
        StopReplicaResponse.StopReplicaPartitionError(
            topic_name=topic.topic_name,
            partition_index=state.partition_index,
            error_code=stop(context, TopicPartition(topic.topic_name, state.partition_index), state),
        )
        for topic in asked.topic_states
        for state in topic.partition_states
    ]
    return respond(request, StopReplicaResponse(partition_errors=errors))


def stop(context: Context, key: TopicPartition, state: StopReplicaRequest.StopReplicaPartitionState) -> int:
    """Stops one replica. Returns NONE also if this broker does not have it (rule stale-requests)."""
    replicas = context.replicas
    # An offline replica may have files that cannot be deleted, unless only a full disk keeps it offline.
    logs = replicas.logs
    may_have_files = (key in logs.offline and key not in logs.without_space) or len(logs.live_dirs) < len(logs.dirs)
    if key in replicas.offline and state.delete_partition and may_have_files:
        return KafkaStorageError.code
    held = replicas.partitions.get(key)
    if held is not None and state.leader_epoch not in ANY_EPOCH and state.leader_epoch < held.leader_epoch:
        return FencedLeaderEpochError.code
    if state.delete_partition:
        context.deliver(replicas.delete(key, now_ms=context.clock.now_ms()))
    else:
        context.deliver(replicas.stop(key))
    return NONE
