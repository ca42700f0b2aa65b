"""AlterPartitionReassignments

API 45, versions 0-1
KIP-455, KIP-860 same replication factor (1); Kafka's tool asks a single broker before it moves a replica to another
log directory (KIP-113)
Kafka: KafkaController.processApiPartitionReassignment, AlterPartitionReassignmentsRequest.json
"""

from collections.abc import Mapping

from kstore.errors import NONE, KafkaError, UnknownTopicOrPartitionError
from kstore.errors.kafka_words import client_message, worded
from kstore.model import TopicPartition
from kstore.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later


def handle(context: Context, request: Request) -> object:
    asked = AlterPartitionReassignmentsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    if denial := context.authorizer.denial(request, ALTER_CLUSTER):
        return respond(request, denied(asked, denial))
    return respond_later(context, request, alter(context, asked))


async def alter(context: Context, asked: AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsResponse:
    targets = {
        TopicPartition(topic.name, each.partition_index): None if each.replicas is None else tuple(each.replicas)
        for topic in asked.topics
        for each in topic.partitions
    }
    try:
        results = await context.backend.reassign(targets, keeps_counts=not asked.allow_replication_factor_change)
    except KafkaError as error:
        return AlterPartitionReassignmentsResponse(error_code=error.code, error_message=client_message(error))
    for (topic, index), refusal in results.items():
        if isinstance(refusal, UnknownTopicOrPartitionError):
            missing = f"partition {topic}:{index}" if topic in context.topics.image.topics else f"a topic named {topic}"
            worded(refusal, f"Unable to find {missing}.")
    return AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=asked.allow_replication_factor_change,
        error_message=None,
        responses=topic_responses(results),
    )


def denied(asked: AlterPartitionReassignmentsRequest, denial: KafkaError) -> AlterPartitionReassignmentsResponse:
    results = {
        TopicPartition(topic.name, each.partition_index): denial for topic in asked.topics for each in topic.partitions
    }
    return AlterPartitionReassignmentsResponse(
        error_code=denial.code, error_message=client_message(denial), responses=topic_responses(results)
    )


def topic_responses(
    results: Mapping[TopicPartition, KafkaError | None],
) -> list[AlterPartitionReassignmentsResponse.ReassignableTopicResponse]:
    by_topic: dict[str, list[AlterPartitionReassignmentsResponse.ReassignablePartitionResponse]] = {}
    for key, refusal in results.items():
        by_topic.setdefault(key.topic, []).append(
            AlterPartitionReassignmentsResponse.ReassignablePartitionResponse(
                partition_index=key.partition,
                error_code=NONE if refusal is None else refusal.code,
                error_message=None if refusal is None else client_message(refusal),
            )
        )
    return [
        AlterPartitionReassignmentsResponse.ReassignableTopicResponse(name=name, partitions=found)
        for name, found in by_topic.items()
    ]
