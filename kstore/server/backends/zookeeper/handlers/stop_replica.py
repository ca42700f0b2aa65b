"""StopReplica

API 5, version 4: what a controller at inter.broker.protocol.version 3.9 sends
KIP-570 leader epochs
Kafka: KafkaApis.handleStopReplicaRequest, ReplicaManager.stopReplicas, StopReplicaRequest.json
"""

from kstore.errors import (
    NONE,
    FencedLeaderEpochError,
    KafkaStorageError,
    StaleBrokerEpochError,
    StaleControllerEpochError,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.stop_replica import StopReplicaRequest, StopReplicaResponse
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.backends.zookeeper.handlers.addressee import is_addressee, refuse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.replication.replica_directories import sync_replica_directories
from kstore.server.responses.respond import respond_later
from kstore.server.time_slices import TimeSlices

# No leader epoch, and the epoch of a topic that is being deleted (LeaderAndIsr.NoEpoch, EpochDuringDelete).
EPOCH_DURING_DELETE = -2
ANY_EPOCH = (-1, EPOCH_DURING_DELETE)


def handle(context: Context, request: Request) -> object:
    asked = StopReplicaRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if not is_addressee(context, asked.broker_epoch):
        return refuse(context, request, asked.broker_epoch, StopReplicaResponse(error_code=StaleBrokerEpochError.code))
    return respond_later(context, request, answer(context, asked))


async def answer(context: Context, asked: StopReplicaRequest) -> StopReplicaResponse:
    handler = member_of(context).controller_request_handler
    errors, deleted = [], []
    slices = TimeSlices()
    try:
        handler.check_sender(asked)
        for topic in asked.topic_states:
            for state in topic.partition_states:
                if await slices.give_way():
                    handler.check_sender(asked)  # A new controller may have spoken meanwhile (rule stale-requests).
                key = TopicPartition(topic.topic_name, state.partition_index)
                if state.delete_partition and state.leader_epoch == EPOCH_DURING_DELETE:
                    deleted.append(key)
                errors.append(
                    StopReplicaResponse.StopReplicaPartitionError(
                        topic_name=key.topic, partition_index=key.partition, error_code=stop(context, key, state)
                    )
                )
    except (StaleControllerEpochError, StaleBrokerEpochError) as error:
        return StopReplicaResponse(error_code=error.code)
    context.effects.end_turn()
    await sync_replica_directories(context, deleted)
    return StopReplicaResponse(partition_errors=errors)


def stop(context: Context, key: TopicPartition, state: StopReplicaRequest.StopReplicaPartitionState) -> int:
    """Stops one replica. Returns NONE even if this broker does not have it (rule stale-requests)."""
    replicas = context.replicas
    # An offline replica may have files that cannot be deleted, if a log directory has failed.
    logs = replicas.logs
    if key in replicas.offline and state.delete_partition and len(logs.live_dirs) < len(logs.dirs):
        return KafkaStorageError.code
    held = replicas.partitions.get(key)
    if held is not None and state.leader_epoch not in ANY_EPOCH and state.leader_epoch < held.leader_epoch:
        return FencedLeaderEpochError.code
    if state.delete_partition:
        with_topic = state.leader_epoch == EPOCH_DURING_DELETE
        context.effects.deliver(replicas.delete(key, now_ms=context.clock.now_ms(), with_topic=with_topic))
    else:
        context.effects.deliver(replicas.stop(key))
    return NONE
