"""All transactional ids of one partition of `__transaction_state`.

- A request changes the state in memory only after its record is committed. Until then other requests get
  CONCURRENT_TRANSACTIONS, and the producer repeats them.
- The first request of the next transaction may wait for the end of the last one instead. Kafka's producers pause for
  up to 100 ms before they repeat it, which is much longer than the markers take.
- EndTxn gets its response when the decision is committed. The markers are written after that (rule
  transaction-decision).
- The shard has no clock: the caller calls `tick` at `next_deadline_ms`. It reports the outcome of each write to
  `on_committed` or `on_append_failed`, in the order of the writes.

(TransactionCoordinator.scala, TransactionStateManager.scala; KIP-98.)
"""

import logging
from collections.abc import Callable

from kstore.common.isolation import isolated
from kstore.coordinator.timers import Key, Timers
from kstore.coordinator.transaction.config import TransactionConfig
from kstore.coordinator.transaction.metadata import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    EMPTY,
    LAST_EPOCH_OF_PRODUCERS,
    NO_PARTITIONS,
    ONGOING,
    PREPARE_COMMIT,
    PREPARED,
    TransactionMetadata,
    created,
)
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.records import read_key, read_value, transaction_record, transaction_tombstone
from kstore.coordinator.transaction.requests import InitRequest
from kstore.coordinator.transaction.transaction import (
    Decision,
    Expiry,
    Markers,
    PartitionsToAdd,
    ProducerInPartitions,
    Result,
    Transaction,
    Transition,
)
from kstore.coordinator.writes import EPOCH_PER_TRANSACTION, ProducerEpoch, Ticket, coordinator_error
from kstore.coordinator.writes_core import Write, is_too_long
from kstore.errors import (
    ConcurrentTransactionsError,
    CoordinatorLoadInProgressError,
    InvalidProducerIdMappingError,
    InvalidRequestError,
    InvalidTransactionTimeoutError,
    InvalidTxnStateError,
    KafkaError,
    MessageTooLargeError,
    NotCoordinatorError,
    ProducerFencedError,
    RecordListTooLargeError,
    TransactionalIdNotFoundError,
    UnknownServerError,
)
from kstore.model import NO_PRODUCER_EPOCH, NO_PRODUCER_ID

logger = logging.getLogger(__name__)

# Kinds of deadlines.
TIMEOUTS: Key = ("timeouts",)
EXPIRY: Key = ("expiry",)
COMPLETION = "completion"  # transactional id: its last record could not be written and is tried again
WAIT = "wait"  # transactional id: its next transaction has waited long enough

COMPLETION_RETRY_MS = 100
# Transactional ids that one step of an expiry check visits, in about a millisecond.
IDS_PER_EXPIRY_STEP = 2000
TIMEOUTS_PER_STEP = 50
NEXT_STEP_MS = 1
# A check visits all open transactions, so the deadlines within this time share one.
MIN_TIMEOUT_CHECK_MS = 1000
# Maximum size of a batch of tombstones, well below the default max.message.bytes of 1 MB.
TOMBSTONE_BYTES = 256 * 1024


