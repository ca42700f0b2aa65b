"""DescribeProducers

API 61, version 0
KIP-664
Kafka: KafkaApis.handleDescribeProducersRequest, UnifiedLog.activeProducers, DescribeProducersRequest.json
"""

from collections.abc import Iterable
from typing import NamedTuple

from kstore._native.log.producers import ProducerEntry
from kstore.cluster.topic_names import validate_topic_name
from kstore.common.steps import Steps
from kstore.errors import KafkaError
from kstore.protocol.messages.describe_producers import DescribeProducersRequest, DescribeProducersResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import READ_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.describe_producers_core import few_producer_rows, producer_rows
from kstore.server.responses.respond import respond_in_slices

PartitionResponse = DescribeProducersResponse.PartitionResponse

# The partitions and producers of one step.
ROWS_A_STEP = 200


class ProducerRow(NamedTuple):
    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_timestamp: int
    coordinator_epoch: int
    current_txn_start_offset: int


def handle(context: Context, request: Request) -> object:
    asked = DescribeProducersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: DescribeProducersRequest) -> Steps[DescribeProducersResponse]:
    # A partition is described once, however often a small request names it.
    wanted: dict[str, dict[int, None]] = {}
    for topic in asked.topics:
        wanted.setdefault(topic.name, {}).update(dict.fromkeys(topic.partition_indexes))
    topics = []
    for name, indexes in wanted.items():
        partitions = yield from describe(context, request, name, indexes)
        topics.append(DescribeProducersResponse.TopicResponse(name=name, partitions=partitions))
        yield
    return DescribeProducersResponse(topics=topics)


def describe(context: Context, request: Request, topic: str, indexes: Iterable[int]) -> Steps[list[PartitionResponse]]:
    """The producers of each partition, or the refusal."""
    try:
        validate_topic_name(topic)
        context.authorizer.require(request, READ_TOPIC, topic)
    except KafkaError as error:
        return [refused(index, error) for index in indexes]
    here, partitions, described = context.replicas.topics.get(topic, {}), [], 0
    for index in indexes:
        if described >= ROWS_A_STEP:
            described = 0
            yield
        described += 1
        try:
            partition = here.get(index) or context.replicas.get(topic, index)
        except KafkaError as error:
            partitions.append(refused(index, error))
            continue
        rows = few_producer_rows(partition.log.producer_state, ProducerRow, ROWS_A_STEP)
        if rows is None:
            rows = yield from rows_in_steps(list(partition.log.producer_state.producers.values()))
        described += len(rows)
        producers = as_structs(DescribeProducersResponse.ProducerState, rows)
        partitions.append(PartitionResponse(partition_index=index, active_producers=producers))
    return partitions


def rows_in_steps(entries: list[ProducerEntry]) -> Steps[list[ProducerRow]]:
    """`entries` is a snapshot, because producers come and go between the steps."""
    rows: list[ProducerRow] = []
    for first in range(0, len(entries), ROWS_A_STEP):
        rows += producer_rows(entries[first : first + ROWS_A_STEP], ProducerRow)
        yield
    return rows


def refused(index: int, error: KafkaError) -> PartitionResponse:
    return PartitionResponse(partition_index=index, error_code=error.code, error_message=str(error))
