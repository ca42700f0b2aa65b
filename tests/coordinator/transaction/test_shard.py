"""A shard of the transaction coordinator: epochs, states, markers, time-outs and expiry, without I/O."""

import pytest

from kstore.coordinator.transaction.metadata import LAST_EPOCH_OF_PRODUCERS, TransactionState
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    ConcurrentTransactionsError,
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    InvalidProducerIdMappingError,
    InvalidRequestError,
    InvalidTransactionTimeoutError,
    InvalidTxnStateError,
    NotCoordinatorError,
    NotEnoughReplicasError,
    ProducerFencedError,
    TransactionalIdNotFoundError,
)
from tests.coordinator.transaction.harness import PARTITIONS, TIMEOUT_MS, Coordinator

DAY_MS = 24 * 60 * 60 * 1000


@pytest.fixture
def coordinator():
    return Coordinator()


@pytest.mark.parametrize("commit", [True, False])
def test_transaction_ends_after_all_markers(coordinator, commit):
    producer = coordinator.init()
    assert producer == ProducerEpoch(1, 0)
    coordinator.add(producer)
    coordinator.end(producer, commit=commit)
    ending = "Commit" if commit else "Abort"
    assert coordinator.state() == f"Prepare{ending}"
    assert coordinator.markers == [("t", producer, commit, PARTITIONS, 0)]
    first, second = PARTITIONS
    coordinator.carry_out(coordinator.shard.on_marked("t", producer, PartitionSet([first]), coordinator.now_ms))
    assert coordinator.shard.describe("t").partitions == {second}
    coordinator.carry_out(coordinator.shard.on_marked("t", producer, PartitionSet([second]), coordinator.now_ms))
    assert coordinator.state() == f"Complete{ending}"
    # The next transaction of the same producer.
    coordinator.add(producer)
    assert coordinator.state() == "Ongoing"


def test_initialization_fences_the_previous_producer(coordinator):
    old = coordinator.init()
    new = coordinator.init()
    assert new == ProducerEpoch(1, 1)
    with pytest.raises(ProducerFencedError):
        coordinator.add(old)
    with pytest.raises(ProducerFencedError):
        coordinator.end(old, commit=True)
    with pytest.raises(ProducerFencedError):
        coordinator.init(expected=old)
    coordinator.add(new)


def test_initialization_aborts_an_open_transaction_first(coordinator):
    old = coordinator.init()
    coordinator.add(old)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.init()
    with pytest.raises(ProducerFencedError):
        coordinator.end(old, commit=True)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.init()
    (marked,) = coordinator.mark_all()
    assert (marked.producer, marked.is_commit) == (ProducerEpoch(1, 1), False)
    assert coordinator.init() == ProducerEpoch(1, 2)


def test_requests_wait_for_the_write_in_flight(coordinator):
    producer = coordinator.init()
    coordinator.holds = True
    assert coordinator.add(producer) is None
    for call in (coordinator.init, lambda: coordinator.add(producer), lambda: coordinator.end(producer, commit=True)):
        with pytest.raises(ConcurrentTransactionsError):
            call()
    assert coordinator.state() == "Empty"
    coordinator.finish_writes()
    assert coordinator.state() == "Ongoing"


def test_repeated_requests_succeed(coordinator):
    producer = coordinator.init()
    coordinator.add(producer)
    records = len(coordinator.log)
    coordinator.add(producer)
    assert len(coordinator.log) == records
    coordinator.end(producer, commit=True)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.end(producer, commit=True)
    coordinator.mark_all()
    coordinator.end(producer, commit=True)


def test_a_decision_is_not_reversed(coordinator):
    producer = coordinator.init()
    with pytest.raises(InvalidTxnStateError):
        coordinator.end(producer, commit=True)
    coordinator.add(producer)
    coordinator.end(producer, commit=True)
    for _ in range(2):
        with pytest.raises(InvalidTxnStateError):
            coordinator.end(producer, commit=False)
        coordinator.mark_all()


def test_producer_that_continues_gets_the_next_epoch_once(coordinator):
    """KIP-360: a producer repeats its request if it missed the response."""
    first = coordinator.init()
    second = coordinator.init(expected=first)
    assert second == ProducerEpoch(1, 1)
    assert coordinator.init(expected=first) == second
    coordinator.init()
    with pytest.raises(ProducerFencedError):
        coordinator.init(expected=second)


