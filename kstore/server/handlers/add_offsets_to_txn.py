"""AddOffsetsToTxn

API 25, versions 0-4
KIP-98
Kafka: KafkaApis.handleAddOffsetsToTxnRequest, AddOffsetsToTxnRequest.json
"""

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.model import GROUPS_TOPIC, TopicPartition
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from kstore.server.access.actions import READ_GROUP, WRITE_TRANSACTIONAL_ID
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond
from kstore.server.responses.transaction_errors import transaction_error_code

FENCED_FROM = 2


def handle(context: Context, request: Request) -> object:
    """Adds the partition that stores the group's offsets to the transaction."""
    asked = AddOffsetsToTxnRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    denial = context.authorizer.denial(request, WRITE_TRANSACTIONAL_ID, asked.transactional_id)
    if denial := denial or context.authorizer.denial(request, READ_GROUP, asked.group_id):
        return respond(request, AddOffsetsToTxnResponse(error_code=denial.code))
    producer = ProducerEpoch(asked.producer_id, asked.producer_epoch)
    partitions = PartitionSet([TopicPartition(GROUPS_TOPIC, context.groups.partition_for(asked.group_id))])
    pending = PendingResponse(
        request,
        lambda result: AddOffsetsToTxnResponse(
            error_code=transaction_error_code(result, request.api_version, fenced_from=FENCED_FROM)
        ),
    )
    max_wait_ms = context.config.add_partitions_to_txn_retry_backoff_max_ms
    context.transactions.decide(
        asked.transactional_id,
        pending,
        lambda shard, monotonic_ms: shard.add_partitions(
            pending, asked.transactional_id, producer, partitions, monotonic_ms, max_wait_ms=max_wait_ms
        ),
    )
    return pending.response_or_pending()
