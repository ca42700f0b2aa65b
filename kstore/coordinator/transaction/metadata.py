"""State of one transactional id, and the state that follows from each request.

Empty                            initialized; no transaction since
Ongoing                          has partitions
PrepareCommit, PrepareAbort      the decision is made, and markers are being written to the partitions
CompleteCommit, CompleteAbort    all markers are written

The epoch of the producer fences older producers with the same transactional id: each initialization raises it, and so
does an abort that the producer did not ask for (TransactionMetadata.scala; KIP-98, KIP-360).
"""

from enum import Enum
from typing import NamedTuple

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import EPOCH_PER_TRANSACTION, ProducerEpoch
from kstore.errors import ProducerFencedError
from kstore.model import NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_TIMESTAMP

# The highest epoch that a producer gets. The one above it is reserved, so that the coordinator can fence that producer.
LAST_EPOCH_OF_PRODUCERS = 32766


class TransactionState(Enum):
    EMPTY = "Empty"
    ONGOING = "Ongoing"
    PREPARE_COMMIT = "PrepareCommit"
    PREPARE_ABORT = "PrepareAbort"
    COMPLETE_COMMIT = "CompleteCommit"
    COMPLETE_ABORT = "CompleteAbort"

    __hash__ = object.__hash__  # that of Enum is written in Python


EMPTY = TransactionState.EMPTY
ONGOING = TransactionState.ONGOING
PREPARE_COMMIT = TransactionState.PREPARE_COMMIT
PREPARE_ABORT = TransactionState.PREPARE_ABORT
COMPLETE_COMMIT = TransactionState.COMPLETE_COMMIT
COMPLETE_ABORT = TransactionState.COMPLETE_ABORT

# The states of a transaction that is being ended.
PREPARED = PREPARE_COMMIT, PREPARE_ABORT
NO_PARTITIONS = PartitionSet()


