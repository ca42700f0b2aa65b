"""Checks that a partition belongs to the producer's transaction, before its first batch is appended there.

Without this check a late batch of an ended transaction would open a new one that never ends, and consumers with
`read_committed` would wait there for ever (rule transaction-verification; KIP-890, AddPartitionsToTxnManager.java).
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
    ClusterAuthorizationError,
    ConcurrentTransactionsError,
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    InvalidProducerEpochError,
    InvalidTxnStateError,
    KafkaError,
    NotCoordinatorError,
    NotEnoughReplicasError,
    OperationNotAttemptedError,
    ProducerFencedError,
    TransactionAbortableError,
    error_of,
)
from kstore.errors.frames import drop_frames
from kstore.errors.names import error_name
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator import Coordinator

if TYPE_CHECKING:
    from kstore.server.other_brokers import OtherBrokers

# Clients repeat a Produce request after these errors of the coordinator only if they get NOT_ENOUGH_REPLICAS instead.
REPEATED = (
    ConcurrentTransactionsError,
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    NotCoordinatorError,
)


def client_error(error: KafkaError, *, knows_abortable: bool) -> KafkaError:
    """The error that a Produce request gets instead of an error of the coordinator."""
    if isinstance(error, REPEATED):
        return NotEnoughReplicasError(str(error))
    if isinstance(error, ProducerFencedError):
        return InvalidProducerEpochError(str(error))
    if isinstance(error, ClusterAuthorizationError):
        return InvalidTxnStateError(str(error))  # the broker lacks the right, not the client
    if isinstance(error, TransactionAbortableError) and not knows_abortable:
        return InvalidTxnStateError(str(error))
    return error


def last_marker(partition: Partition, producer: ProducerEpoch) -> int:
    """The offset of the producer's last marker. A coordinator's response counts only while this stays the same."""
    entry = partition.log.producer_state.producers.get(producer.id)
    return -1 if entry is None else entry.last_marker_offset


class Verification:
    """The check of one partition. If another broker is the coordinator, `ask` gets its response, and `check` is called
    just before the batch is appended, because a marker may end the transaction at any time."""

    def __init__(
        self, partition: Partition, transactional_id: str, producer: ProducerEpoch, *, knows_abortable: bool
    ) -> None:
        self.partition = partition
        self.transactional_id = transactional_id
        self.producer = producer
        self._knows_abortable = knows_abortable
        self.response: KafkaError | int | None = None  # of the other broker: an error code, or why there is none
        self.marker_before = -1

    def start(self, coordinator: Coordinator[Any]) -> None:
        """Asks this broker's coordinator.

        Raises KafkaError if the partition does not belong to the transaction, and NotCoordinatorError if another broker
        has to be asked.
        """
        asked = PartitionSet([self.partition.topic_partition])
        try:
            runner = coordinator.runner_for(self.transactional_id)
            missing = runner.ask(lambda shard, _: shard.verify_partitions(self.transactional_id, self.producer, asked))
        except NotCoordinatorError:
            raise
        except KafkaError as error:
            raise client_error(error, knows_abortable=self._knows_abortable) from None
        self._check_code(TransactionAbortableError.code if missing else NONE)

    def check(self) -> None:
        """Raises KafkaError if the partition does not belong to the transaction, or if that has ended meanwhile."""
        assert self.response is not None, "the other broker was not asked"
        if isinstance(self.response, KafkaError):
            raise client_error(self.response, knows_abortable=self._knows_abortable)
        self._check_code(self.response)
        if last_marker(self.partition, self.producer) != self.marker_before:
            raise InvalidTxnStateError("the transaction ended while it was being verified")

    def _check_code(self, code: int) -> None:
        if code != NONE:
            message = f"{self.partition.topic_partition}, {self.transactional_id!r}: {error_name(code)}"
            raise client_error(error_of(code, message), knows_abortable=self._knows_abortable)


async def ask(others: OtherBrokers, coordinator: TopicPartition, verifications: Sequence[Verification]) -> None:
    """Asks the leader of `coordinator` about all partitions of one transactional id at once."""
    by_producer: dict[ProducerEpoch, list[Verification]] = {}
    for each in verifications:
        each.marker_before = last_marker(each.partition, each.producer)
        by_producer.setdefault(each.producer, []).append(each)
    for group in by_producer.values():
        while group:
            await _ask_about(others, coordinator, group)
            # Ask again about the partitions that the coordinator did not attempt because another one was unknown.
            not_attempted = [each for each in group if each.response == OperationNotAttemptedError.code]
            group = not_attempted if len(not_attempted) < len(group) else []


async def _ask_about(others: OtherBrokers, coordinator: TopicPartition, group: list[Verification]) -> None:
    keys = [each.partition.topic_partition for each in group]
    try:
        codes = await others.add_partitions(
            coordinator, group[0].transactional_id, group[0].producer, keys, verify_only=True
        )
    except KafkaError as error:
        for each in group:
            each.response = drop_frames(error)
    else:
        for key, each in zip(keys, group, strict=True):
            each.response = codes[key]
