"""ListTransactions

API 66, versions 0-2
KIP-664, KIP-994 by duration (1), KIP-1152 by a pattern (2)
Kafka: TransactionStateManager.listTransactionStates, ListTransactionsRequest.json
"""

from collections.abc import Callable
from typing import NamedTuple

from kstore.common.steps import Steps
from kstore.coordinator.patterns import compile_pattern
from kstore.coordinator.transaction.metadata import TransactionMetadata
from kstore.errors import KafkaError
from kstore.protocol.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from kstore.protocol.messages.transaction_records import STATES
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_TRANSACTIONAL_ID
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_in_slices

# A step ends after so much text of ids, because the time of a match grows with its length.
CHARACTERS_A_STEP = 256


class TransactionRow(NamedTuple):
    transactional_id: str
    producer_id: int
    transaction_state: str


def handle(context: Context, request: Request) -> object:
    asked = ListTransactionsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: ListTransactionsRequest) -> Steps[ListTransactionsResponse]:
    rows, characters = [], 0
    try:
        is_wanted = transaction_filter(asked, context.clock.now_ms())
        for name, metadata in context.transactions.listed():
            if is_wanted(name, metadata) and context.authorizer.allows(request, DESCRIBE_TRANSACTIONAL_ID, name):
                rows.append(TransactionRow(name, metadata.producer_id, metadata.state.value))
            characters += len(name)
            if characters >= CHARACTERS_A_STEP:
                characters = 0
                yield
    except KafkaError as error:
        return ListTransactionsResponse(error_code=error.code)
    return ListTransactionsResponse(
        unknown_state_filters=[state for state in dict.fromkeys(asked.state_filters) if state not in STATES],
        transaction_states=as_structs(ListTransactionsResponse.TransactionState, rows),
    )


def transaction_filter(asked: ListTransactionsRequest, now_ms: int) -> Callable[[str, TransactionMetadata], bool]:
    """Returns a predicate for the filters of the request. Raises InvalidRegularExpressionError."""
    matches = compile_pattern(asked.transactional_id_pattern) if asked.transactional_id_pattern else None
    states, producer_ids = set(asked.state_filters), set(asked.producer_id_filters)
    duration_ms = asked.duration_filter

    def is_wanted(transactional_id: str, metadata: TransactionMetadata) -> bool:
        return (
            (not producer_ids or metadata.producer_id in producer_ids)
            and (not states or metadata.state.value in states)
            and (duration_ms < 0 or now_ms - metadata.start_ms > duration_ms)
            and (matches is None or matches(transactional_id) is not None)
        )

    return is_wanted
