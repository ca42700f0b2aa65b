"""The back end of a broker on its own. It leads all partitions, and writes its metadata log itself."""

import logging
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from functools import lru_cache

from kstore.cluster.access.rules import AccessRules
from kstore.cluster.image import (
    DEAD_LETTERS_LEVEL,
    SHARE_VERSION,
    BrokerEndpoint,
    BrokerImage,
    ClusterImage,
    PartitionImage,
)
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.producer_id_blocks import BLOCK_SIZE, next_block_start
from kstore.errors import KstoreError
from kstore.log.dirs.manager import IsStray, LogManager
from kstore.log.dirs.space_check import SpaceCheck
from kstore.log.storage.disk_space import RESERVE_BYTES
from kstore.model import TopicPartition
from kstore.protocol.messages.metadata_records import FeatureLevelRecord, ProducerIdsRecord
from kstore.protocol.schema import Message
from kstore.server.apis import APIS, Apis
from kstore.server.backends.standalone.access_registries import MetadataAcls, MetadataUsers
from kstore.server.backends.standalone.lost_partitions import LostPartitions
from kstore.server.backends.standalone.metadata_dir import open_metadata, stray_check
from kstore.server.backends.standalone.metadata_snapshot import write_snapshot
from kstore.server.backends.standalone.one_directory import leave_other_directories
from kstore.server.backends.standalone.quota_registry import MetadataQuotas
from kstore.server.backends.standalone.snapshot_offsets import SnapshotService
from kstore.server.backends.standalone.topics import Topics
from kstore.server.config.endpoints import Endpoint
from kstore.server.context import Context
from kstore.server.metadata.backend import (
    Features,
    MetadataBackend,
    Periodic,
    Reconfigure,
    Registries,
    Results,
    Targets,
)
from kstore.server.metadata.dialect import KRAFT
from kstore.server.metadata.producer_ids import ProducerIds
from kstore.server.quotas.client_quotas import ClientQuotas

log = logging.getLogger(__name__)

CUT_CHECK_MS = 500
# The answer waits briefly for the running flushes, so that the backup need not sync the same records.
FLUSH_LOOKS, FLUSH_PAUSE_S = 20, 0.01
METADATA_CHECK_MS = 1000


