"""What the archives of one broker share."""

import asyncio
import logging
import os
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.initializing import initialize, is_initialized, require_initialized
from kstore.client.stores.manifest_cache import ManifestCache
from kstore.client.stores.store import ObjectStore
from kstore.cluster.image import ClusterImage
from kstore.cluster.tiered import may_have_archive
from kstore.log.file_table import ADOPT_FILE
from kstore.model import TopicPartition
from kstore.server.config.remote_store import RemoteStoreConfig
from kstore.server.core_context import CoreContext
from kstore.server.lazy_threads import LazyThreads
from kstore.server.remote.cache import Cache
from kstore.server.remote.replays import Replays
from kstore.server.remote.settings_check import SettingsCheck
from kstore.server.remote.store_calls import MANIFEST_THREADS, StoreCalls
from kstore.server.remote.turns import Turns
from kstore.server.remote.unmarked_topics import UnmarkedTopics

logger = logging.getLogger(__name__)

# Footers have their own part of the cache, because blocks would evict them before their next use.
INDEX_SHARE = 8
# A manifest stays in memory from its read until its swap. Its turn counts with its size, within these bounds.
SMALLEST_TURN_BYTES, LARGEST_TURN_BYTES = 1 << 20, 12 << 20


@dataclass(slots=True)
class Traffic:
    uploaded_bytes: int = 0
    downloaded_bytes: int = 0


class Shared:
    def __init__(self, context: CoreContext, config: RemoteStoreConfig, image: ClusterImage) -> None:
        self.context = context
        self.config = config
        self.interval_ms: int = context.config.value("remote.log.manager.task.interval.ms")
        self.calls = StoreCalls(context.loop, config)
        self.indexes = Cache(context.loop, config.cache_bytes // INDEX_SHARE)
        self.blocks = Cache(context.loop, config.cache_bytes - self.indexes.max_bytes)
        self.replays = Replays(context.loop, self.blocks)
        self.settings = SettingsCheck(context)
        self.upload_turns = Turns(1)
        self._manifest_turns = Turns(MANIFEST_THREADS * SMALLEST_TURN_BYTES)
        self.manifests = ManifestCache()
        self.traffic = Traffic()
        # True for a restored backup, whose original may still use the archives.
        self.awaits_adoption = any(os.path.exists(os.path.join(each, ADOPT_FILE)) for each in context.config.log_dirs)
        self.unmarked = UnmarkedTopics(context)
        has_archives = self.unmarked.names or any(may_have_archive(image.topic_config(name)) for name in image.topics)
        has_archives = has_archives or any(log.tiered_note for log in context.replicas.logs.logs.values())
        self._may_initialize = not (context.backend.has_other_brokers or self.awaits_adoption or has_archives)
        self._initializing = asyncio.Lock()

    def manifest_turn(self, urgency: int, manifest_bytes: int) -> AbstractAsyncContextManager[None]:
        return self._manifest_turns.take(urgency, min(max(manifest_bytes, SMALLEST_TURN_BYTES), LARGEST_TURN_BYTES))

    async def initialize_if_new(self) -> None:
        """A standalone broker that started without any archive cannot have the wrong store. Raises StoreError."""

        def create(store: ObjectStore) -> None:
            if not is_initialized(store, self.context.cluster_id):
                initialize(store, self.context.cluster_id)
                logger.info("remote storage: initialized, address=%s", store.address)

        async with self._initializing:
            if self._may_initialize:
                await self.calls.run(self.calls.manifests, create)
                self._may_initialize = False

    async def check_store(self) -> None:
        """Raises StoreError."""
        await self.initialize_if_new()
        await self.calls.run(self.calls.manifests, lambda store: require_initialized(store, self.context.cluster_id))


class PartitionCalls(NamedTuple):
    """Runs calls on the files of one partition's archive."""

    shared: Shared
    topic_partition: TopicPartition
    topic_id: bytes

    async def run[Result](self, call: Callable[[ArchiveFiles], Result], threads: LazyThreads | None = None) -> Result:
        """Without `threads`, those for manifests do the work."""
        calls, cluster_id = self.shared.calls, self.shared.context.cluster_id
        return await calls.run(
            threads or calls.manifests,
            lambda store: call(
                ArchiveFiles(store, cluster_id, self.topic_partition, self.topic_id, self.shared.manifests)
            ),
        )
