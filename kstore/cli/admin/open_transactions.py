"""Asks the brokers for the names and the timeouts of the transactions that a command waits for."""

from contextlib import suppress
from functools import cache

from kstore.cli.clients.pool import TRANSACTION_KEY, Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.transactions import VERSIONS, read_open_transactions
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Bounds, Key, by_topic
from kstore.cli.terminal.transaction_wait import Hidden, OpenTransaction
from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest


def describe_transactions(pool: Pool, hidden: Hidden) -> dict[Key, OpenTransaction]:
    """Leaves out what the brokers do not tell, for example without a permission."""

    @cache
    def timeout_ms_of(name: str) -> int | None:
        (state,) = pool.ask_coordinator(
            name,
            DescribeTransactionsRequest(transactional_ids=[name]),
            VERSIONS,
            codes=lambda response: [response.transaction_states[0].error_code],
            key_type=TRANSACTION_KEY,
        ).transaction_states
        return None if state.error_code else state.transaction_timeout_ms

    found = {}
    with suppress(CommandError):
        bounds = {key: Bounds(each.start, each.stop) for key, each in hidden.items()}
        for row in read_open_transactions(Survey(pool, list(by_topic(hidden))), bounds):
            name = row["transactional_id"]
            timeout_ms = None if name is None else timeout_ms_of(name)
            found[row["topic"], row["partition"]] = OpenTransaction(name, row["producer_id"], timeout_ms)
    return found
