"""ListPartitionReassignments

API 46, version 0
KIP-455
Kafka: KafkaController.processListPartitionReassignments, ListPartitionReassignmentsRequest.json
"""

from kstore.errors import KafkaError
from kstore.errors.kafka_words import client_message
from kstore.model import TopicPartition
from kstore.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later


def handle(context: Context, request: Request) -> object:
    asked = ListPartitionReassignmentsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    if denial := context.authorizer.denial(request, DESCRIBE_CLUSTER):
        return respond(request, denied(asked, denial))
    return respond_later(context, request, answer(context, asked))


async def answer(context: Context, asked: ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse:
    try:
        found = await context.backend.reassignments()
    except KafkaError as error:
        return ListPartitionReassignmentsResponse(error_code=error.code, error_message=client_message(error))
    wanted = None
    if asked.topics is not None:
        moving = {key.topic for key in found}
        topics = [topic for topic in asked.topics if topic.name in moving]
        wanted = {TopicPartition(topic.name, index) for topic in topics for index in topic.partition_indexes}
    by_topic: dict[str, list[ListPartitionReassignmentsResponse.OngoingPartitionReassignment]] = {}
    for key, partition in found.items():
        if wanted is None or key in wanted:
            by_topic.setdefault(key.topic, []).append(
                ListPartitionReassignmentsResponse.OngoingPartitionReassignment(
                    partition_index=key.partition,
                    replicas=list(partition.replicas),
                    adding_replicas=list(partition.adding_replicas),
                    removing_replicas=list(partition.removing_replicas),
                )
            )
    return ListPartitionReassignmentsResponse(
        error_message=None,
        topics=[
            ListPartitionReassignmentsResponse.OngoingTopicReassignment(name=name, partitions=partitions)
            for name, partitions in by_topic.items()
        ],
    )


def denied(asked: ListPartitionReassignmentsRequest, denial: KafkaError) -> ListPartitionReassignmentsResponse:
    topics = [
        ListPartitionReassignmentsResponse.OngoingTopicReassignment(
            name=topic.name,
            partitions=[
                ListPartitionReassignmentsResponse.OngoingPartitionReassignment(partition_index=index)
                for index in topic.partition_indexes
            ],
        )
        for topic in asked.topics or ()
    ]
    return ListPartitionReassignmentsResponse(
        error_code=denial.code, error_message=client_message(denial), topics=topics
    )
