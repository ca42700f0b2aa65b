"""The simulator's checks of transactions allow the effects of late requests, and nothing else."""

import pytest

from kstore.coordinator.writes import ProducerEpoch
from kstore.model import TopicPartition
from tests.log.build import batch, marker
from tests.sim.invariants import History, Violation, batches
from tests.sim.transactions import GROUPS_PARTITION, Transaction, Transactions

ORDERS = TopicPartition("orders", 0)
PRODUCER = ProducerEpoch(7, 0)


def begin(book: Transactions) -> Transaction:
    transaction = book.begin("t0", "t0.0", PRODUCER, timeout_s=10)
    transaction.may_commit = True
    return transaction


def write_both_markers(book: Transactions, key: TopicPartition, transaction: Transaction) -> None:
    """The transaction gets a committed record at offset 0 and an aborted one at offset 2."""
    history = History()
    for offset, commit in ((0, True), (2, False)):
        data = batch(value=transaction.name.encode(), producer_id=PRODUCER.id, transactional=True, base_offset=offset)
        data += marker(PRODUCER.id, commit=commit, base_offset=offset + 1)
        history.committed += batches(bytes(data))
    book.follow(key, history, now_s=0)


@pytest.mark.parametrize("key", [ORDERS, GROUPS_PARTITION])
def test_both_markers_in_one_partition_are_a_violation(key):
    book = Transactions()
    with pytest.raises(Violation, match="has both markers"):
        write_both_markers(book, key, begin(book))


def test_readers_follow_the_markers_of_a_transaction_that_a_late_end_has_split():
    book = Transactions()
    with book.late_request(PRODUCER):
        transaction = begin(book)
    write_both_markers(book, ORDERS, transaction)
    value = transaction.name.encode()
    book.was_read("r0", ORDERS, 0, value)
    book.was_dropped("r0", ORDERS, 2, value)
    with pytest.raises(Violation, match="is not aborted"):
        book.was_dropped("r0", ORDERS, 0, value)
    with pytest.raises(Violation, match="is not committed"):
        book.was_read("r0", ORDERS, 2, value)


def test_late_request_may_repeat_offsets_but_not_records():
    book = Transactions()
    transaction = begin(book)
    with book.late_request(PRODUCER):
        write_both_markers(book, GROUPS_PARTITION, transaction)
        assert transaction.outcomes == {GROUPS_PARTITION: True}
        assert book.counts["offsets repeated by a late request"] == 1
        with pytest.raises(Violation, match="has both markers"):
            write_both_markers(book, ORDERS, transaction)
