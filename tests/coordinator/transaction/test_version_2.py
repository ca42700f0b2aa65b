"""Version 2 of transactions: each one has an epoch of its own (KIP-890)."""

import pytest

from kstore.coordinator.transaction.metadata import LAST_EPOCH_OF_PRODUCERS
from kstore.coordinator.transaction.records import transaction_record
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    ConcurrentTransactionsError,
    CoordinatorNotAvailableError,
    InvalidProducerIdMappingError,
    InvalidTxnStateError,
    NotEnoughReplicasError,
    ProducerFencedError,
)
from tests.coordinator.transaction.harness import PARTITIONS, TIMEOUT_MS, Coordinator


@pytest.fixture
def coordinator():
    return Coordinator(version=2)


def with_last_epoch(coordinator):
    """Loads the transactional id "t" as if 32,766 initializations had gone before."""
    producer = coordinator.init()
    metadata = coordinator.shard.describe("t")._replace(producer_epoch=LAST_EPOCH_OF_PRODUCERS)
    coordinator.log.append(transaction_record("t", metadata, 1))
    coordinator.start()
    return ProducerEpoch(producer.id, LAST_EPOCH_OF_PRODUCERS)


@pytest.mark.parametrize("commit", [True, False])
def test_each_transaction_has_the_next_epoch(coordinator, commit):
    first = coordinator.init()
    coordinator.add(first)
    second = coordinator.end_and_continue(first, commit=commit)
    assert second == ProducerEpoch(first.id, first.epoch + 1)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.add(second)
    assert coordinator.mark_all() == [("t", second, commit, PARTITIONS, 2)]
    with pytest.raises(ProducerFencedError):
        coordinator.add(first)  # a late batch of the ended transaction
    coordinator.add(second)
    assert coordinator.state() == "Ongoing"


def test_repeated_end_gets_the_same_response(coordinator):
    first = coordinator.init()
    coordinator.add(first)
    second = coordinator.end_and_continue(first, commit=True)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.end_and_continue(first, commit=True)
    coordinator.mark_all()
    assert coordinator.end_and_continue(first, commit=True) == second
    with pytest.raises(InvalidTxnStateError):
        coordinator.end_and_continue(first, commit=False)
    coordinator.add(second)
    with pytest.raises(ProducerFencedError):
        coordinator.end_and_continue(first, commit=True)


def test_only_an_abort_is_allowed_without_a_transaction(coordinator):
    first = coordinator.init()
    with pytest.raises(InvalidTxnStateError):
        coordinator.end_and_continue(first, commit=True)
    second = coordinator.end_and_continue(first, commit=False)
    assert (second.epoch, coordinator.state()) == (first.epoch + 1, "CompleteAbort")


def test_new_producer_id_after_the_last_epoch(coordinator):
    last = with_last_epoch(coordinator)
    coordinator.add(last)
    following = coordinator.end_and_continue(last, commit=True)
    assert following == ProducerEpoch(2, 0)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.add(following)
    (marked,) = coordinator.mark_all()
    assert marked.producer == ProducerEpoch(last.id, last.epoch + 1)
    assert coordinator.end_and_continue(last, commit=True) == following
    coordinator.add(following)
    with pytest.raises(InvalidProducerIdMappingError):
        coordinator.add(last)


def test_producer_with_the_last_epoch_goes_on_after_a_timeout(coordinator):
    last = with_last_epoch(coordinator)
    coordinator.add(last)
    coordinator.advance(TIMEOUT_MS + 10_001)
    coordinator.mark_all()
    for _ in range(2):  # the producer may miss the first response
        assert coordinator.init(expected=last) == ProducerEpoch(2, 0)


@pytest.mark.parametrize("is_marked", [False, True])
@pytest.mark.parametrize("has_last_epoch", [False, True])
def test_restart_after_the_decision(coordinator, is_marked, has_last_epoch):
    first = with_last_epoch(coordinator) if has_last_epoch else coordinator.init()
    coordinator.add(first)
    second = coordinator.end_and_continue(first, commit=True)
    if is_marked:
        coordinator.mark_all()
    coordinator.markers.clear()
    coordinator.start()
    assert len(coordinator.mark_all()) == (not is_marked)
    assert coordinator.end_and_continue(first, commit=True) == second
    coordinator.add(second)


def test_failed_decision_can_be_repeated(coordinator):
    first = coordinator.init()
    coordinator.add(first)
    coordinator.error = NotEnoughReplicasError()
    with pytest.raises(CoordinatorNotAvailableError):
        coordinator.end_and_continue(first, commit=True)
    coordinator.error = None
    assert coordinator.state() == "Ongoing"
    assert coordinator.end_and_continue(first, commit=True).epoch == first.epoch + 1


def test_producer_goes_on_after_its_transaction_timed_out(coordinator):
    first = coordinator.init()
    coordinator.add(first)
    coordinator.advance(TIMEOUT_MS + 10_001)
    coordinator.mark_all()
    with pytest.raises(ProducerFencedError):  # InvalidTxnStateError would end a thread of Kafka Streams.
        coordinator.end_and_continue(first, commit=True)
    second = coordinator.end_and_continue(first, commit=False)
    assert second.epoch == first.epoch + 1
    coordinator.add(second)


def test_transaction_of_version_0_ends_after_the_upgrade():
    coordinator = Coordinator(version=0)
    producer = coordinator.init()
    coordinator.add(producer)
    coordinator.version = 2
    coordinator.end(producer, commit=True)
    coordinator.mark_all()
    coordinator.add(producer)
    assert coordinator.end_and_continue(producer, commit=True).epoch == producer.epoch + 1


@pytest.mark.parametrize("commit", [True, False])
def test_abort_waits_for_the_markers_of_the_previous_transaction(coordinator, commit):
    first = coordinator.init()
    coordinator.add(first)
    second = coordinator.end_and_continue(first, commit=commit)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.end_and_continue(second, commit=False)
    coordinator.mark_all()
    assert coordinator.end_and_continue(second, commit=False) == ProducerEpoch(second.id, second.epoch + 1)


def test_producer_is_not_fenced_while_the_abort_after_its_timeout_cannot_be_written(coordinator):
    first = coordinator.init()
    coordinator.add(first)
    coordinator.error = NotEnoughReplicasError("too few")
    coordinator.advance(2 * TIMEOUT_MS)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.end_and_continue(first, commit=False)
    coordinator.error = None
    coordinator.advance(TIMEOUT_MS)
    coordinator.mark_all()
    assert coordinator.end_and_continue(first, commit=False) == ProducerEpoch(first.id, first.epoch + 1)
