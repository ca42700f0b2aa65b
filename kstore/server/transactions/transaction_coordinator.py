"""Transaction coordinator (TransactionCoordinator.scala)."""

from collections.abc import Collection, Iterator, Sequence
from typing import TYPE_CHECKING

from kstore.errors import NONE, KafkaError, NotCoordinatorError
from kstore.model import TRANSACTIONS_TOPIC, TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator import Coordinator
from kstore.server.coordinators.internal_topic import InternalTopic
from kstore.server.coordinators.marker_connections import MarkerConnections

if TYPE_CHECKING:
    from kstore.coordinator.transaction.metadata import TransactionMetadata
    from kstore.coordinator.writes import ProducerEpoch
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator
    from kstore.server.transactions.addition import Addition
    from kstore.server.transactions.marker_repair import MarkerRepair
    from kstore.server.transactions.marker_writer import MarkerWriter
    from kstore.server.transactions.stored_producers import StoredProducers
    from kstore.server.transactions.transaction_runner import TransactionRunner
    from kstore.server.transactions.verification import Verification

TOPIC = InternalTopic(
    TRANSACTIONS_TOPIC,
    partition_count=lambda config: config.transaction_state_log_num_partitions,
    replication_factor=lambda config: config.transaction_state_log_replication_factor,
    replication_factor_key="transaction.state.log.replication.factor",
    configs=lambda config: {
        "cleanup.policy": "compact",
        "compression.type": "uncompressed",
        "min.insync.replicas": str(config.transaction_state_log_min_isr),
        "segment.bytes": str(config.transaction_state_log_segment_bytes),
        "unclean.leader.election.enable": "false",
    },
)


class TransactionCoordinator(Coordinator["TransactionRunner"]):
    def __init__(self, context: CoreContext, groups: GroupCoordinator) -> None:
        super().__init__(context, TOPIC, self._new_transaction_runner)
        self.marker_connections = MarkerConnections()
        self.verification_failures = 0
        self._groups = groups
        self._markers: MarkerWriter | None = None
        self._stored: StoredProducers | None = None
        self._repair: MarkerRepair | None = None

    def _new_transaction_runner(self, topic_partition: TopicPartition, leader_epoch: int) -> TransactionRunner:
        # Most brokers have no transactions. The modules are imported with the first one.
        from kstore.server.transactions.marker_repair import MarkerRepair
        from kstore.server.transactions.marker_writer import MarkerWriter
        from kstore.server.transactions.stored_producers import StoredProducers
        from kstore.server.transactions.transaction_runner import TransactionRunner

        if self._markers is None:
            self._markers = MarkerWriter(self._context, self._groups, self._context.other_brokers)
            if self._context.other_brokers is None:
                self._stored = StoredProducers(self._context.replicas)
                self._repair = MarkerRepair(self._context, self._groups)
        return TransactionRunner(
            self._context, self._markers, self._stored, topic_partition, leader_epoch, self._repair
        )

    def listed(self) -> Iterator[tuple[str, TransactionMetadata]]:
        """All transactional ids, for a caller that may pause. Raises KafkaError if a partition is being loaded."""
        for runner in list(self._runners.values()):
            yield from runner.shard.listed()

    def verify(
        self,
        partition: Partition,
        transactional_id: str,
        producer: ProducerEpoch,
        addition: Addition | None,
        *,
        knows_abortable: bool,
    ) -> Verification | None:
        """Checks that the partition belongs to the producer's transaction, and raises KafkaError if not. If another
        broker has to be asked, it returns what `ask_other_coordinator` takes. `addition` is from the same request."""
        if (
            not self._context.config.transaction_partition_verification_enable
            or has_begun(partition, producer)
            or (addition is not None and addition.has_verified(partition, producer))
            or partition.topic_partition in self.added_partitions(transactional_id, producer)
        ):
            return None
        # Most brokers have no transactions. The module is imported with the first one.
        from kstore.server.transactions.verification import Verification, client_error

        verification = Verification(partition, transactional_id, producer, knows_abortable=knows_abortable)
        try:
            verification.start(self)
        except NotCoordinatorError as error:
            if self._context.other_brokers is None:
                raise client_error(error, knows_abortable=knows_abortable) from None
            return verification
        except KafkaError:
            self.verification_failures += 1
            raise
        return None

    async def ask_other_coordinator(self, transactional_id: str, verifications: Sequence[Verification]) -> None:
        """Asks the coordinator on another broker.

        After this, `Verification.check` tells whether the partition belongs to the transaction.
        """
        from kstore.server.transactions.verification import ask

        assert self._context.other_brokers is not None
        coordinator = TopicPartition(self.topic.name, self.partition_for(transactional_id))
        await ask(self._context.other_brokers, coordinator, verifications)
        self.verification_failures += sum(each.response != NONE for each in verifications)

    def added_partitions(self, transactional_id: str, producer: tuple[int, int]) -> Collection[TopicPartition]:
        """The partitions of the producer's open transaction. Empty if another broker is its coordinator."""
        runner = self._runners.get(self.partition_for(transactional_id))
        return () if runner is None else runner.shard.added_partitions(transactional_id, producer)

    def add_partitions(
        self, transactional_id: str, producer: ProducerEpoch, partitions: Collection[Partition]
    ) -> Addition | None:
        """Adds those partitions to the transaction that have none of its records yet. None if there are none."""
        new = [each for each in partitions if not has_begun(each, producer)]
        if not new:
            return None
        from kstore.server.transactions.addition import Addition

        return Addition(self._context.config, self, self._context.other_brokers, transactional_id, producer, new)


def has_begun(partition: Partition, producer: ProducerEpoch) -> bool:
    """True if the partition has records of the producer's transaction. Also true if the log has a higher epoch, because
    it refuses the batch then."""
    state = partition.log.producer_state
    return state.has_open_transaction(*producer) or state.has_fenced(*producer)
