"""Requests of the command line to transaction coordinators."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from kstore.cli.terminal.errors import CommandError
from kstore.errors.names import error_name
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.clients.cluster_client import ClusterClient
    from kstore.protocol.schema import Message, RequestMessage


def check(code: int, what: str) -> None:
    if code:
        raise CommandError(f"{what}: {error_name(code)}")


def time_text(timestamp_ms: int) -> str | None:
    if timestamp_ms < 0:
        return None
    return datetime.fromtimestamp(timestamp_ms / 1000, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")


def listed(client: ClusterClient, states: list[str]) -> Iterator[JsonObject]:
    from kstore.protocol.messages.list_transactions import ListTransactionsRequest

    for broker in client.metadata([]).brokers:
        answer = client.send_to(broker, ListTransactionsRequest(state_filters=states), 0)
        check(answer.error_code, f"broker {broker.node_id}")
        if answer.unknown_state_filters:
            raise CommandError(f"--state: there is no state {answer.unknown_state_filters[0]!r}")
        for found in answer.transaction_states:
            yield {
                "transactional_id": found.transactional_id,
                "state": found.transaction_state,
                "producer_id": found.producer_id,
                "coordinator": broker.node_id,
            }


def describe(client: ClusterClient, transactional_id: str) -> JsonObject:
    from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest

    request = DescribeTransactionsRequest(transactional_ids=[transactional_id])
    answer = ask_coordinator(client, transactional_id, request, 0, lambda found: found.transaction_states[0].error_code)
    (found,) = answer.transaction_states
    return {
        "transactional_id": transactional_id,
        "state": found.transaction_state,
        "producer_id": found.producer_id,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.transaction_timeout_ms,
        "started": time_text(found.transaction_start_time_ms),
        "partitions": [f"{topic.topic}-{index}" for topic in found.topics for index in topic.partitions],
    }


def ask_coordinator[ResponseType: Message](
    client: ClusterClient,
    transactional_id: str,
    request: RequestMessage[ResponseType],
    version: int,
    code_of: Callable[[ResponseType], int],
) -> ResponseType:
    """Raises CommandError, also for an error in the response."""
    from kstore.cli.clients.pool import TRANSACTION_KEY

    versions = range(version, version + 1)
    response = client.ask_coordinator(
        transactional_id, request, versions, codes=lambda found: [code_of(found)], key_type=TRANSACTION_KEY
    )
    check(code_of(response), transactional_id)
    return response
