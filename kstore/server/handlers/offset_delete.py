"""OffsetDelete

API 47, version 0
KIP-496: deletes offsets of a group on request, except for topics that it is subscribed to
Kafka: KafkaApis.handleOffsetDeleteRequest, GroupCoordinator.handleDeleteOffsets, OffsetDeleteRequest.json
"""

from kstore.coordinator.group.results import ErrorCodes
from kstore.errors import KafkaError
from kstore.protocol.messages.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from kstore.server.access.actions import DELETE_GROUP, READ_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.offset_commit_core import skipped_code
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond

type Partitions = list[tuple[str, int]]


def handle(context: Context, request: Request) -> object:
    asked = OffsetDeleteRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, DELETE_GROUP, asked.group_id):
        return respond(request, OffsetDeleteResponse(error_code=denial.code))
    denials = context.authorizer.denials(request, READ_TOPIC, (topic.name for topic in asked.topics))
    topics = context.topics.image.topics
    partitions = [
        (topic.name, partition.partition_index)
        for topic in asked.topics
        if topic.name in topics and topic.name not in denials
        for partition in topic.partitions
        if partition.partition_index in topics[topic.name].partitions
    ]
    pending = PendingResponse(request, lambda result: answer(result, asked, partitions, denials))
    # The coordinator is asked even without a valid partition, because the group itself may have an error.
    context.groups.decide(
        asked.group_id,
        pending,
        lambda shard, monotonic_ms: shard.delete_offsets(pending, asked.group_id, partitions, monotonic_ms),
    )
    return pending.response_or_pending()


def answer(
    result: ErrorCodes | KafkaError, asked: OffsetDeleteRequest, partitions: Partitions, denials: dict[str, KafkaError]
) -> OffsetDeleteResponse:
    if isinstance(result, KafkaError):
        return OffsetDeleteResponse(error_code=result.code)
    codes = dict(zip(partitions, result, strict=True))
    return OffsetDeleteResponse(
        topics=[
            OffsetDeleteResponse.OffsetDeleteResponseTopic(
                name=topic.name,
                partitions=[
                    OffsetDeleteResponse.OffsetDeleteResponsePartition(
                        partition_index=partition.partition_index,
                        error_code=codes.get(
                            (topic.name, partition.partition_index), skipped_code(topic.name, denials)
                        ),
                    )
                    for partition in topic.partitions
                ],
            )
            for topic in asked.topics
        ]
    )