class TransactionShard:
    def __init__(
        self,
        partition: int,
        config: TransactionConfig,
        version: Callable[[], int] = lambda: 0,
        find_producer: Callable[[int], ProducerInPartitions] | None = None,
    ) -> None:
        """Creates an empty shard. `version` returns the current level of the feature `transaction.version`.

        `find_producer` is for a single broker, whose log may have lost its last records while the partitions have not.
        """
        self._find_producer = find_producer
        self.partition = partition
        self.config = config
        self.version = version
        self.is_loaded = False
        # Set if the log could not be read. Requests get this error, because no load is in progress.
        self.failure: KafkaError | None = None
        self.wall_offset_ms = 0  # wall time minus `monotonic_ms`
        self._clear()

    def _clear(self) -> None:
        self._transactions: dict[str, Transaction] = {}
        self._ongoing: dict[str, Transaction] = {}
        self._waiting: dict[str, PartitionsToAdd] = {}  # for the end of the last transaction
        self._in_flight: dict[Write, None] = {}
        self._timers = Timers()
        self._expiry_queue: list[str] = []  # ids that the current expiry check has not visited yet

    @property
    def next_deadline_ms(self) -> int | None:
        return self._timers.next_deadline_ms

    @property
    def completion_retries(self) -> int:
        """Transactions whose last record could not be written and is tried again."""
        return len(self._timers) - (TIMEOUTS in self._timers) - (EXPIRY in self._timers) - len(self._waiting)

    @property
    def contents(self) -> str:
        return f"{len(self._transactions)} transactional ids"

    # --- loading and unloading ---

    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None:
        """Replays the next record of the log. Raises CorruptRecordError without changing the state."""
        transactional_id = read_key(key)
        if transactional_id is None:
            return  # written by a newer version
        if value is None:
            self._transactions.pop(transactional_id, None)
        else:
            self._transactions[transactional_id] = Transaction(
                transactional_id, read_value(value), may_be_outdated=True
            )

    def replayed(self) -> list[tuple[str, TransactionMetadata]]:
        """All transactional ids with their state, before the end of the loading."""
        return [(name, transaction.metadata) for name, transaction in self._transactions.items()]

    def finish_loading(self, monotonic_ms: int) -> Decision:
        """Ends the loading, and starts the timeouts of open transactions.

        Transactions whose decision is committed get their markers now.
        """
        self.is_loaded = True
        call = Call(self, monotonic_ms)
        for transaction in self._transactions.values():
            if transaction.metadata.state is ONGOING:
                self._start_timeout(transaction, call)
            elif transaction.metadata.state in PREPARED:
                with isolated("end of transactional id %r", transaction.transactional_id):
                    call.write_markers(transaction)
        self._schedule_checks(monotonic_ms)
        return call

    def unload(self, error: KafkaError | None = None) -> Decision:
        """Unloads the shard, because this broker is no longer the coordinator.

        Waiting requests get `error`, by default NOT_COORDINATOR.
        """
        error = error or NotCoordinatorError(f"partition {self.partition} of the transactions topic has another leader")
        tickets = [write.ticket for write in self._in_flight if isinstance(write, Transition) and write.ticket]
        tickets += [request.ticket for request in self._waiting.values()]
        self.is_loaded = False
        self._clear()
        call = Call(self, 0)
        for ticket in tickets:
            call.respond(ticket, error)
        return call

    # --- requests ---

    def init_producer_id(
        self, ticket: Ticket, request: InitRequest, new_producer_id: Callable[[], int], monotonic_ms: int
    ) -> Decision:
        """Gives the producer its id with a new epoch, which fences older producers."""
        call = Call(self, monotonic_ms)
        try:
            self._check(request.transactional_id)
            if not 0 < request.timeout_ms <= self.config.max_timeout_ms:
                raise InvalidTransactionTimeoutError(
                    f"transaction.timeout.ms={request.timeout_ms} is not between 1 and {self.config.max_timeout_ms}"
                )
            transaction = self._transactions.get(request.transactional_id)
            if transaction is None:
                metadata = created(new_producer_id(), request.timeout_ms, call.now_ms)
                transaction = self._transactions[request.transactional_id] = Transaction(
                    request.transactional_id, metadata
                )
                self._schedule_checks(monotonic_ms)
            self._initialize(transaction, request, new_producer_id, call, ticket)
        except KafkaError as error:
            call.respond(ticket, error)
        return call

    def _initialize(
        self,
        transaction: Transaction,
        request: InitRequest,
        new_producer_id: Callable[[], int],
        call: Call,
        ticket: Ticket,
    ) -> None:
        _check_not_busy(transaction)
        if transaction.may_be_outdated:
            self._catch_up_with_partitions(transaction, call)
        metadata, expected = transaction.metadata, request.expected
        if expected is not None and not metadata.is_continued_by(expected):
            raise ProducerFencedError(f"{request.transactional_id!r} does not belong to producer {expected.id}")
        if metadata.state is ONGOING:
            # Abort the open transaction first. The producer repeats InitProducerId until the abort is complete.
            aborting = ConcurrentTransactionsError("the last transaction is being aborted")
            call.fence_and_abort(transaction, ticket, aborting, reason="its producer was initialized again")
            return
        if metadata.needs_new_producer_id(expected):
            following = metadata.with_new_producer_id(new_producer_id(), expected, request.timeout_ms, call.now_ms)
        else:
            following = metadata.with_next_epoch(expected, request.timeout_ms, call.now_ms)
        call.change(transaction, following, ticket, following.producer)
        if expected is None and metadata.producer_epoch != NO_PRODUCER_EPOCH:
            logger.info(
                "transactional id %r: new producer, the previous one is fenced, producer_id=%d producer_epoch=%d",
                transaction.transactional_id,
                *following.producer,
            )

    def _catch_up_with_partitions(self, transaction: Transaction, call: Call) -> None:
        """Takes over an epoch and an open transaction that only the partitions have, after a power cut or a restore.

        Otherwise the next producer would get an epoch again, and its first batches would count as duplicates.
        """
        transaction.may_be_outdated = False
        if self._find_producer is None:
            return
        metadata = transaction.metadata
        found = self._find_producer(metadata.producer_id)
        if found.epoch > metadata.producer_epoch:
            metadata = metadata._replace(producer_epoch=found.epoch, previous_producer_epoch=NO_PRODUCER_EPOCH)
        if not found.open_partitions <= metadata.partitions:
            metadata = metadata.with_partitions(found.open_partitions, call.now_ms)
        if metadata is not transaction.metadata:
            message = "transactional id %r: the partitions are ahead of the coordinator, producer_epoch=%d"
            logger.warning(message, transaction.transactional_id, metadata.producer_epoch)
            transaction.metadata = metadata
            if metadata.state is ONGOING:
                self._start_timeout(transaction, call)

    def add_partitions(
        self,
        ticket: Ticket,
        transactional_id: str,
        producer: ProducerEpoch,
        partitions: PartitionSet,
        monotonic_ms: int,
        *,
        max_wait_ms: int = 0,
    ) -> Decision:
        """Adds partitions to the transaction, and starts one if there is none.

        While the last transaction is being ended, one request waits for `max_wait_ms` at most. It is then handled as if
        it had just arrived.
        """
        call = Call(self, monotonic_ms)
        transaction = self._transactions.get(transactional_id) if self.is_loaded else None
        is_ending = transaction is not None and transaction.metadata.state in PREPARED
        if is_ending and max_wait_ms > 0 and transactional_id not in self._waiting:
            self._waiting[transactional_id] = PartitionsToAdd(ticket, producer, partitions)
            self._timers.set((WAIT, transactional_id), monotonic_ms + max_wait_ms)
        else:
            self._add_partitions(transactional_id, ticket, producer, partitions, call)
        return call

    def _add_partitions(
        self, transactional_id: str, ticket: Ticket, producer: ProducerEpoch, partitions: PartitionSet, call: Call
    ) -> None:
        try:
            _check_not_busy(self._transactions.get(transactional_id) if self.is_loaded else None)
            transaction = self._of_producer(transactional_id, producer)
            metadata = transaction.metadata
            if metadata.state is ONGOING and partitions <= metadata.partitions:
                call.respond(ticket, None)
            else:
                call.change(transaction, metadata.with_partitions(partitions, call.now_ms), ticket, None)
        except KafkaError as error:
            call.respond(ticket, error)

    def _end_wait(self, transactional_id: str, call: Call) -> None:
        request = self._waiting.pop(transactional_id, None)
        if request is not None:
            self._timers.cancel((WAIT, transactional_id))
            self._add_partitions(transactional_id, *request, call)

    def added_partitions(self, transactional_id: str, producer: tuple[int, int]) -> PartitionSet:
        """The partitions of the producer's open transaction. Empty if it has none."""
        transaction = self._transactions.get(transactional_id) if self.is_loaded else None
        if transaction is None:
            return NO_PARTITIONS
        metadata = transaction.metadata
        is_open = metadata.state is ONGOING and (metadata.producer_id, metadata.producer_epoch) == producer
        return metadata.partitions if is_open else NO_PARTITIONS

    def verify_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: PartitionSet
    ) -> PartitionSet:
        """Returns those of `partitions` that do not belong to the transaction (KIP-890). Raises KafkaError."""
        metadata = self._of_producer(transactional_id, producer).metadata
        if metadata.state in PREPARED:
            raise ConcurrentTransactionsError("the transaction is being ended")
        return partitions - metadata.partitions

    def end_transaction(
        self, ticket: Ticket, transactional_id: str, producer: ProducerEpoch, *, commit: bool, monotonic_ms: int
    ) -> Decision:
        call = Call(self, monotonic_ms)
        try:
            transaction = self._of_producer(transactional_id, producer)
            _check_not_writing(transaction)
            state = transaction.metadata.state
            if state is ONGOING:
                call.change(transaction, transaction.metadata.ended(commit=commit, now_ms=call.now_ms), ticket, None)
            elif state is EMPTY or commit != (state in (PREPARE_COMMIT, COMPLETE_COMMIT)):
                decision = "commit" if commit else "abort"
                raise InvalidTxnStateError(f"{transactional_id!r} is in state {state.value} and cannot {decision}")
            elif state in PREPARED:
                raise ConcurrentTransactionsError("the transaction is being ended")
            else:
                call.respond(ticket, None)  # repeated request
        except KafkaError as error:
            call.respond(ticket, error)
        return call

    def end_and_continue(
        self,
        ticket: Ticket,
        transactional_id: str,
        producer: ProducerEpoch,
        new_producer_id: Callable[[], int],
        *,
        commit: bool,
        monotonic_ms: int,
    ) -> Decision:
        """Ends a transaction of version 2. The response has the producer's epoch for the next transaction. An abort is
        allowed without a transaction, because the producer does not know whether its first batch has arrived."""
        call = Call(self, monotonic_ms)
        try:
            self._check(transactional_id)
            transaction = self._transactions.get(transactional_id)
            _check_not_busy(transaction)
            if transaction is not None and transaction.has_failed_fence:
                # The producer may continue when the abort is written, so it is not fenced.
                raise ConcurrentTransactionsError("the transaction is being aborted")
            if transaction is not None and transaction.metadata.was_ended_by(producer):
                call.respond(ticket, _result_of_repeated_end(transaction, commit=commit))
                return call
            transaction = self._of_producer(transactional_id, producer)
            metadata = transaction.metadata
            if commit and metadata.state is not ONGOING:
                raise InvalidTxnStateError(f"{transactional_id!r} is in state {metadata.state.value} and cannot commit")
            next_id = new_producer_id() if metadata.is_epoch_exhausted else NO_PRODUCER_ID
            following = metadata.ended_with_next_epoch(commit=commit, next_producer_id=next_id, now_ms=call.now_ms)
            call.change(transaction, following, ticket, following.next_producer)
        except KafkaError as error:
            call.respond(ticket, error)
        return call

    def on_marked(
        self, transactional_id: str, producer: ProducerEpoch, partitions: PartitionSet, monotonic_ms: int
    ) -> Decision:
        """Records that the markers in `partitions` are committed, or the partitions are deleted."""
        call = Call(self, monotonic_ms)
        transaction = self._transactions.get(transactional_id)
        if transaction is not None and transaction.write is None:
            metadata = transaction.metadata
            if metadata.state in PREPARED and metadata.producer == producer:
                transaction.metadata = metadata._replace(partitions=metadata.partitions - partitions)
                call.complete_if_marked(transaction)
        return call

    # --- tools ---

    def describe(self, transactional_id: str) -> TransactionMetadata:
        """The state of a transactional id. Raises KafkaError."""
        self._check(transactional_id)
        transaction = self._transactions.get(transactional_id)
        if transaction is None or isinstance(transaction.write, Expiry):
            raise TransactionalIdNotFoundError(f"there is no transactional id {transactional_id!r}")
        return transaction.metadata

    def listed(self) -> list[tuple[str, TransactionMetadata]]:
        """All transactional ids with their state. Raises KafkaError."""
        self._check_loaded()
        return [
            (transaction.transactional_id, transaction.metadata)
            for transaction in self._transactions.values()
            if not isinstance(transaction.write, Expiry)
        ]

    # --- writes ---

    def on_committed(self, write: Write, *, base_offset: int, monotonic_ms: int) -> Decision:
        call = Call(self, monotonic_ms)
        if not self._ends(write):
            return call
        if isinstance(write, Expiry):
            for transaction in write.transactions:
                del self._transactions[transaction.transactional_id]
            logger.info(
                "%d transactional ids expired, first=%r",
                len(write.transactions),
                write.transactions[0].transactional_id,
            )
        elif isinstance(write, Transition):
            transaction = write.transaction
            transaction.metadata, transaction.write = write.metadata, None
            call.respond(write.ticket, write.result)
            self._follow_up(transaction, call)
        return call

    def _follow_up(self, transaction: Transaction, call: Call) -> None:
        state = transaction.metadata.state
        if state is not ONGOING:
            self._ongoing.pop(transaction.transactional_id, None)
        elif transaction.transactional_id not in self._ongoing:
            self._start_timeout(transaction, call)
        if state in PREPARED:
            transaction.has_failed_fence = False
            call.write_markers(transaction)
        elif self._waiting:
            self._end_wait(transaction.transactional_id, call)

    def on_append_failed(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision:
        """Fails `write` with `error`, an error of the log. Clients get the matching error of a coordinator."""
        call = Call(self, monotonic_ms)
        if not self._ends(write):
            return call
        if isinstance(write, Expiry):
            for transaction in write.transactions:
                transaction.write = None
        elif isinstance(write, Transition):
            transaction = write.transaction
            transaction.write = None
            if write.is_fence:
                transaction.has_failed_fence = True
                transaction.metadata = transaction.metadata._replace(producer_epoch=write.metadata.producer_epoch)
            if write.metadata.state in (COMPLETE_COMMIT, COMPLETE_ABORT):
                self._timers.set((COMPLETION, transaction.transactional_id), monotonic_ms + COMPLETION_RETRY_MS)
            if transaction.metadata.producer_epoch == NO_PRODUCER_EPOCH:
                del self._transactions[transaction.transactional_id]  # it was never written
            call.respond(write.ticket, _append_error(error))
        return call

    def _ends(self, write: Write) -> bool:
        """Removes `write` from those in flight. False for a write from before the shard was unloaded."""
        if write not in self._in_flight:
            return False
        del self._in_flight[write]
        return True

    # --- time ---

    def tick(self, monotonic_ms: int) -> Decision:
        call = Call(self, monotonic_ms)
        while (key := self._timers.pop_due(monotonic_ms)) is not None:
            with isolated("timer %r of the transaction coordinator", key):
                self._on_deadline(key, call)
        self._schedule_checks(monotonic_ms)
        return call

    def _on_deadline(self, key: Key, call: Call) -> None:
        if key == TIMEOUTS:
            self._abort_timed_out(call)
        elif key == EXPIRY:
            self._run_expiry_step(call)
        elif key[0] == WAIT:
            self._end_wait(key[1], call)
        elif (transaction := self._transactions.get(key[1])) is not None and transaction.write is None:
            call.complete_if_marked(transaction)

    def can_time_out(self, transactional_id: str) -> bool:
        transaction = self._ongoing.get(transactional_id)
        return transaction is not None and transaction.write is None

    def time_out(self, transactional_id: str, monotonic_ms: int) -> Decision:
        """Lets the deadline pass now if `can_time_out`, for kstore.testing."""
        call = Call(self, monotonic_ms)
        self._ongoing[transactional_id].deadline_ms = monotonic_ms - 1
        self._abort_timed_out(call)
        return call

    def _start_timeout(self, transaction: Transaction, call: Call) -> None:
        """Sets the deadline of an open transaction.

        The deadline uses the monotonic clock, because a wall clock that is set back would delay the abort. Wall time is
        used only for the time before this call.
        """
        elapsed_ms = max(0, call.now_ms - transaction.metadata.start_ms)
        transaction.deadline_ms = call.monotonic_ms + transaction.metadata.timeout_ms - elapsed_ms
        self._ongoing[transaction.transactional_id] = transaction
        self._schedule_checks(call.monotonic_ms)

    def _abort_timed_out(self, call: Call) -> None:
        """Aborts open transactions that are past their deadline (rule transaction-timeout)."""
        timed_out = [
            transaction
            for transaction in self._ongoing.values()
            if transaction.write is None and transaction.deadline_ms < call.monotonic_ms
        ]
        for transaction in timed_out[:TIMEOUTS_PER_STEP]:
            with isolated("abort of transactional id %r", transaction.transactional_id):
                reason = f"transaction.timeout.ms={transaction.metadata.timeout_ms} has passed"
                call.fence_and_abort(transaction, None, None, reason=reason)
            if transaction.write is None:
                # Let the other transactions go first, because this one has failed.
                transaction.deadline_ms = call.monotonic_ms + self.config.timeout_check_interval_ms
        if len(timed_out) > TIMEOUTS_PER_STEP:
            self._timers.set(TIMEOUTS, call.monotonic_ms + NEXT_STEP_MS)
        elif self._ongoing:
            # Consumers wait behind an open transaction, so the next check comes early if a deadline is near.
            due_ms = min(transaction.deadline_ms for transaction in self._ongoing.values()) + 1
            delay_ms = min(max(due_ms - call.monotonic_ms, MIN_TIMEOUT_CHECK_MS), self.config.timeout_check_interval_ms)
            self._timers.set(TIMEOUTS, call.monotonic_ms + delay_ms)

    def _run_expiry_step(self, call: Call) -> None:
        """Deletes ids that had no transaction for `transactional.id.expiration.ms`."""
        if not self._expiry_queue:
            self._expiry_queue = list(self._transactions)
        expired = []
        for transactional_id in self._expiry_queue[-IDS_PER_EXPIRY_STEP:]:
            transaction = self._transactions.get(transactional_id)
            if transaction is not None and transaction.write is None and self._is_expired(transaction, call.now_ms):
                expired.append(transaction)
        del self._expiry_queue[-IDS_PER_EXPIRY_STEP:]
        while expired:
            size = 0
            records = []
            for transaction in expired:
                records.append(transaction_tombstone(transaction.transactional_id))
                size += len(records[-1][0])
                if size > TOMBSTONE_BYTES:
                    break
            write = Expiry(expired[: len(records)], records)
            for transaction in write.transactions:
                transaction.write = write
            call.write(write)
            del expired[: len(records)]
        if self._expiry_queue:
            self._timers.set(EXPIRY, call.monotonic_ms + NEXT_STEP_MS)

    def _is_expired(self, transaction: Transaction, now_ms: int) -> bool:
        metadata = transaction.metadata
        is_idle = metadata.state in (EMPTY, COMPLETE_COMMIT, COMPLETE_ABORT)
        return is_idle and metadata.update_ms <= now_ms - self.config.id_expiration_ms

    def _schedule_checks(self, monotonic_ms: int) -> None:
        """Schedules the checks for timed-out transactions and for expired ids, each only if it has something to
        check."""
        if self._ongoing and TIMEOUTS not in self._timers:
            self._timers.set(TIMEOUTS, monotonic_ms + self.config.timeout_check_interval_ms)
        if self._transactions and EXPIRY not in self._timers:
            self._timers.set(EXPIRY, monotonic_ms + self.config.expiry_check_interval_ms)

    # --- checks ---

    def _check(self, transactional_id: str) -> None:
        if not transactional_id:
            raise InvalidRequestError("the transactional id is empty")
        if is_too_long(transactional_id):
            raise InvalidRequestError(f"the transactional id is too long: {len(transactional_id)} characters")
        self._check_loaded()

    def _check_loaded(self) -> None:
        if self.failure is not None:
            raise type(self.failure)(str(self.failure))  # a new exception, because a raised one keeps its traceback
        if not self.is_loaded:
            raise CoordinatorLoadInProgressError(f"partition {self.partition} of the topic is being loaded")

    def _of_producer(self, transactional_id: str, producer: ProducerEpoch) -> Transaction:
        transaction = self._transactions.get(transactional_id) if self.is_loaded else None
        if transaction is None:
            self._check(transactional_id)
        elif transaction.metadata.next_producer_id == producer.id != NO_PRODUCER_ID:
            raise ConcurrentTransactionsError("the last transaction of the previous producer id is being ended")
        if transaction is None or transaction.metadata.producer_id != producer.id:
            raise InvalidProducerIdMappingError(f"producer {producer.id} does not belong to {transactional_id!r}")
        if transaction.metadata.producer_epoch != producer.epoch:
            raise ProducerFencedError(
                f"{transactional_id!r} has producer epoch {transaction.metadata.producer_epoch}, not {producer.epoch}"
            )
        if producer.epoch > LAST_EPOCH_OF_PRODUCERS:
            raise ProducerFencedError(f"epoch {producer.epoch} of {transactional_id!r} is reserved for the coordinator")
        return transaction


class Call(Decision):
    """Collects what one call of a shard decides."""

    __slots__ = ("_shard", "monotonic_ms", "now_ms")

    def __init__(self, shard: TransactionShard, monotonic_ms: int) -> None:
        self._shard = shard
        self.monotonic_ms = monotonic_ms
        self.now_ms = monotonic_ms + shard.wall_offset_ms
        self.responses, self.writes, self.markers = [], [], []

    def respond(self, ticket: Ticket | None, result: Result | KafkaError) -> None:
        """Adds a response to the decision. Does nothing if `ticket` is None."""
        if ticket is not None:
            self.responses.append((ticket, result))

    def write(self, write: Write) -> None:
        self._shard._in_flight[write] = None
        self.writes.append(write)

    def change(
        self,
        transaction: Transaction,
        metadata: TransactionMetadata,
        ticket: Ticket | None,
        result: Result | KafkaError,
        *,
        is_fence: bool = False,
    ) -> None:
        """Writes the next state. The request gets `result` when it is committed."""
        record = transaction_record(transaction.transactional_id, metadata, min(1, self._shard.version()))
        write = Transition(transaction, record, metadata, ticket=ticket, result=result, is_fence=is_fence)
        transaction.write = write
        self.write(write)

    def fence_and_abort(
        self, transaction: Transaction, ticket: Ticket | None, result: Result | KafkaError, *, reason: str
    ) -> None:
        """Aborts the transaction with a higher epoch, so that its producer can write no more (rule
        transaction-fencing)."""
        metadata = transaction.metadata
        if not transaction.has_failed_fence:
            metadata = metadata.with_fenced_producer()
        following = metadata.ended(commit=False, now_ms=self.now_ms)
        if self._shard.version() >= EPOCH_PER_TRANSACTION:
            # The producer may continue after an abort, because the new epoch keeps out its late batches.
            following = following.with_continuing_producer()
        self.change(transaction, following, ticket, result, is_fence=True)
        if not transaction.has_failed_fence:
            logger.info(
                "transactional id %r: transaction aborted and producer fenced because %s, producer_id=%d"
                " producer_epoch=%d",
                transaction.transactional_id,
                reason,
                *transaction.metadata.producer,
            )

    def write_markers(self, transaction: Transaction) -> None:
        metadata = transaction.metadata
        if metadata.partitions:
            is_commit = metadata.state is PREPARE_COMMIT
            self.markers.append(
                Markers(
                    transaction.transactional_id, metadata.producer, is_commit, metadata.partitions, metadata.version
                )
            )
        self.complete_if_marked(transaction)

    def complete_if_marked(self, transaction: Transaction) -> None:
        if transaction.metadata.state in PREPARED and not transaction.metadata.partitions:
            self.change(transaction, transaction.metadata.completed(self.now_ms), None, None)


def _result_of_repeated_end(transaction: Transaction, *, commit: bool) -> ProducerEpoch:
    """The response to a producer that repeats EndTxn, because it missed the first response."""
    metadata = transaction.metadata
    if commit and metadata.state is COMPLETE_ABORT:
        # The transaction has timed out. Kafka Streams recovers from this error, but not from the next (KAFKA-20785).
        raise ProducerFencedError(f"the transaction of {transaction.transactional_id!r} was aborted")
    if commit != (metadata.state is COMPLETE_COMMIT):
        raise InvalidTxnStateError(f"{transaction.transactional_id!r} is in state {metadata.state.value} already")
    if metadata.producer_epoch > LAST_EPOCH_OF_PRODUCERS:
        raise ProducerFencedError("the epochs are exhausted: the producer has to be initialized again")
    return metadata.producer


def _check_not_writing(transaction: Transaction) -> None:
    if transaction.write is not None:
        raise ConcurrentTransactionsError("the last step of the transaction is being written")


def _check_not_busy(transaction: Transaction | None) -> None:
    """Makes the producer repeat its request while a record or the markers are being written. A final error would
    depend on a state that is about to change (TransactionMetadata.pendingTransitionInProgress)."""
    if transaction is None:
        return
    _check_not_writing(transaction)
    if transaction.metadata.state in PREPARED:
        raise ConcurrentTransactionsError("the last transaction is being ended")


def _append_error(error: KafkaError) -> KafkaError:
    if isinstance(error, (MessageTooLargeError, RecordListTooLargeError)):
        return UnknownServerError(f"the state of the transaction is too large: {error}")
    return coordinator_error(error)
