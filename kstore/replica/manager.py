"""The replicas of this broker, by partition.

For this broker a partition is in one of four states: present (in `partitions`), offline because its log directory has
failed (KAFKA_STORAGE_ERROR), on other brokers only (NOT_LEADER_OR_FOLLOWER), or unknown. A partition resigns
when it leaves `partitions`, so one that leads or follows is present. Waiting requests, fetch sessions and fetchers
rely on that.
"""

import logging
from collections.abc import Callable, Iterable, Iterator

from kstore.errors import KafkaError, KafkaStorageError, NotLeaderOrFollowerError, UnknownTopicOrPartitionError
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import NO_LEADER, TopicPartition
from kstore.replica.effects import NO_EFFECTS, Effect, TieredTopicDeleted
from kstore.replica.full_replicas import FullReplicas
from kstore.replica.leader import LAG_TIME_MAX_MS
from kstore.replica.leader_core import FollowerTraffic
from kstore.replica.move import NO_MOVE, Move
from kstore.replica.partition import Partition
from kstore.replica.refused_batches import RefusedBatches
from kstore.replica.throttle import ReplicationQuotas

logger = logging.getLogger(__name__)

NEEDS_STORE = (
    "its topic was tiered, so its older records may be in an archive; start a broker on this directory with"
    " remote.log.storage.system.enable=true and the rsm.config.url of that archive. If the store is gone, use an empty"
    " directory as the store, and run `kstore remote init` and `kstore remote close` on it"
)


