"""Group coordinator (GroupCoordinator.scala, GroupMetadataManager.scala)."""

from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING

from kstore.errors import KafkaError
from kstore.errors.frames import drop_frames
from kstore.model import GROUPS_TOPIC, TopicPartition
from kstore.server.coordinators.coordinator import Completable, Coordinator
from kstore.server.coordinators.internal_topic import InternalTopic
from kstore.server.groups.known_heartbeats import KnownHeartbeats

if TYPE_CHECKING:
    from kstore.coordinator.group.results import ListedGroup
    from kstore.coordinator.group.shard import GroupShard
    from kstore.coordinator.group.topics import Topics
    from kstore.coordinator.writes import Marker
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_metadata import GroupMetadata
    from kstore.server.groups.group_runner import GroupRunner


TOPIC = InternalTopic(
    GROUPS_TOPIC,
    partition_count=lambda config: config.offsets_topic_num_partitions,
    replication_factor=lambda config: config.offsets_topic_replication_factor,
    replication_factor_key="offsets.topic.replication.factor",
    configs=lambda config: {
        "cleanup.policy": "compact",
        # The coordinator compresses the records (offsets.topic.compression.codec).
        "compression.type": "producer",
        "segment.bytes": str(config.offsets_topic_segment_bytes),
    },
)


class GroupCoordinator(Coordinator["GroupRunner"]):
    def __init__(self, context: CoreContext) -> None:
        self._metadata: GroupMetadata | None = None

        def new_runner(topic_partition: TopicPartition, leader_epoch: int) -> GroupRunner:
            # Most brokers start without a group. The modules for groups are imported with the first one.
            from kstore.server.groups.group_metadata import GroupMetadata
            from kstore.server.groups.group_runner import GroupRunner

            self._metadata = self._metadata or GroupMetadata(context)
            return GroupRunner(context, topic_partition, leader_epoch, self._metadata)

        super().__init__(context, TOPIC, new_runner)
        self.known_heartbeats = KnownHeartbeats()

    def on_resigned(self, index: int) -> None:
        super().on_resigned(index)
        self.known_heartbeats.clear()

    def ask[Value](self, group_id: str, call: Callable[[GroupShard, int], Value]) -> Value:
        """Returns what `call` returns for the group's shard. Raises KafkaError."""
        return self.runner_for(group_id).ask(call)

    def topics(self) -> Topics:
        """The topics as the groups see them. Only a broker that has loaded a shard may ask."""
        assert self._metadata is not None
        return self._metadata.topics()

    def has_share_group(self, group_id: str) -> bool:
        runner = self._runners.get(self.partition_for(group_id))
        return runner is not None and runner.shard.state.is_share_group(group_id)

    def end_transaction(self, index: int, marker: Marker, pending: Completable) -> None:
        """Writes the marker to a partition of the topic, and commits or drops the offsets of the transaction."""
        try:
            runner = self.runner_at(index)
        except KafkaError as error:
            pending.complete(error)
            return
        runner.decide(lambda shard, monotonic_ms: shard.end_transaction(pending, marker, monotonic_ms))

    def listed(self, states: Collection[str], types: Collection[str]) -> Iterator[list[ListedGroup] | KafkaError]:
        """The groups of each shard, or the error of one that is not loaded. The filters ignore case."""
        states, types = set(map(str.lower, states)), set(map(str.lower, types))
        for runner in list(self._runners.values()):
            try:
                yield runner.shard.list_groups(states, types)
            except KafkaError as error:
                yield drop_frames(error)

    def by_shard(self, group_ids: Collection[str]) -> dict[int, list[str]]:
        """Groups the ids by their partition of the offsets topic."""
        shards: dict[int, list[str]] = {}
        for group_id in dict.fromkeys(group_ids):
            shards.setdefault(self.partition_for(group_id), []).append(group_id)
        return shards

    def on_topics_deleted(self, names: Collection[str]) -> None:
        """Deletes the committed offsets of deleted topics."""
        for runner in list(self._runners.values()):
            runner.on_topics_deleted(names)
