"""State of one producer in one partition: epoch, last five batches, open transaction (ProducerStateEntry.java,
BatchMetadata.java, TxnMetadata.java)."""

from typing import NamedTuple

from kstore._native.log.producers import ProducerEntry as ProducerEntry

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
