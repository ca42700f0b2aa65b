"""Changes of topics and configurations, one at a time: decide, write, flush, apply.

Each change is decided on the image that the previous one produced, so two topics cannot get the same name. A change is
visible only after it is on disk.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from kstore.clock import Clock
from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.cluster.layered import changed_keys
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.standalone_election import LoadedLog, claim_leadership
from kstore.cluster.topic_changes import (
    PartitionBudget,
    Placement,
    TopicCreation,
    TopicSize,
    moved_partitions,
    rewritten_configs,
)
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.dirs.background_work import CheckpointWork
from kstore.model import TopicPartition
from kstore.protocol.messages.metadata_records import PartitionRecord, RemoveTopicRecord, TopicRecord
from kstore.protocol.schema import Message
from kstore.replica.manager import ReplicaManager
from kstore.replica.partition import Partition
from kstore.server.config.server_config import ServerConfig
from kstore.server.descriptors import room_for_partitions
from kstore.server.metadata.catalog import Catalog, Decision, apply_configs, log_config, warn_if_not_durable
from kstore.server.metadata.lost_logs import lost_logs
from kstore.server.time_slices import TimeSlices
from kstore.server.waiting.effects import Effects

log = logging.getLogger(__name__)


class Topics(Catalog):
    def __init__(
        self,
        *,
        metadata: MetadataLog,
        replicas: ReplicaManager,
        effects: Effects,
        config: Callable[[], ServerConfig],
        reconfigure_broker: Callable[[ClusterImage], None],
        on_topics_deleted: Callable[[list[str]], None],
        clock: Clock,
        broker_id: int,
        elsewhere: Collection[TopicPartition] = (),
    ) -> None:
        """`elsewhere` are the partitions in log directories that this process has not opened."""
        self.metadata = metadata
        self._replicas = replicas
        self._effects = effects
        self._config = config
        self._reconfigure_broker = reconfigure_broker
        self._topics_deleted = on_topics_deleted
        self._clock = clock
        self._broker_id = broker_id
        self._elsewhere = elsewhere
        replicas.offline.update((key, replicas.logs.offline[key]) for key in elsewhere)
        # While it is free, the logs agree with the image.
        self.changing = asyncio.Lock()
        # Partitions whose log directory differs from the image.
        self._moved: dict[TopicPartition, bytes] = {}
        # The decision of the start, until a full disk has taken its records.
        self._postponed_start: Decision | None = None

    @property
    def image(self) -> ClusterImage:
        return self.metadata.image

    @property
    def can_change(self) -> bool:
        return self.metadata.failure is None

    async def create_elsewhere(self, name: str, counts: TopicSize, configs: Mapping[str, str]) -> None:
        raise AssertionError(f"{name} is made here: no other broker decides")

    def first_records(self, image: ClusterImage) -> list[Message]:
        """The records to write at the start, after the logs are loaded."""
        loaded = {
            key: LoadedLog(each.latest_epoch, each.recovered_from_crash, is_adopted=each.topic_id is None)
            for key, each in self._replicas.logs.logs.items()
        }
        missing = set(lost_logs(self._replicas.logs, image.topics.values()))
        claims = claim_leadership(image, broker_id=self._broker_id, logs=loaded, missing=missing)
        return [*rewritten_configs(image), *claims]

    async def start(self, decide: Decision) -> None:
        """Writes the records that `decide` returns, and applies the image to the replicas for the first time.

        If the disk is too full for them, `resume` writes them later. Until then the logs can be read. After a
        restore they must be written at once, because the backup's leader epochs would replace the logs' later ones.
        """
        try:
            await self._write(decide)
        except KafkaStorageError as error:
            if self.metadata.failure is not None or self._has_later_epochs():
                raise
            log.warning("recovered partitions accept no records until their leader epochs can be written: %s", error)
            self._postponed_start = decide
        await self._apply(ClusterImage(), self.metadata.image, starting=True)
        if self._postponed_start is not None:
            for partition in self._replicas:
                if partition.log.recovered_from_crash:
                    partition.wait_for_epoch()
        await self._tell_directories()

    def _has_later_epochs(self) -> bool:
        """True if a log has a later leader epoch than the metadata."""
        logs = self._replicas.logs.logs
        return any(
            partition.leader_epoch < found.latest_epoch
            for topic in self.image.topics.values()
            for index, partition in topic.partitions.items()
            if (found := logs.get(TopicPartition(topic.name, index))) is not None
        )

    async def resume(self, *, has_space_again: bool) -> None:
        """Repeats what a full disk has refused: the records of the start, and the creation of logs."""
        if self._postponed_start is not None:
            with contextlib.suppress(KafkaStorageError):  # logged by the log directory
                await self.change(self._postponed_start)
                self._postponed_start = None
        if has_space_again:
            async with self.changing:
                self.create_missing_logs()

    def create_missing_logs(self) -> None:
        """Leads the partitions whose logs could not be created."""
        image, missing = self.image, set(self._replicas.without_log)
        for name in sorted({name for name, _ in missing} & image.topics.keys()):
            topic = image.topics[name]
            present = {index: each for index, each in topic.partitions.items() if (name, index) not in missing}
            for _ in self._lead(topic, present, image, starting=True):
                pass

    async def change(self, decide: Decision, *, on_written: Callable[[], None] = lambda: None) -> ClusterImage:
        """Writes the records that `decide` returns, waits until they are durable, and applies them.

        `on_written` is called right before they are applied. Raises what it or `decide` raises.
        """
        async with self.changing:
            before = self.metadata.image
            await self._write(decide)
            if self.metadata.image is not before:
                try:
                    on_written()
                finally:
                    await self._apply(before, self.metadata.image)
                await self._tell_directories()
            return self.metadata.image

    async def note_move(self, key: TopicPartition) -> None:
        """Writes down the new log directory of a partition, so that a store on the old one does not create it again."""
        async with self.changing:
            held, partition = self._replicas.partitions.get(key), self.image.partition(key)
            if held is not None and partition is not None:
                self._note_directory(held, partition)
                await self._tell_directories()

    async def change_configs(self, resources: Sequence[tuple[int, str]], decide: Decision) -> None:
        await self.change(decide)

    async def image_with_configs(self, resources: Sequence[tuple[int, str]]) -> ClusterImage:
        return self.image

    def change_now(
        self, decide: Decision, *, starting: bool = False, on_written: Callable[[], None] = lambda: None
    ) -> ClusterImage:
        """As `change`, or `start`, for a program without a loop: this thread waits for the disk."""
        before = ClusterImage() if starting else self.metadata.image
        self._write_now(decide)
        after = self.metadata.image
        try:
            if after is not before:
                on_written()
        finally:
            for _ in self._steps(before, after, starting=starting):
                pass
        if after.configs is not before.configs:
            apply_configs(before, after, self._replicas, self._effects, self._config, self._reconfigure_broker)
        moved, self._moved = self._moved, {}
        if moved:
            self._write_now(lambda image: moved_partitions(image, moved, broker_id=self._broker_id))
        return self.metadata.image

    def _decide(self, decide: Decision) -> Sequence[Message]:
        """Refuses to delete a topic with a partition in another directory, whose records would stay there."""
        records = decide(self.image)
        deleted = {self.name_of(each.topic_id) for each in records if isinstance(each, RemoveTopicRecord)}
        if deleted and (kept := [key for key in self._elsewhere if key.topic in deleted]):
            key = min(kept)
            raise KafkaStorageError(f"{key.topic} is not deleted, because {self._replicas.missing_error(*key)}")
        return records

    def _checkpoint_cleanup(self, records: Sequence[Message]) -> list[CheckpointWork]:
        """Work that removes the checkpoints of deleted partitions whose names these records use again.

        It has to end before the records are appended. After a crash, a new partition that has a checkpoint and no
        directory yet would count as lost.
        """
        new_names = {each.topic_id: each.name for each in records if isinstance(each, TopicRecord)}
        return self._replicas.logs.begin_checkpoint_removal(
            TopicPartition(new_names.get(each.topic_id) or self.image.topic_names[each.topic_id], each.partition_id)
            for each in records
            if isinstance(each, PartitionRecord)
        )

    def _write_now(self, decide: Decision) -> None:
        records = self._decide(decide)
        if records:
            for work in self._checkpoint_cleanup(records):
                work.run()
                work.complete(self._clock.now_ms())
            written = self.metadata.append(records, now_ms=self._clock.now_ms())
            written.run()
            self.metadata.complete(written, now_ms=self._clock.now_ms())

    async def _write(self, decide: Decision) -> None:
        records = self._decide(decide)
        if not records:
            return
        loop = asyncio.get_running_loop()
        for work in self._checkpoint_cleanup(records):
            await loop.run_in_executor(None, work.run)
            work.complete(self._clock.now_ms())
        preparation = self.metadata.begin_preparation()
        if preparation is not None:
            await loop.run_in_executor(None, preparation.run)
            self.metadata.complete_preparation(preparation)
        if (cold_ends := self.metadata.find_cold_ends()) is not None:
            await loop.run_in_executor(None, cold_ends.warm_end)
        written = self.metadata.append(records, now_ms=self._clock.now_ms())
        await loop.run_in_executor(None, written.run)
        self.metadata.complete(written, now_ms=self._clock.now_ms())

    async def _tell_directories(self) -> None:
        """Writes the actual log directories of partitions that were not in the directory of the image."""
        moved, self._moved = self._moved, {}
        if not moved:
            return
        try:
            await self._write(lambda image: moved_partitions(image, moved, broker_id=self._broker_id))
        except KafkaError as error:
            # The partitions are served anyway, and the next start writes the directories.
            log.warning("the directories of %d partitions are not written down: %s", len(moved), error)

    def creation(self, image: ClusterImage) -> TopicCreation:
        """Decides on the new topics of one request."""
        config = self._config()
        defaults = TopicSize(config.num_partitions, config.default_replication_factor)
        return TopicCreation(image, self.placement(), defaults)

    def placement(self) -> Placement:
        """The broker and directories for the new partitions of one request."""
        next_directory = self._replicas.logs.directory_chooser()
        budget = PartitionBudget(room_for_partitions())
        return Placement([self._broker_id], lambda _broker: next_directory(), budget)

    async def _apply(self, before: ClusterImage, after: ClusterImage, *, starting: bool = False) -> None:
        """Applies the image to the replicas. A large change yields to other requests in between."""
        slices = TimeSlices()
        for _ in self._steps(before, after, starting=starting):
            await slices.give_way()
        if after.configs is not before.configs:
            apply_configs(before, after, self._replicas, self._effects, self._config, self._reconfigure_broker)
        if deleted := [name for name in changed_keys(before.topics, after.topics) if name not in after.topics]:
            self._topics_deleted(deleted)
        self._effects.end_turn()
        if self._config().is_durable:
            await self._sync_directories()

    async def _sync_directories(self) -> None:
        """Makes the new and the deleted partitions durable before the change is confirmed (rule durable-topics)."""
        loop, syncs = asyncio.get_running_loop(), self._replicas.logs.begin_directory_syncs()
        await asyncio.gather(*(loop.run_in_executor(None, work.run) for work in syncs))
        for work in syncs:
            work.complete(self._clock.now_ms())

    def _steps(self, before: ClusterImage, after: ClusterImage, *, starting: bool) -> Iterator[None]:
        """Deletes removed partitions, and leads each partition that is new or has a new epoch. Yields after each one.

        At the start no partition counts as new, because a missing log may be in a directory that is offline.
        """
        names = changed_keys(before.topics, after.topics)
        changes = [(before.topics.get(name), after.topics.get(name)) for name in names]
        for earlier, topic in changes:
            if earlier is not None and (topic is None or topic.id != earlier.id):
                yield from self._delete(earlier)
        for earlier, topic in changes:
            if topic is not None:
                known = earlier.partitions if earlier is not None and earlier.id == topic.id else {}
                yield from self._lead(topic, known, after, starting=starting)

    def _delete(self, topic: TopicImage) -> Iterator[None]:
        for index in topic.partitions:
            key = TopicPartition(topic.name, index)
            self._effects.deliver(self._replicas.delete(key, now_ms=self._clock.now_ms(), with_topic=True))
            yield

    def _lead(
        self, topic: TopicImage, known: Mapping[int, PartitionImage], image: ClusterImage, *, starting: bool
    ) -> Iterator[None]:
        config = log_config(self._config(), image.topic_config(topic.name))
        if not known:
            warn_if_not_durable(topic.name, config, self._config())
        for index, partition in topic.partitions.items():
            earlier = known.get(index)
            has_new_epoch = earlier is None or earlier.leader_epoch != partition.leader_epoch
            if partition.leader == self._broker_id and has_new_epoch and (topic.name, index) not in self._elsewhere:
                effects = self._replicas.become_leader(
                    TopicPartition(topic.name, index),
                    topic_id=topic.id,
                    directory_id=partition.directory_of(self._broker_id),
                    config=config,
                    epoch=partition.leader_epoch,
                    replicas=partition.replicas,
                    isr=frozenset(partition.isr),
                    is_new=earlier is None and not starting,
                    now_ms=self._clock.now_ms(),
                )
                self._effects.deliver(effects)
                held = self._replicas.partitions.get((topic.name, index))
                if held is not None:
                    self._note_directory(held, partition)
                yield

    def _note_directory(self, held: Partition, partition: PartitionImage) -> None:
        found = self._replicas.logs.directory_ids.get(held.log.log_dir.path)
        if found is not None and found != partition.directory_of(self._broker_id):
            self._moved[held.topic_partition] = found
