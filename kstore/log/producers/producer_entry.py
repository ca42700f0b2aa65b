"""State of one producer in one partition: epoch, last five batches, open transaction (ProducerStateEntry.java,
BatchMetadata.java, TxnMetadata.java)."""

from typing import NamedTuple

from kstore._native.log.producer_batches import BatchMetadata, ProducerBatches
from kstore.model import NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP

MAX_SEQUENCE = 2**31 - 1


class OpenTxn:
    """A transaction that holds back the last stable offset. `last_offset` is the offset of its marker, -1 while it is
    open. The segment and position of its first batch are -1 if they are unknown."""

    __slots__ = ("first_offset", "last_offset", "position", "producer_id", "segment_base_offset")

    def __init__(self, producer_id: int, first_offset: int, segment_base_offset: int = -1, position: int = -1) -> None:
        self.producer_id = producer_id
        self.first_offset = first_offset
        self.segment_base_offset = segment_base_offset
        self.position = position
        self.last_offset = -1

    def without_position(self) -> "OpenTxn":
        """The same transaction, for another log that has its records at other positions."""
        txn = OpenTxn(self.producer_id, self.first_offset)
        txn.last_offset = self.last_offset
        return txn


class CompletedTxn(NamedTuple):
    producer_id: int
    first_offset: int
    last_offset: int
    is_aborted: bool


class ProducerEntry(ProducerBatches):
    """One producer. `epoch` is -1 if it is unknown. `current_txn_first_offset` is -1 without an open transaction.

    `last_timestamp` is the broker's time of the last batch or marker. Kafka takes the timestamp of the records, and so
    forgets at once a producer that copies old ones.
    """

    __slots__ = ("coordinator_epoch", "last_marker_offset", "producer_id")

    def __init__(
        self,
        producer_id: int,
        epoch: int = NO_PRODUCER_EPOCH,
        coordinator_epoch: int = -1,
        last_timestamp: int = NO_TIMESTAMP,
        current_txn_first_offset: int = -1,
    ) -> None:
        self.producer_id = producer_id
        self.epoch = epoch
        self.coordinator_epoch = coordinator_epoch
        self.last_timestamp = last_timestamp
        self.current_txn_first_offset = current_txn_first_offset
        self.batches: list[BatchMetadata] = []
        # The offset of the last marker since the log was loaded. It changes when a transaction ends.
        self.last_marker_offset = -1

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE

    @property
    def last_offset(self) -> int:
        return self.batches[-1].last_offset if self.batches else -1

    @property
    def last_offset_delta(self) -> int:
        return self.batches[-1].offset_delta if self.batches else 0

    def set_epoch(self, epoch: int) -> None:
        if self.epoch != epoch:
            self.batches.clear()
            self.epoch = epoch
