"""Lets the replicas that were down learn that tiering was turned on or off (rule tell-absent).

Such a replica cannot tell the new settings from restored ones. So each broker that sees the switch leaves a closed
manifest where the leader does not act, and a follower that has missed the switch looks for that manifest.
"""

from asyncio.tasks import sleep
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress

from kstore.client.stores.archive_files import ArchiveFiles, with_new_write_id
from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage, TopicImage
from kstore.cluster.layered import changed_keys
from kstore.cluster.tiered import is_tiered, is_turned_off
from kstore.errors import KafkaError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.topic_keys import KEEP_EVERYTHING
from kstore.model import NO_LEADER, TopicPartition
from kstore.remote.claims import JUST_TURNED_ON, Verdict, judge_note
from kstore.remote.manifest import Manifest
from kstore.server.remote.shared import PartitionCalls, Shared

# A leader that has seen the switch usually closes its manifest within this time.
LEADER_FIRST_S = 2
RETRY_S = 5
LONGEST_PAUSE_S = 60


class Switches:
    def __init__(
        self, shared: Shared, image: ClusterImage, start_task: Callable[[Coroutine[object, None, None]], object]
    ) -> None:
        self._shared, self._context = shared, shared.context
        self._start_task = start_task
        self._seen = ClusterImage(configs=image.configs)
        self._checked_logs: set[TopicPartition] = set()
        # The ids of the topics whose settings this broker has read in order to change them.
        self._read_ids: set[bytes] = set()

    def on_settings_read(self, names: Iterable[str]) -> None:
        """With ZooKeeper, a broker without a replica may only now have read the settings that it is about to change."""
        self.tend([])
        image = self._context.topics.image
        self._read_ids = {each for each in self._read_ids if each in image.topic_names}
        self._read_ids.update(image.topics[name].id for name in names if name in image.topics)

    def _knew_settings(self, before: ClusterImage, topic: TopicImage) -> bool:
        """The first read of a tiered topic's settings is not a switch, and its manifests may only be missing."""
        if settings := before.topic_config(topic.name):
            return settings != KEEP_EVERYTHING
        return topic.id in self._read_ids or self._context.backend.dialect.knows_all_topic_configs

    def tend(self, changed_logs: list[PartitionLog]) -> None:
        before, image = self._seen, self._context.topics.image
        self._seen = before._replace(configs=image.configs)
        for kind, name in changed_keys(before.configs, image.configs):
            if kind == TOPIC_RESOURCE and (topic := image.topics.get(name)) is not None:
                if is_turned_off(image.topic_config(name)) and is_tiered(before, name):
                    self._start_task(self._tell_of_off(topic))
                elif is_tiered(image, name) and not is_tiered(before, name) and self._knew_settings(before, topic):
                    self._start_task(self._tell_of_on(topic))
        for log in changed_logs:
            if log.has_unexplained_note and log.topic_partition not in self._checked_logs:
                self._checked_logs.add(log.topic_partition)
                self._start_task(self._check_note(log.topic_partition))

    async def _tell_of_off(self, topic: TopicImage) -> None:
        def is_due(image: ClusterImage, _key: TopicPartition) -> bool:
            return is_turned_off(image.topic_config(topic.name))

        await sleep(LEADER_FIRST_S)
        await self._write_all(topic, is_due, lambda stored: stored.closed() if stored and stored.is_open else None)

    async def _tell_of_on(self, topic: TopicImage) -> None:
        def is_due(image: ClusterImage, key: TopicPartition) -> bool:
            """Once a partition has had a leader, a missing manifest may be a lost one."""
            then, now = topic.partitions[key.partition], image.partition(key)
            is_same_epoch = now is not None and now.leader_epoch == then.leader_epoch
            return then.leader == NO_LEADER and is_same_epoch and is_tiered(image, topic.name)

        def confirmed(stored: Manifest | None) -> Manifest | None:
            manifest = stored or Manifest(topic.name, len(topic.partitions), is_closed=True)
            return manifest._replace(config=JUST_TURNED_ON) if manifest.is_closed else None

        await self._write_all(topic, is_due, confirmed)

    async def _write_all(
        self,
        topic: TopicImage,
        is_due: Callable[[ClusterImage, TopicPartition], bool],
        decide: Callable[[Manifest | None], Manifest | None],
    ) -> None:
        def is_wanted(key: TopicPartition) -> bool:
            image = self._context.topics.image
            return topic.id in image.topic_names and is_due(image, key)

        async def write(key: TopicPartition) -> None:
            calls = PartitionCalls(self._shared, key, topic.id)
            stored, version = await calls.run(ArchiveFiles.read_latest_manifest) or (None, None)
            if (manifest := decide(stored)) is not None:
                epoch = max(manifest.leader_epoch, topic.partitions[key.partition].leader_epoch)
                written = with_new_write_id(manifest._replace(leader_epoch=epoch))
                await self._shared.settings.confirm(topic.name)
                if is_wanted(key):
                    await calls.run(lambda files: files.swap(written, version))

        left = [TopicPartition(topic.name, index) for index in topic.partitions]
        left.sort(key=lambda key: topic.partitions[key.partition].leader != NO_LEADER)
        while left := list(filter(is_wanted, left)):
            for key in list(left):
                with suppress(KafkaError):
                    await write(key)
                    left.remove(key)
            await sleep(RETRY_S)

    async def _check_note(self, key: TopicPartition) -> None:
        """A leader does this in its rounds."""
        replicas, pause_s = self._context.replicas, 1

        def is_follower(log: PartitionLog) -> bool:
            partition = replicas.partitions.get(key)
            return partition is not None and partition.leader is None and partition.log is log

        while (log := replicas.logs.logs.get(key)) is not None and log.has_unexplained_note and log.topic_id:
            if is_follower(log):
                with suppress(KafkaError):
                    calls, config = PartitionCalls(self._shared, key, log.topic_id), log.config
                    manifest, _ = await calls.run(ArchiveFiles.read_latest_manifest) or (None, None)
                    note = log.tiered_note if is_follower(log) and log.config is config else None
                    if note and judge_note(note, config, manifest, log.log_start_offset) is Verdict.FORGET:
                        log.set_tiered_note(None)
            await sleep(pause_s := min(2 * pause_s, LONGEST_PAUSE_S))
        self._checked_logs.remove(key)