def test_new_producer_id_when_epochs_are_exhausted(coordinator):
    last = coordinator.init()
    for _ in range(LAST_EPOCH_OF_PRODUCERS):
        last = coordinator.init()
    assert last == ProducerEpoch(1, LAST_EPOCH_OF_PRODUCERS)
    following = coordinator.init(expected=last)
    assert following == ProducerEpoch(2, 0)
    # The response was lost, and the producer repeats its request with the old id.
    assert coordinator.init(expected=last).id == 2


def test_partitions_are_verified(coordinator):
    producer = coordinator.init()
    first, second = PARTITIONS
    coordinator.add(producer, PartitionSet([first]))
    assert coordinator.shard.verify_partitions("t", producer, PARTITIONS) == {second}
    with pytest.raises(ProducerFencedError):
        coordinator.shard.verify_partitions("t", ProducerEpoch(1, 7), PARTITIONS)
    coordinator.end(producer, commit=True)
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.shard.verify_partitions("t", producer, PARTITIONS)


def test_invalid_requests(coordinator):
    for timeout_ms in (0, -1, 900_001):
        with pytest.raises(InvalidTransactionTimeoutError):
            coordinator.init(timeout_ms=timeout_ms)
    with pytest.raises(InvalidRequestError):
        coordinator.init("")
    producer = coordinator.init()
    for unknown_id in (99, -1):
        with pytest.raises(InvalidProducerIdMappingError):
            coordinator.add(ProducerEpoch(unknown_id, 0))
    with pytest.raises(InvalidProducerIdMappingError):
        coordinator.add(producer, name="unknown")
    with pytest.raises(TransactionalIdNotFoundError):
        coordinator.shard.describe("unknown")


# Time


def test_transaction_is_aborted_after_its_timeout(coordinator):
    producer = coordinator.init()
    coordinator.add(producer)
    coordinator.advance(TIMEOUT_MS - 1)
    assert coordinator.state() == "Ongoing"
    coordinator.advance(10_000 + 1)
    assert coordinator.state() == "PrepareAbort"
    coordinator.mark_all()
    with pytest.raises(ProducerFencedError):
        coordinator.add(producer)


@pytest.mark.parametrize(("left_ms", "delay_ms"), [(5, 1000), (4000, 4001)])
def test_abort_does_not_wait_for_the_next_regular_check(coordinator, left_ms, delay_ms):
    coordinator.add(coordinator.init())
    coordinator.advance(TIMEOUT_MS - left_ms)
    coordinator.advance(delay_ms - 1)
    assert coordinator.state() == "Ongoing"
    coordinator.advance(1)
    assert coordinator.state() == "PrepareAbort"


@pytest.mark.parametrize("is_restarted", [False, True])
def test_clock_that_is_set_back_does_not_delay_the_timeout(coordinator, is_restarted):
    coordinator.add(coordinator.init())
    if is_restarted:  # the clock of the new coordinator is behind
        coordinator.now_ms -= 900_000
        coordinator.start()
    else:
        coordinator.shard.wall_offset_ms = -DAY_MS
    coordinator.advance(TIMEOUT_MS + 10_000 + 1)
    assert coordinator.state() == "PrepareAbort"


def test_unused_transactional_ids_expire(coordinator):
    coordinator.init("unused")
    open_producer = coordinator.init("open", timeout_ms=900_000)
    coordinator.add(open_producer, name="open")
    coordinator.advance(6 * DAY_MS)
    used = coordinator.init("used")
    coordinator.advance(DAY_MS + 2 * 3_600_000)
    assert {name for name, _ in coordinator.shard.listed()} == {"open", "used"}
    coordinator.start()
    assert {name for name, _ in coordinator.shard.listed()} == {"open", "used"}
    with pytest.raises(InvalidProducerIdMappingError):
        coordinator.add(ProducerEpoch(1, 0), name="unused")
    coordinator.add(used, name="used")


def test_id_does_not_expire_while_its_markers_are_missing(coordinator):
    producer = coordinator.init()
    coordinator.add(producer)
    coordinator.end(producer, commit=True)
    coordinator.advance(8 * DAY_MS)
    assert coordinator.state() == "PrepareCommit"


# Restarts and failures


@pytest.mark.parametrize("steps", range(5))
def test_restart_after_each_step(coordinator, steps):
    producer = coordinator.init()
    for step in (
        lambda: coordinator.add(producer),
        lambda: coordinator.end(producer, commit=True),
        coordinator.mark_all,
        lambda: coordinator.add(producer),
    )[:steps]:
        step()
    before = coordinator.state()
    coordinator.markers.clear()
    coordinator.start()
    assert coordinator.state() == before
    if before == "PrepareCommit":
        assert coordinator.mark_all() == [("t", producer, True, PARTITIONS, 0)]
        assert coordinator.state() == "CompleteCommit"