class ReplicaManager:
    def __init__(self, logs: LogManager, *, broker_id: int) -> None:
        self.logs = logs
        self.broker_id = broker_id
        # A plain (topic, partition) tuple finds a partition too, because it equals the TopicPartition.
        self.partitions: dict[tuple[str, int], Partition] = {}
        # The same partitions by topic and number, for requests that name many.
        self.topics: dict[str, dict[int, Partition]] = {}
        # Partition -> why it is offline.
        self.offline: dict[tuple[str, int], str] = {}
        # Partitions that another broker is to lead, for a repair.
        self.resigning: set[tuple[str, int]] = set()
        # Live brokers from the controller; None for a broker that runs without a cluster.
        self.alive: set[int] | None = None
        # True if other brokers have the partition, according to the controller.
        self.is_elsewhere: Callable[[str, int], bool] = lambda _topic, _partition: False
        # True if the broker has the address of a store for tiered topics.
        self.has_store = False
        self.lag_time_max_ms = LAG_TIME_MAX_MS
        self.quotas = ReplicationQuotas(broker_id)
        self.refused_batches = RefusedBatches()
        self.full_replicas = FullReplicas(self.partitions)
        # Changes of the ISR since the start, by the controller's responses.
        self.isr_expands = 0
        self.isr_shrinks = 0
        self.failed_isr_updates = 0
        self.to_followers = FollowerTraffic()

    def __iter__(self) -> Iterator[Partition]:
        return iter(self.partitions.values())

    @property
    def bytes_out(self) -> int:
        """Size of the records sent to followers."""
        return self.to_followers.bytes_out

    @property
    def without_log(self) -> list[tuple[str, int]]:
        """The offline partitions whose log could not be created, for example on a full disk."""
        return [key for key in self.offline if key not in self.logs.offline]

    def visit(self) -> Iterator[Partition]:
        """The partitions, for a caller that pauses between them. One that has left meanwhile is skipped."""
        partitions = self.partitions
        return (each for each in list(partitions.values()) if partitions.get(each.topic_partition) is each)

    def get(self, topic: str, partition: int) -> Partition:
        found = self.partitions.get((topic, partition))
        if found is None:
            raise self.missing_error(topic, partition)
        return found

    def missing_error(self, topic: str, partition: int) -> KafkaError:
        """The error for a partition that is not present (ReplicaManager.getPartitionOrError)."""
        reason = self.offline.get((topic, partition))
        if reason is not None:
            return KafkaStorageError(f"{topic}-{partition} is offline: {reason}")
        if self.is_elsewhere(topic, partition):
            return NotLeaderOrFollowerError(f"this broker has no active replica of {topic}-{partition}")
        return UnknownTopicOrPartitionError(f"this broker has no partition {topic}-{partition}")

    def become_leader(
        self,
        topic_partition: TopicPartition,
        *,
        topic_id: bytes,
        directory_id: bytes | None,
        config: LogConfig,
        epoch: int,
        replicas: tuple[int, ...],
        isr: frozenset[int],
        is_new: bool,
        now_ms: int,
        monotonic_ms: int = 0,
        partition_epoch: int = 0,
        move: Move = NO_MOVE,
    ) -> tuple[Effect, ...]:
        """Opens or creates the log, and leads the partition from `epoch` on. An error takes this partition offline, and
        no other one.

        A log is only created for a new partition, because an old one may lie in a log directory that is offline.
        """
        try:
            log = self.logs.get_or_create(
                topic_partition,
                topic_id=topic_id,
                directory_id=directory_id,
                config=config,
                is_new=is_new,
                now_ms=now_ms,
            )
            if not self._settle_tiered_note(log):
                return self.refuse(topic_partition, NEEDS_STORE)
            log.settle_gap(is_leader=True, now_ms=now_ms)
            partition = self.partitions.get(topic_partition) or Partition(log)
            effects = partition.become_leader(
                broker_id=self.broker_id,
                epoch=epoch,
                replicas=replicas,
                isr=isr,
                partition_epoch=partition_epoch,
                move=move,
                alive=self.alive,
                lag_time_max_ms=self.lag_time_max_ms,
                monotonic_ms=monotonic_ms,
            )
        except (KafkaError, OSError) as error:
            return self._go_offline(topic_partition, error)
        self.add(partition)
        return effects

    def become_follower(
        self,
        topic_partition: TopicPartition,
        *,
        topic_id: bytes,
        config: LogConfig,
        leader_id: int,
        epoch: int,
        is_new: bool,
        now_ms: int,
    ) -> tuple[Effect, ...]:
        """As `become_leader`, for a partition that `leader_id` leads, or that has no leader now (NO_LEADER)."""
        try:
            log = self.logs.get_or_create(
                topic_partition, topic_id=topic_id, config=config, is_new=is_new, now_ms=now_ms
            )
            if not self._settle_tiered_note(log):
                return self.refuse(topic_partition, NEEDS_STORE)
            if leader_id != NO_LEADER:
                log.settle_gap(is_leader=False, now_ms=now_ms)
            partition = self.partitions.get(topic_partition) or Partition(log)
            effects = partition.become_follower(leader_id=leader_id, epoch=epoch)
        except (KafkaError, OSError) as error:
            return self._go_offline(topic_partition, error)
        self.add(partition)
        return effects

    def _settle_tiered_note(self, log: PartitionLog) -> bool:
        """False if only a store could tell whether the log is the tail of an archive (rule keep-note)."""
        if self.has_store or log.tiered_note is None or not log.has_unexplained_note:
            return True
        if log.log_start_offset <= log.tiered_note.deleted_offset:
            log.set_tiered_note(None)
        return log.tiered_note is None

    def add(self, partition: Partition) -> None:
        topic, number = key = partition.topic_partition
        self.partitions[key] = partition
        self.offline.pop(key, None)
        self.topics.setdefault(topic, {})[number] = partition

    def remove(self, topic_partition: TopicPartition) -> Partition | None:
        """The caller lets the partition resign."""
        partition = self.partitions.pop(topic_partition, None)
        if partition is not None:
            topic, number = topic_partition
            del self.topics[topic][number]
            if not self.topics[topic]:
                del self.topics[topic]
        return partition

    def _go_offline(self, topic_partition: TopicPartition, error: Exception) -> tuple[Effect, ...]:
        reason = self.logs.offline.get(topic_partition, str(error))
        logger.error("%s: offline: %s", topic_partition, reason)
        return self.take_offline([topic_partition], reason)

    def stop(self, topic_partition: TopicPartition) -> tuple[Effect, ...]:
        """Ends the role of this replica and keeps the log."""
        partition = self.remove(topic_partition)
        return NO_EFFECTS if partition is None else partition.resign()

    def take_offline(self, topic_partitions: Iterable[TopicPartition], reason: str) -> tuple[Effect, ...]:
        effects: list[Effect] = []
        for topic_partition in topic_partitions:
            self.offline[topic_partition] = reason
            effects += self.stop(topic_partition)
        return tuple(effects)

    def refuse(self, topic_partition: TopicPartition, reason: str) -> tuple[Effect, ...]:
        """Takes a replica offline, and leaves its log alone from now on."""
        if topic_partition not in self.offline:
            logger.error("%s: offline: %s", topic_partition, reason)
        effects = self.take_offline([topic_partition], reason)
        self.logs.take_offline(topic_partition, reason)
        return effects

    def delete(self, topic_partition: TopicPartition, *, now_ms: int, with_topic: bool = False) -> tuple[Effect, ...]:
        """Renames the partition's directory. Its files are deleted after `file.delete.delay.ms`.

        The partition is removed even if that fails. The next start then finds a directory that belongs to no topic.
        """
        self.offline.pop(topic_partition, None)
        effects, log = self.stop(topic_partition), self.logs.logs.get(topic_partition)
        may_have_archive = log is not None and (log.config.may_have_archive or log.tiered_note is not None)
        if with_topic and may_have_archive and log is not None and log.topic_id is not None:
            effects += (TieredTopicDeleted(topic_partition, log.topic_id),)
        try:
            self.logs.delete(topic_partition, now_ms=now_ms)
        except KafkaStorageError as error:
            logger.error("%s: deleted, but its files remain: %s", topic_partition, error)
        return effects
