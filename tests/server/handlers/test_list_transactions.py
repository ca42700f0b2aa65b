"""Filters of ListTransactions."""

import pytest

from kstore.protocol.messages.list_transactions import ListTransactionsRequest

NONE, INVALID_REQUEST, NO_PRODUCER, NOT_FOUND, BAD_PATTERN = 0, 42, 49, 105, 128


@pytest.mark.parametrize("version", range(3))
def test_there_are_no_transactions(client, version):
    answer = client.ask(ListTransactionsRequest(state_filters=["Ongoing", "Sleeping", "Empty"]), version)
    assert (answer.error_code, answer.transaction_states) == (NONE, [])
    assert answer.unknown_state_filters == ["Sleeping"]


@pytest.mark.parametrize(
    ("pattern", "code"),
    [
        (None, NONE),
        ("", NONE),
        ("o-.*", NONE),
        (r"\Q(o\E\pL\P{Greek}+\z", NONE),
        ("(", BAD_PATTERN),
        ("a{9999}", BAD_PATTERN),
        ("(a{1000}){1000}", BAD_PATTERN),
    ],
)
def test_an_invalid_pattern_is_refused(client, pattern, code):
    assert client.ask(ListTransactionsRequest(transactional_id_pattern=pattern), 2).error_code == code
