"""DescribeProducers

API 61, version 0
KIP-664
Kafka: KafkaApis.handleDescribeProducersRequest, UnifiedLog.activeProducers, DescribeProducersRequest.json
"""

from kstore._native.network.connection import Request
from kstore.cluster.topic_names import validate_topic_name
from kstore.errors import KafkaError
from kstore.model import NO_SEQUENCE
from kstore.protocol.messages.describe_producers import DescribeProducersRequest, DescribeProducersResponse
from kstore.server.access.actions import READ_TOPIC
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = DescribeProducersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    # A partition is described once, however often a small request names it.
    wanted: dict[str, dict[int, None]] = {}
    for topic in asked.topics:
        wanted.setdefault(topic.name, {}).update(dict.fromkeys(topic.partition_indexes))
    topics = [
        DescribeProducersResponse.TopicResponse(
            name=name, partitions=[describe(context, request, name, index) for index in indexes]
        )
        for name, indexes in wanted.items()
    ]
    return respond(request, DescribeProducersResponse(topics=topics))


def describe(context: Context, request: Request, topic: str, index: int) -> DescribeProducersResponse.PartitionResponse:
    """The producers of one partition, or the refusal."""
    try:
        validate_topic_name(topic)
        context.authorizer.require(request, READ_TOPIC, topic)
        producers = context.replicas.get(topic, index).log.producer_state.producers
    except KafkaError as error:
        return DescribeProducersResponse.PartitionResponse(
            partition_index=index, error_code=error.code, error_message=str(error)
        )
    return DescribeProducersResponse.PartitionResponse(
        partition_index=index,
        active_producers=[
            DescribeProducersResponse.ProducerState(
                producer_id=entry.producer_id,
                producer_epoch=entry.epoch,
                last_sequence=entry.batches[-1].last_sequence if entry.batches else NO_SEQUENCE,
                last_timestamp=entry.last_timestamp,
                coordinator_epoch=entry.coordinator_epoch,
                current_txn_start_offset=entry.current_txn_first_offset,
            )
            for entry in producers.values()
        ],
    )
