"""The checker finds each transaction anomaly in a small constructed history, and accepts correct histories."""

import pytest

from tests.chaos.checker import anomalies, exposed_anomalies
from tests.chaos.history import (
    ABORTED,
    COMMITTED,
    UNKNOWN,
    EndRequest,
    GroupOffset,
    History,
    Poll,
    Read,
    Send,
    Sent,
    Transaction,
)

EPOCH, NEXT_EPOCH = (7, 0), (7, 1)


def transaction(number: int, outcome: str = COMMITTED, *, has_offset: bool = False) -> Transaction:
    """A transaction with one record in each of two partitions, from second `number` to `number + 0.5`."""
    records = (Sent(0, f"{number}:0".encode()), Sent(1, f"{number}:1".encode()))
    return Transaction("t", number, outcome, records, has_offset, number, number + 0.5)


def history(*transactions: Transaction, read: str = "", **fields: object) -> History:
    """`read` lists the values that were read, such as "1:0 1:1". Their offsets count up from 10."""
    sends = [
        Send("t", each.number, sent.partition, sent.value, UNKNOWN) for each in transactions for sent in each.records
    ]
    found = tuple(Read(int(value[-1]), 10 + place, value.encode()) for place, value in enumerate(read.split()))
    polls = [Poll("r", found)]
    return History(sends, polls, transactions=list(transactions), final_readers={"r"}, idempotent={"t"}, **fields)  # type: ignore[arg-type]


def kinds(found: History) -> list[str]:
    return [anomaly.kind for anomaly in anomalies(found)]


def test_committed_transactions_are_read_and_aborted_ones_are_not() -> None:
    assert kinds(history(transaction(1), transaction(2, ABORTED), transaction(3), read="1:0 1:1 3:0 3:1")) == []


def test_no_record_of_an_aborted_transaction_is_read() -> None:
    assert kinds(history(transaction(1, ABORTED), read="1:0 1:1")) == ["aborted-read"]
    assert kinds(history(transaction(1, ABORTED), read="1:1")) == ["aborted-read"]


def test_every_record_of_a_committed_transaction_is_read() -> None:
    assert kinds(history(transaction(1), transaction(2), read="1:0 1:1")) == ["lost-transaction"]
    assert kinds(history(transaction(1), transaction(2), read="1:0 1:1 2:1")) == ["torn-transaction"]


def test_every_record_of_a_committed_transaction_is_there_once() -> None:
    assert kinds(history(transaction(1), read="1:0 1:1 1:0")) == ["duplicate"]


def test_a_transaction_with_an_unknown_outcome_is_read_as_a_whole_or_not_at_all() -> None:
    assert kinds(history(transaction(1, UNKNOWN), transaction(2, UNKNOWN), read="2:0 2:1")) == []
    assert kinds(history(transaction(1, UNKNOWN), read="1:0")) == ["torn-transaction"]


def test_transactions_of_a_producer_lie_in_their_order() -> None:
    found = history(transaction(1), transaction(2, UNKNOWN), read="2:0 1:0 1:1 2:1")
    assert kinds(found) == ["transaction-order"]


@pytest.mark.parametrize(
    ("offsets", "wanted"),
    [
        ([-1, 1, 3], []),
        ([3, 1, 3], []),  # a coordinator that was cut off may have old offsets
        ([1], ["offset-missing"]),
        ([-1], ["offset-missing"]),
        ([2, 3], ["offset-too-early"]),
        ([4], ["offset-too-early"]),
        ([9], ["offset-too-early"]),
    ],
)
def test_offsets_appear_with_their_transaction(offsets: list[int], wanted: list[str]) -> None:
    transactions = (
        transaction(1, has_offset=True),
        transaction(2, ABORTED, has_offset=True),
        transaction(3, UNKNOWN, has_offset=True),
        transaction(4),
    )
    group_offsets = [GroupOffset("t", offset) for offset in offsets]
    found = history(*transactions, read="1:0 1:1 3:0 3:1 4:0 4:1", group_offsets=group_offsets)
    assert kinds(found) == wanted


@pytest.mark.parametrize(
    ("late", "is_exposed"),
    [
        (EndRequest("t", EPOCH, sent_s=1.2, handled_s=2.1), True),
        (EndRequest("t", EPOCH, sent_s=1.2), True),
        (EndRequest("t", EPOCH, sent_s=1.2, handled_s=1.4), False),
        (EndRequest("t", EPOCH, sent_s=2.3, handled_s=2.4), False),
        (EndRequest("t", EPOCH, sent_s=-60), False),
        (EndRequest("t", NEXT_EPOCH, sent_s=1.2, handled_s=2.1), False),
        (EndRequest("u", EPOCH, sent_s=1.2, handled_s=2.1), False),
    ],
)
def test_a_late_end_request_exposes_the_next_transaction_of_its_producer_epoch(
    late: EndRequest, is_exposed: bool
) -> None:
    own = EndRequest("t", EPOCH, sent_s=2.4, handled_s=2.5)
    found = history(transaction(2, ABORTED), read="2:0", end_requests=[late, own])
    assert kinds(found) == ([] if is_exposed else ["aborted-read"])
    assert [each.kind for each in exposed_anomalies(found)] == (["aborted-read"] if is_exposed else [])
