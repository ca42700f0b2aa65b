"""OffsetForLeaderEpoch

API 23, versions 0-4
KIP-101, KIP-279, KIP-320 (current leader epoch, 2)
Kafka: ReplicaManager.lastOffsetForLeaderEpoch, OffsetForLeaderEpochRequest.json
"""

from kstore._native.network.connection import Request
from kstore.errors import KafkaError
from kstore.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kstore.server.access.actions import CLUSTER_ACTION, DESCRIBE_TOPIC
from kstore.server.context import Context
from kstore.server.network.inter_broker_listener import follower_or_consumer, may_be_from_broker
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = OffsetForLeaderEpochRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    is_from_broker = may_be_from_broker(context, request)
    may_see_all = context.authorizer.allows(request, CLUSTER_ACTION)
    topics = []
    for topic in asked.topics:
        partitions = []
        for part in topic.partitions:
            answer = OffsetForLeaderEpochResponse.EpochEndOffset(partition=part.partition)
            try:
                if not may_see_all:
                    context.authorizer.require(request, DESCRIBE_TOPIC, topic.topic)
                partition = context.replicas.get(topic.topic, part.partition)
                replica_id = follower_or_consumer(partition, asked.replica_id, is_from_broker=is_from_broker)
                found = partition.epoch_end_offset(
                    part.leader_epoch, current_leader_epoch=part.current_leader_epoch, replica_id=replica_id
                )
                if partition.archive is not None and replica_id < 0:
                    found = context.archives.epoch_end_offset(partition.archive, part.leader_epoch, found)
                epoch, answer.end_offset = found
                if request.api_version >= 1:
                    answer.leader_epoch = epoch
            except KafkaError as error:
                answer.error_code = error.code
            partitions.append(answer)
        topics.append(OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult(topic=topic.topic, partitions=partitions))
    return respond(request, OffsetForLeaderEpochResponse(topics=topics))
