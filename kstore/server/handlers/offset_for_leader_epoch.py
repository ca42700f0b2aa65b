"""OffsetForLeaderEpoch

API 23, versions 0-4
KIP-101, KIP-279, KIP-320 (current leader epoch, 2)
Kafka: ReplicaManager.lastOffsetForLeaderEpoch, OffsetForLeaderEpochRequest.json
"""

from kstore.errors import KafkaError
from kstore.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kstore.server.access.actions import CLUSTER_ACTION, DESCRIBE_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.network.inter_broker_listener import follower_or_consumer, may_be_from_broker
from kstore.server.responses.respond import respond

EpochEndOffset = OffsetForLeaderEpochResponse.EpochEndOffset

LEADER_EPOCH_FROM = 1


def handle(context: Context, request: Request) -> object:
    asked = OffsetForLeaderEpochRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    may_see_all = context.authorizer.allows(request, CLUSTER_ACTION)
    topics = []
    for topic in asked.topics:
        if not may_see_all and (denial := context.authorizer.denial(request, DESCRIBE_TOPIC, topic.topic)):
            ends = [EpochEndOffset(partition=part.partition, error_code=denial.code) for part in topic.partitions]
        else:
            ends = find_ends(context, request, topic, asked.replica_id)
        topics.append(OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult(topic=topic.topic, partitions=ends))
    return respond(request, OffsetForLeaderEpochResponse(topics=topics))


def find_ends(
    context: Context, request: Request, topic: OffsetForLeaderEpochRequest.OffsetForLeaderTopic, sender_id: int
) -> list[EpochEndOffset]:
    is_from_broker = sender_id >= 0 and may_be_from_broker(context, request)
    here, has_epochs = context.replicas.topics.get(topic.topic, {}), request.api_version >= LEADER_EPOCH_FROM
    ends = []
    for part in topic.partitions:
        end = EpochEndOffset()
        end.partition = index = part.partition
        try:
            partition = here.get(index) or context.replicas.get(topic.topic, index)
            replica_id = follower_or_consumer(partition, sender_id, is_from_broker=is_from_broker)
            found = partition.epoch_end_offset(part.leader_epoch, part.current_leader_epoch, replica_id)
            if partition.archive is not None and replica_id < 0:
                found = context.archives.epoch_end_offset(partition.archive, part.leader_epoch, found)
            end.end_offset = found.end_offset
            if has_epochs:
                end.leader_epoch = found.epoch
        except KafkaError as error:
            end.error_code = error.code
        ends.append(end)
    return ends
