"""Finds a transactional producer in all partitions of a single broker, whose coordinator may have lost records."""

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.transaction import ProducerInPartitions
from kstore.model import NO_PRODUCER_EPOCH, TopicPartition
from kstore.replica.manager import ReplicaManager


class StoredProducers:
    def __init__(self, replicas: ReplicaManager) -> None:
        self._replicas = replicas
        # Producer id -> its partitions. One search serves all ids, because only records from before the start count.
        self._partitions: dict[int, list[TopicPartition]] | None = None

    def find(self, producer_id: int) -> ProducerInPartitions:
        if self._partitions is None:
            self._partitions = self._search()
        entries = {
            key: entry
            for key in self._partitions.get(producer_id, ())
            if (partition := self._replicas.partitions.get(key)) is not None
            and (entry := partition.log.producer_state.producers.get(producer_id)) is not None
        }
        return ProducerInPartitions(
            max((entry.epoch for entry in entries.values()), default=NO_PRODUCER_EPOCH),
            PartitionSet(key for key, entry in entries.items() if entry.current_txn_first_offset >= 0),
        )

    def _search(self) -> dict[int, list[TopicPartition]]:
        found: dict[int, list[TopicPartition]] = {}
        for partition in self._replicas:
            for producer_id, entry in partition.log.producer_state.producers.items():
                if entry.coordinator_epoch >= 0 or entry.current_txn_first_offset >= 0:
                    found.setdefault(producer_id, []).append(partition.topic_partition)
        return found
