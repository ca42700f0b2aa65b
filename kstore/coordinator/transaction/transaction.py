"""Types of a transaction shard: a transactional id, its writes, its markers, and the decision of one call."""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.coordinator.transaction.metadata import TransactionMetadata
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch, Record, Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import KafkaError


class Transaction:
    """A transactional id. While `write` is in flight, requests that would change the state have to wait."""

    __slots__ = ("deadline_ms", "has_failed_fence", "may_be_outdated", "metadata", "transactional_id", "write")

    def __init__(self, transactional_id: str, metadata: TransactionMetadata, *, may_be_outdated: bool = False) -> None:
        self.transactional_id = transactional_id
        self.metadata = metadata
        self.write: Write | None = None
        self.deadline_ms = 0  # when an open transaction is aborted, by the monotonic clock
        # The epoch was raised to fence the producer, but that could not be written. The epoch was never given to a
        # producer, so the next attempt need not raise it again.
        self.has_failed_fence = False
        # The state was loaded from the log, and has not been compared with the partitions yet.
        self.may_be_outdated = may_be_outdated


class ProducerInPartitions(NamedTuple):
    """The highest epoch of a producer id in any partition, and the partitions in which it has an open transaction."""

    epoch: int
    open_partitions: PartitionSet


# The result of a successful request: the producer id and epoch, or None.
type Result = ProducerEpoch | None


class Transition(Write):
    """Writes the next state of a transaction."""

    __slots__ = ("is_fence", "metadata", "result", "ticket", "transaction")

    def __init__(
        self,
        transaction: Transaction,
        record: Record,
        metadata: TransactionMetadata,
        *,
        ticket: Ticket | None,
        result: Result | KafkaError,
        is_fence: bool,
    ) -> None:
        super().__init__((record,))
        self.transaction = transaction
        self.metadata = metadata
        self.ticket = ticket
        self.result = result  # the response if the write succeeds
        self.is_fence = is_fence


class Expiry(Write):
    """Writes the tombstones of expired transactional ids."""

    __slots__ = ("transactions",)

    def __init__(self, transactions: Sequence[Transaction], records: Sequence[Record]) -> None:
        super().__init__(records)
        self.transactions = transactions


class PartitionsToAdd(NamedTuple):
    """A request that adds partitions to a transaction."""

    ticket: Ticket
    producer: ProducerEpoch
    partitions: PartitionSet


class Markers(NamedTuple):
    """Markers to write to `partitions`. The caller reports each partition to `TransactionShard.on_marked`, and repeats
    what fails."""

    transactional_id: str
    producer: ProducerEpoch
    is_commit: bool
    partitions: PartitionSet
    version: int  # transaction version (KIP-890)


class Decision:
    """The outcome of one call of a shard."""

    __slots__ = ("markers", "responses", "writes")

    responses: list[tuple[Ticket, Result | KafkaError]]
    writes: list[Write]
    markers: list[Markers]