class TransactionMetadata(NamedTuple):
    """Content of a record of `__transaction_state`, and the previous epoch of the producer, which is only in memory."""

    producer_id: int
    producer_epoch: int
    timeout_ms: int
    state: TransactionState
    partitions: PartitionSet  # the partitions that have no marker yet
    start_ms: int  # start of the transaction
    update_ms: int
    previous_producer_id: int = NO_PRODUCER_ID
    previous_producer_epoch: int = NO_PRODUCER_EPOCH
    # Since version 2 the producer gets a new epoch with the end of each transaction, or a new id if the epochs are
    # exhausted (KIP-890). `next_producer_id` counts when all markers are written.
    version: int = 0  # transaction version of the last transaction
    next_producer_id: int = NO_PRODUCER_ID

    @property
    def producer(self) -> ProducerEpoch:
        return ProducerEpoch(self.producer_id, self.producer_epoch)

    @property
    def is_epoch_exhausted(self) -> bool:
        return self.producer_epoch >= LAST_EPOCH_OF_PRODUCERS

    def is_continued_by(self, expected: ProducerEpoch) -> bool:
        """True if a producer that names its own id and epoch may go on (KIP-360). It may have missed the response that
        replaced its id because the epochs were exhausted."""
        return (
            self.producer_epoch == NO_PRODUCER_EPOCH
            or expected.id == self.producer_id
            or (expected.id == self.previous_producer_id and expected.epoch >= LAST_EPOCH_OF_PRODUCERS)
        )

    def needs_new_producer_id(self, expected: ProducerEpoch | None) -> bool:
        """True if no epoch is left for the producer, unless it only repeats a request."""
        if expected is None or expected.epoch == self.producer_epoch:
            return self.is_epoch_exhausted
        # A producer with the previous epoch needs a new id only if the abort that fenced it has used the last epoch.
        return self.producer_epoch > LAST_EPOCH_OF_PRODUCERS and expected.epoch == self.previous_producer_epoch

    def with_next_epoch(self, expected: ProducerEpoch | None, timeout_ms: int, now_ms: int) -> TransactionMetadata:
        """The state after InitProducerId, with the next producer epoch.

        Raises ProducerFencedError if `expected` is older than the last two epochs.
        """
        epoch, previous_epoch = self.producer_epoch + 1, NO_PRODUCER_EPOCH
        if expected is not None:
            if self.producer_epoch in (NO_PRODUCER_EPOCH, expected.epoch):
                previous_epoch = self.producer_epoch
            elif expected.epoch == self.previous_producer_epoch:
                # Keep the epoch, because the producer repeats a request whose response it missed. Another producer
                # would have cleared the previous epoch.
                epoch, previous_epoch = self.producer_epoch, self.previous_producer_epoch
            else:
                raise ProducerFencedError(f"the producer has epoch {expected.epoch}, not {self.producer_epoch}")
        return self._initialized(self.producer_id, epoch, previous_epoch, timeout_ms, now_ms)

    def with_new_producer_id(
        self, producer_id: int, expected: ProducerEpoch | None, timeout_ms: int, now_ms: int
    ) -> TransactionMetadata:
        previous_epoch = NO_PRODUCER_EPOCH if expected is None else expected.epoch
        return self._initialized(producer_id, 0, previous_epoch, timeout_ms, now_ms)

    def _initialized(
        self, producer_id: int, epoch: int, previous_epoch: int, timeout_ms: int, now_ms: int
    ) -> TransactionMetadata:
        return TransactionMetadata(
            producer_id=producer_id,
            producer_epoch=epoch,
            timeout_ms=timeout_ms,
            state=EMPTY,
            partitions=NO_PARTITIONS,
            start_ms=NO_TIMESTAMP,
            update_ms=now_ms,
            previous_producer_id=self.producer_id,
            previous_producer_epoch=previous_epoch,
            version=self.version,
        )

    def with_partitions(self, partitions: PartitionSet, now_ms: int) -> TransactionMetadata:
        # `_replace` would take twice as long, and a transaction may have hundreds of additions.
        return TransactionMetadata(
            self.producer_id,
            self.producer_epoch,
            self.timeout_ms,
            ONGOING,
            self.partitions | partitions,
            self.start_ms if self.state is ONGOING else now_ms,
            now_ms,
            self.previous_producer_id,
            self.previous_producer_epoch,
            self.version,
            self.next_producer_id,
        )

    def ended(self, *, commit: bool, now_ms: int) -> TransactionMetadata:
        return self._replace(state=PREPARE_COMMIT if commit else PREPARE_ABORT, update_ms=now_ms, version=0)

    def ended_with_next_epoch(self, *, commit: bool, next_producer_id: int, now_ms: int) -> TransactionMetadata:
        """The state after EndTxn in transaction version 2.

        The markers have the next epoch, which fences late batches of this transaction.
        """
        return self._replace(
            state=PREPARE_COMMIT if commit else PREPARE_ABORT,
            producer_epoch=self.producer_epoch + 1,
            previous_producer_epoch=self.producer_epoch,
            next_producer_id=next_producer_id,
            start_ms=self.start_ms if self.state is ONGOING else now_ms,
            update_ms=now_ms,
            version=EPOCH_PER_TRANSACTION,
        )

    @property
    def next_producer(self) -> ProducerEpoch:
        """The producer of the next transaction."""
        return self.producer if self.next_producer_id == NO_PRODUCER_ID else ProducerEpoch(self.next_producer_id, 0)

    def was_ended_by(self, producer: ProducerEpoch) -> bool:
        """True if `producer` has ended the last transaction in version 2, and has got another epoch or id since."""
        if self.version < EPOCH_PER_TRANSACTION or self.state in (EMPTY, ONGOING):
            return False
        if producer.id == self.producer_id:
            return producer.epoch + 1 == self.producer_epoch
        return producer == (self.previous_producer_id, LAST_EPOCH_OF_PRODUCERS) and self.producer_epoch == 0

    def with_fenced_producer(self) -> TransactionMetadata:
        # An earlier version may have stored an open transaction with the reserved epoch, which cannot be raised.
        epoch = min(self.producer_epoch, LAST_EPOCH_OF_PRODUCERS) + 1
        return self._replace(producer_epoch=epoch, previous_producer_epoch=NO_PRODUCER_EPOCH)

    def with_continuing_producer(self) -> TransactionMetadata:
        """The state after an abort by the coordinator in transaction version 2.

        The producer may continue with the new epoch.
        """
        return self._replace(previous_producer_epoch=self.producer_epoch - 1, version=EPOCH_PER_TRANSACTION)

    def completed(self, now_ms: int) -> TransactionMetadata:
        state = COMPLETE_COMMIT if self.state is PREPARE_COMMIT else COMPLETE_ABORT
        following = self._replace(state=state, partitions=NO_PARTITIONS, update_ms=now_ms)
        if self.next_producer_id == NO_PRODUCER_ID:
            return following
        return following._replace(
            producer_id=self.next_producer_id,
            producer_epoch=0,
            previous_producer_id=self.producer_id,
            next_producer_id=NO_PRODUCER_ID,
        )


def created(producer_id: int, timeout_ms: int, now_ms: int) -> TransactionMetadata:
    """A new transactional id. Its producer has no epoch yet."""
    return TransactionMetadata(
        producer_id=producer_id,
        producer_epoch=NO_PRODUCER_EPOCH,
        timeout_ms=timeout_ms,
        state=EMPTY,
        partitions=NO_PARTITIONS,
        start_ms=NO_TIMESTAMP,
        update_ms=now_ms,
    )
