"""DescribeProducers

API 61, version 0
KIP-664
Kafka: KafkaApis.handleDescribeProducersRequest, UnifiedLog.activeProducers, DescribeProducersRequest.json
"""

from kstore._native.network.connection import Request
from kstore.cluster.topic_names import validate_topic_name
from kstore.errors import KafkaError
from kstore.log.producers.producer_entry import ProducerEntry
from kstore.model import TopicPartition
from kstore.protocol.messages.describe_producers import DescribeProducersRequest, DescribeProducersResponse
from kstore.server.access.actions import READ_TOPIC
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later
from kstore.server.time_slices import TimeSlices


def handle(context: Context, request: Request) -> object:
    asked = DescribeProducersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, answer(context, request, asked))


async def answer(context: Context, request: Request, asked: DescribeProducersRequest) -> DescribeProducersResponse:
    # A partition is described once, however often a small request names it.
    wanted: dict[str, dict[int, None]] = {}
    for topic in asked.topics:
        wanted.setdefault(topic.name, {}).update(dict.fromkeys(topic.partition_indexes))
    slices = TimeSlices()
    topics = []
    for name, indexes in wanted.items():
        partitions = [await describe(context, request, TopicPartition(name, index), slices) for index in indexes]
        topics.append(DescribeProducersResponse.TopicResponse(name=name, partitions=partitions))
    return DescribeProducersResponse(topics=topics)


async def describe(
    context: Context, request: Request, key: TopicPartition, slices: TimeSlices
) -> DescribeProducersResponse.PartitionResponse:
    """The producers of one partition, or the refusal."""
    try:
        validate_topic_name(key.topic)
        context.authorizer.require(request, READ_TOPIC, key.topic)
        entries = list(context.replicas.get(*key).log.producer_state.producers.values())
    except KafkaError as error:
        return DescribeProducersResponse.PartitionResponse(
            partition_index=key.partition, error_code=error.code, error_message=str(error)
        )
    producers = await slices.map(state_of, entries)
    return DescribeProducersResponse.PartitionResponse(partition_index=key.partition, active_producers=producers)


def state_of(entry: ProducerEntry) -> DescribeProducersResponse.ProducerState:
    return DescribeProducersResponse.ProducerState(
        producer_id=entry.producer_id,
        producer_epoch=entry.epoch,
        last_sequence=entry.last_sequence,
        last_timestamp=entry.last_timestamp,
        coordinator_epoch=entry.coordinator_epoch,
        current_txn_start_offset=entry.current_txn_first_offset,
    )
