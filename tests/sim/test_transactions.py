"""The simulator's checks of transactions distinguish the effects of late requests from violations."""

import pytest

from kstore.coordinator.writes import ProducerEpoch
from kstore.model import TopicPartition
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from tests.log.build import batch, marker
from tests.sim.invariants import History, Violation, batches
from tests.sim.transactions import GROUPS_PARTITION, Transaction, Transactions

ORDERS = TopicPartition("orders", 0)
PRODUCER = ProducerEpoch(7, 0)
OFFSET_REQUESTS = {AddOffsetsToTxnRequest, TxnOffsetCommitRequest}


def begin(book: Transactions, late_requests=()) -> Transaction:
    transaction = book.begin("t0", "t0.0", PRODUCER, timeout_s=10)
    transaction.may_commit = True
    for request_type in late_requests:
        with book.late_request(PRODUCER, request_type):
            pass
    return transaction


def write_both_markers(book: Transactions, key: TopicPartition, transaction: Transaction, *, commit_epoch=0) -> None:
    """The transaction gets an aborted record at offset 0 and a committed one at offset 2."""
    history = History()
    for offset, epoch, commit in ((0, 0, False), (2, commit_epoch, True)):
        data = batch(value=transaction.name.encode(), producer_id=PRODUCER.id, transactional=True, base_offset=offset)
        data += marker(PRODUCER.id, epoch, commit=commit, base_offset=offset + 1)
        history.committed += batches(bytes(data))
    book.follow(key, history, now_s=0)


def test_readers_follow_the_markers_of_a_transaction_that_a_late_end_has_split():
    book = Transactions()
    with book.late_request(PRODUCER, EndTxnRequest):
        transaction = begin(book)
    write_both_markers(book, ORDERS, transaction)
    value = transaction.name.encode()
    book.was_read("r0", ORDERS, 2, value)
    book.was_dropped("r0", ORDERS, 0, value)
    with pytest.raises(Violation, match="is not aborted"):
        book.was_dropped("r0", ORDERS, 2, value)
    with pytest.raises(Violation, match="is not committed"):
        book.was_read("r0", ORDERS, 0, value)


@pytest.mark.parametrize(
    ("key", "late_requests"),
    [
        (ORDERS, set()),
        (ORDERS, OFFSET_REQUESTS),
        (GROUPS_PARTITION, set()),
        (GROUPS_PARTITION, {AddOffsetsToTxnRequest}),
        (GROUPS_PARTITION, {TxnOffsetCommitRequest}),
    ],
)
def test_both_markers_in_one_partition_are_a_violation(key, late_requests):
    book = Transactions()
    transaction = begin(book, late_requests)
    with pytest.raises(Violation, match="has both markers"):
        write_both_markers(book, key, transaction)


def test_late_offsets_are_counted():
    book = Transactions()
    transaction = begin(book, OFFSET_REQUESTS)
    write_both_markers(book, GROUPS_PARTITION, transaction)
    assert transaction.outcomes == {GROUPS_PARTITION: False}
    assert book.counts["offsets repeated by a late request"] == 1


def test_later_epoch_must_not_commit_late_offsets():
    book = Transactions()
    transaction = begin(book, OFFSET_REQUESTS)
    with pytest.raises(Violation, match="has both markers"):
        write_both_markers(book, GROUPS_PARTITION, transaction, commit_epoch=1)