def test_failed_write_changes_nothing(coordinator):
    producer = coordinator.init()
    coordinator.error = NotEnoughReplicasError()
    with pytest.raises(CoordinatorNotAvailableError):
        coordinator.add(producer)
    with pytest.raises(CoordinatorNotAvailableError):
        coordinator.init("new")
    coordinator.error = None
    assert coordinator.state() == "Empty"
    coordinator.add(producer)
    coordinator.end(producer, commit=True)
    coordinator.error = NotEnoughReplicasError()
    coordinator.mark_all()
    assert coordinator.state() == "PrepareCommit"
    assert coordinator.shard.completion_retries == 1
    coordinator.error = None
    coordinator.advance(100)
    assert coordinator.state() == "CompleteCommit"
    assert coordinator.shard.completion_retries == 0


def test_failed_fence_raises_the_epoch_once(coordinator):
    """The failed record may be in the log, so the old producer stays fenced."""
    old = coordinator.init()
    coordinator.add(old)
    coordinator.error = NotEnoughReplicasError()
    for _ in range(3):
        with pytest.raises(CoordinatorNotAvailableError):
            coordinator.init()
    with pytest.raises(ProducerFencedError):
        coordinator.end(old, commit=True)
    coordinator.error = None
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.init()
    coordinator.mark_all()
    assert coordinator.init() == ProducerEpoch(1, 2)


def test_waiting_requests_get_an_error_when_the_shard_is_unloaded(coordinator):
    producer = coordinator.init()
    coordinator.holds = True
    coordinator.add(producer)
    (response,) = coordinator.shard.unload().responses
    assert isinstance(response[1], NotCoordinatorError)
    with pytest.raises(CoordinatorLoadInProgressError):
        coordinator.add(producer)


def test_states_have_the_names_of_kafka():
    assert [state.value for state in TransactionState] == [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
    ]


def set_epoch(coordinator, name, epoch):
    transaction = coordinator.shard._transactions[name]
    transaction.metadata = transaction.metadata._replace(producer_epoch=epoch)
    return transaction.metadata.producer


def test_reserved_epoch_opens_no_transaction(coordinator):
    coordinator.init()
    with pytest.raises(ProducerFencedError, match="reserved"):
        coordinator.add(set_epoch(coordinator, "t", LAST_EPOCH_OF_PRODUCERS + 1))


def test_stored_transaction_with_the_reserved_epoch_times_out(coordinator):
    coordinator.add(coordinator.init())
    producer = set_epoch(coordinator, "t", LAST_EPOCH_OF_PRODUCERS + 1)
    coordinator.advance(2 * TIMEOUT_MS)
    assert [(each.producer, each.is_commit) for each in coordinator.mark_all()] == [(producer, False)]
    assert coordinator.init() == ProducerEpoch(2, 0)


def test_exception_in_one_abort_does_not_end_the_timeouts_of_others(coordinator, caplog):
    names = [f"odd {number}" for number in range(60)]
    for name in [*names, "t"]:
        coordinator.add(coordinator.init(name), name=name)
    for name in names:
        transaction = coordinator.shard._transactions[name]
        transaction.metadata = transaction.metadata._replace(timeout_ms=2**40)  # cannot be encoded
    coordinator.advance(2 * TIMEOUT_MS)
    coordinator.advance(1)
    assert coordinator.state() == "PrepareAbort"
    assert "abort of transactional id 'odd 0' failed" in caplog.text
    assert coordinator.shard.next_deadline_ms is not None


def test_timeout_and_fence_are_logged_with_the_id(coordinator, caplog):
    caplog.set_level("INFO")
    coordinator.add(coordinator.init("slow"), name="slow")
    coordinator.advance(2 * TIMEOUT_MS)
    coordinator.add(coordinator.init())
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.init()
    coordinator.mark_all()
    coordinator.init()
    timeout, abort, fence = caplog.messages
    assert "'slow': transaction aborted and producer fenced because transaction.timeout.ms=60000 has passed" in timeout
    assert "'t': transaction aborted and producer fenced because its producer was initialized again" in abort
    assert "'t': new producer, the previous one is fenced, producer_id=2 producer_epoch=2" in fence
