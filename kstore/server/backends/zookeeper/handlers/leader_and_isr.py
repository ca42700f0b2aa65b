"""LeaderAndIsr

API 4, version 7: what a controller at inter.broker.protocol.version 3.9 sends
KIP-380 broker epochs, KIP-516 topic ids
Kafka: KafkaApis.handleLeaderAndIsrRequest, ReplicaManager.becomeLeaderOrFollower, LeaderAndIsrRequest.json
"""

from kstore.errors import KafkaError, StaleBrokerEpochError, StaleControllerEpochError, UnknownTopicOrPartitionError
from kstore.model import TopicPartition
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest, LeaderAndIsrResponse
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.backends.zookeeper.handlers.addressee import is_addressee, refuse
from kstore.server.backends.zookeeper.leftover_logs import make_way
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.replication.replica_directories import sync_replica_directories
from kstore.server.responses.respond import respond_later
from kstore.server.time_slices import TimeSlices


def handle(context: Context, request: Request) -> object:
    asked = LeaderAndIsrRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if not is_addressee(context, asked.broker_epoch):
        return refuse(context, request, asked.broker_epoch, LeaderAndIsrResponse(error_code=StaleBrokerEpochError.code))
    return respond_later(context, request, answer(context, asked))


async def answer(context: Context, asked: LeaderAndIsrRequest) -> LeaderAndIsrResponse:
    handler = member_of(context).controller_request_handler
    await make_way(context, member_of(context), asked)
    new_topics = [
        topic.topic_name
        for topic in asked.topic_states
        if handler.has_unknown_partition(topic.topic_name, [state.partition_index for state in topic.partition_states])
    ]
    # Only new topics need their configuration first. This wait cannot reorder requests, because the controller sends
    # the next one after this response.
    if new_topics:
        await member_of(context).config_listener.read_topics(new_topics)
    states = [(topic, state) for topic in asked.topic_states for state in topic.partition_states]
    keys = (TopicPartition(topic.topic_name, state.partition_index) for topic, state in states)
    removals = context.replicas.logs.begin_checkpoint_removal(keys)
    await context.disk_threads.run_in_order(removals, context.clock)
    # Leaders come first, because a follower that fetches from a leader that is not ready waits for its backoff.
    states.sort(key=lambda each: each[1].leader != context.node_id)
    error_codes: dict[int, int] = {}
    slices = TimeSlices()
    try:
        handler.check_sender(asked)
        for topic, state in states:
            if await slices.give_way():
                handler.check_sender(asked)  # A new controller may have spoken meanwhile (rule stale-requests).
            error_codes[id(state)] = apply(context, topic, state)
    except (StaleControllerEpochError, StaleBrokerEpochError) as error:
        return LeaderAndIsrResponse(error_code=error.code)
    topics = []
    for topic in asked.topic_states:
        errors = [
            LeaderAndIsrResponse.LeaderAndIsrPartitionError(
                partition_index=state.partition_index, error_code=error_codes[id(state)]
            )
            for state in topic.partition_states
        ]
        topics.append(LeaderAndIsrResponse.LeaderAndIsrTopicError(topic_id=topic.topic_id, partition_errors=errors))
    handler.confirm_registration(asked)
    context.effects.end_turn()
    await sync_replica_directories(context)
    return LeaderAndIsrResponse(topics=topics)


def apply(
    context: Context,
    topic: LeaderAndIsrRequest.LeaderAndIsrTopicState,
    state: LeaderAndIsrRequest.LeaderAndIsrPartitionState,
) -> int:
    if context.node_id not in state.replicas:
        return UnknownTopicOrPartitionError.code
    key = TopicPartition(topic.topic_name, state.partition_index)
    cluster = member_of(context)
    try:
        error_code = cluster.controller_request_handler.apply_leader_and_isr(key, topic.topic_id, state)
    except KafkaError as error:
        return error.code
    return cluster.full_disk_handover.error_for(key, state, error_code)
