"""DescribeTransactions

API 65, version 0
KIP-664
Kafka: TransactionCoordinator.handleDescribeTransactions, DescribeTransactionsRequest.json
"""

from kstore.errors import KafkaError
from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest, DescribeTransactionsResponse
from kstore.server.access.actions import DESCRIBE_TOPIC, DESCRIBE_TRANSACTIONAL_ID
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = DescribeTransactionsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    states = [describe(context, request, transactional_id) for transactional_id in asked.transactional_ids]
    return respond(request, DescribeTransactionsResponse(transaction_states=states))


def describe(
    context: Context, request: Request, transactional_id: str
) -> DescribeTransactionsResponse.TransactionState:
    try:
        context.authorizer.require(request, DESCRIBE_TRANSACTIONAL_ID, transactional_id)
        runner = context.transactions.runner_for(transactional_id)
        metadata = runner.ask(lambda shard, _: shard.describe(transactional_id))
    except KafkaError as error:
        return DescribeTransactionsResponse.TransactionState(error_code=error.code, transactional_id=transactional_id)
    return DescribeTransactionsResponse.TransactionState(
        transactional_id=transactional_id,
        transaction_state=metadata.state.value,
        transaction_timeout_ms=metadata.timeout_ms,
        transaction_start_time_ms=metadata.start_ms,
        producer_id=metadata.producer_id,
        producer_epoch=metadata.producer_epoch,
        topics=[
            DescribeTransactionsResponse.TopicData(topic=topic, partitions=partitions)
            for topic, partitions in metadata.partitions.by_topic()
            if context.authorizer.allows(request, DESCRIBE_TOPIC, topic)
        ],
    )