class StandaloneBackend(MetadataBackend):
    """The modules of rare requests are imported with their first use, to keep the start short."""

    dialect = KRAFT
    has_other_brokers = False

    metadata: MetadataLog
    _topics: Topics

    def __init__(self, context: Context, *, has_all_log_dirs: bool = True) -> None:
        self._context = context
        self._has_all_log_dirs = has_all_log_dirs
        self._elsewhere: Collection[TopicPartition] = ()
        self._has_logged_failure = False

    # --- start and end ---

    async def open(self, logs: LogManager, undo: ExitStack) -> ClusterImage:
        self.metadata = open_metadata(self._context.config, logs, now_ms=self._context.clock.now_ms())
        undo.callback(self.metadata.close_handles)
        if not self._has_all_log_dirs:
            self._elsewhere = leave_other_directories(logs, self.metadata.image)
        self._snapshots = SnapshotService(logs, self.metadata.log_dir)
        undo.callback(self._snapshots.close)
        return self.metadata.image

    def stray_check(self) -> IsStray:
        return stray_check(self.metadata.image)

    def attach(self, reconfigure: Reconfigure) -> None:
        context = self._context
        context.topics = self._topics = Topics(
            metadata=self.metadata,
            replicas=context.replicas,
            effects=context.effects,
            config=lambda: context.config,
            reconfigure_broker=reconfigure,
            on_topics_deleted=context.groups.on_topics_deleted,
            clock=context.clock,
            broker_id=context.node_id,
            elsewhere=self._elsewhere,
        )
        context.producer_ids = ProducerIds(self._claim_producer_ids)

    async def load_logs(self, load: Callable[[], None]) -> None:
        with self._context.replicas.logs.refusing_losses():
            await super().load_logs(load)

    async def load_registries(self, rules: AccessRules | None, quotas: ClientQuotas) -> Registries:
        acls = None if rules is None else MetadataAcls(self._topics, rules)
        users = MetadataUsers(self._topics, lambda: self._context.on_users_changed())
        return Registries(acls, users, MetadataQuotas(self._topics, quotas))

    async def join(self, accept_connections: Callable[[], None]) -> None:
        """Becomes the leader of all partitions. A partition that may have lost its tail gets a new leader epoch."""
        logs = self._context.replicas.logs
        lost = LostPartitions(logs, self.metadata.image)
        lost.take_offline()
        logs.delete_strays(self.metadata.deleted_topic_ids, now_ms=self._context.clock.now_ms())
        logs.set_aside_strays()
        await self._topics.start(self._topics.first_records)
        lost.forget_found()
        self._direct_backup()
        accept_connections()

    def close(self) -> list[str]:
        self._snapshots.close()
        try:
            self.metadata.close(now_ms=self._context.clock.now_ms())
        except (KstoreError, OSError) as error:
            log.error("the metadata log is not closed cleanly: %s", error)
            return [str(error)]
        return []

    # --- events ---

    def periodic_tasks(self) -> Iterable[Periodic]:
        return [(METADATA_CHECK_MS, self.tend_metadata), (CUT_CHECK_MS, self.answer_backups)]

    def _direct_backup(self) -> None:
        if (backup := self._context.backup) is not None:
            backup.follow({each.path for each in self._context.replicas.logs.dirs if each.failure is not None})

    async def answer_backups(self) -> None:
        self._direct_backup()
        async with self._topics.changing:
            has_changed = self._snapshots.poll(self._context.clock.monotonic_ms(), self.metadata.image)
        if has_changed:
            try:
                for _ in range(FLUSH_LOOKS):
                    if not self._snapshots.note_durable_offsets():
                        break
                    await sleep(FLUSH_PAUSE_S)
                await self._context.loop.run_in_executor(None, self._snapshots.write)
            finally:
                self._snapshots.on_written()

    async def tend_metadata(self) -> None:
        """Reports a failed metadata log, and writes a snapshot if enough has been written since the last one."""
        metadata, clock = self.metadata, self._context.clock
        if metadata.failure is not None and not self._has_logged_failure:
            self._has_logged_failure = True
            log.error(
                "the metadata log in %s has failed: partitions are served as they are, and no topic, configuration or"
                " producer id block can be changed until a start with a whole disk",
                metadata.directory,
            )
        if metadata.is_snapshot_due(now_ms=clock.now_ms()):
            await write_snapshot(metadata, clock)

    def space_checks(self) -> Iterable[SpaceCheck]:
        metadata = self.metadata
        has_own_disk = metadata.failure is None and metadata.log_dir not in self._context.replicas.logs.dirs
        return [SpaceCheck(metadata.log_dir, RESERVE_BYTES)] if has_own_disk else []

    async def on_space_checked(self, *, has_space_again: bool) -> None:
        await self._topics.resume(has_space_again=has_space_again)

    def on_log_moved(self, key: TopicPartition) -> None:
        self._context.start_task(self._topics.note_move(key))

    # --- requests ---

    @property
    def apis(self) -> Apis:
        return APIS

    @property
    def live_brokers(self) -> Mapping[int, BrokerImage]:
        context = self._context
        return _only_broker(context.node_id, tuple(context.advertised.values()), context.config.broker_rack)

    @property
    def is_controller(self) -> bool:
        return True

    @property
    def controller_id(self) -> int:
        return self._context.node_id

    def leader_of(self, partition: PartitionImage) -> int:
        return partition.leader

    def features(self) -> Features:
        from kstore.server.backends.standalone.features import features_of

        return features_of(self.metadata)

    def prepare_feature(self, name: str, level: int, check: Callable[[], object]) -> Awaitable[object] | None:
        """Sets a feature with the first group that uses it. Kafka 4 needs the feature to serve the group, but an older
        Kafka does not open a directory that has it."""

        def add_feature(image: ClusterImage) -> list[Message]:
            check()
            if image.features.get(name, 0) >= level:
                return []
            if not self._context.is_temporary:
                older = "4.3" if (name, level) == (SHARE_VERSION, DEAD_LETTERS_LEVEL) else "3.9"
                log.warning(
                    "setting %s=%d: Apache Kafka %s does not start on this directory any more", name, level, older
                )
            return [FeatureLevelRecord(name=name, feature_level=level)]

        return None if self.metadata.image.features.get(name, 0) >= level else self._topics.change(add_feature)

    async def _claim_producer_ids(self) -> int:
        def decide(image: ClusterImage) -> list[Message]:
            start = next_block_start(image.next_producer_id, now_ms=self._context.clock.now_ms())
            node_id = self._context.node_id
            return [ProducerIdsRecord(broker_id=node_id, broker_epoch=-1, next_producer_id=start + BLOCK_SIZE)]

        return (await self._topics.change(decide)).next_producer_id - BLOCK_SIZE

    async def elect_leaders(self, election_type: int, keys: Collection[TopicPartition] | None) -> Results:
        from kstore.server.backends.standalone.elections import elect_alone

        return elect_alone(self._context, election_type, keys)

    async def reassign(self, targets: Targets, *, keeps_counts: bool = False) -> Results:
        """The number of replicas never changes, because this broker is the only valid target."""
        from kstore.cluster.reassignment import standalone_refusal

        image = self.metadata.image
        return {key: standalone_refusal(key, image.partition(key), target) for key, target in targets.items()}

    async def reassignments(self) -> Mapping[TopicPartition, PartitionImage]:
        return {}


def metadata_of(context: Context) -> MetadataLog:
    """For the handlers of this back end."""
    assert isinstance(context.backend, StandaloneBackend)
    return context.backend.metadata


@lru_cache(maxsize=16)
def _only_broker(node_id: int, advertised: tuple[Endpoint, ...], rack: str | None) -> Mapping[int, BrokerImage]:
    """Cached, because each Metadata and FindCoordinator request needs it."""
    endpoints = tuple(BrokerEndpoint(each.listener, each.host, each.port) for each in advertised)
    return {node_id: BrokerImage(node_id, endpoints, rack)}
