"""Runs one shard of consumer groups.

A shard takes an offset with an unknown topic id for that of a deleted topic. So its load ends only when the image has
the election of this coordinator, and with it each topic that an earlier coordinator knew.
"""

from asyncio.tasks import sleep
from collections.abc import Collection
from typing import TYPE_CHECKING

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.decision_context import Metadata
from kstore.coordinator.group.shard import GroupShard
from kstore.coordinator.group.topics import DeletedTopics
from kstore.errors import KafkaError
from kstore.errors.frames import drop_frames
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator import Reply
from kstore.server.coordinators.shard_runner import LogSettings, ShardRunner
from kstore.server.time_slices import next_slice

if TYPE_CHECKING:
    from kstore.server.config.server_config import ServerConfig
    from kstore.server.core_context import CoreContext

MINUTE_MS = 60 * 1000
# The pause before the tombstones of a deleted topic are written again, after an append has failed.
DELETION_RETRY_S = 5.0


def group_config(config: ServerConfig) -> GroupConfig:
    policy = config.group_consumer_migration_policy.lower()
    return GroupConfig(
        min_session_timeout_ms=config.group_min_session_timeout_ms,
        max_session_timeout_ms=config.group_max_session_timeout_ms,
        initial_rebalance_delay_ms=config.group_initial_rebalance_delay_ms,
        max_size=config.group_max_size,
        offset_metadata_max_bytes=config.offset_metadata_max_bytes,
        offsets_retention_ms=config.offsets_retention_minutes * MINUTE_MS,
        offsets_retention_check_interval_ms=config.offsets_retention_check_interval_ms,
        consumer_max_size=config.group_consumer_max_size,
        assignors=config.assignors,
        pattern_refresh_interval_ms=config.group_consumer_regex_refresh_interval_ms,
        share_max_size=config.group_share_max_size,
        streams_session_timeout_ms=config.group_streams_session_timeout_ms,
        may_upgrade=policy in ("upgrade", "bidirectional"),
        may_downgrade=policy in ("downgrade", "bidirectional"),
    )


class GroupRunner(ShardRunner[GroupShard]):
    def __init__(
        self, context: CoreContext, topic_partition: TopicPartition, leader_epoch: int, metadata: Metadata
    ) -> None:
        shard = GroupShard(topic_partition.partition, group_config(context.config), metadata)
        super().__init__(context, topic_partition, shard, self._log_settings, leader_epoch=leader_epoch)
        self.deleted_topics: list[str] = []  # topics that were deleted while the log was being loaded

    def _log_settings(self) -> LogSettings:
        config = self._context.config
        return LogSettings(
            acks=config.offsets_commit_required_acks,
            timeout_ms=config.offsets_commit_timeout_ms,
            load_buffer_bytes=config.offsets_load_buffer_size,
            compression=config.offsets_topic_compression_codec,
        )

    def replace(self, failed: ShardRunner[GroupShard]) -> None:
        assert isinstance(failed, GroupRunner)
        self.deleted_topics = failed.deleted_topics

    async def on_replayed(self) -> None:
        await self.wait_for_metadata()

    async def load(self) -> None:
        await super().load()
        # A name that exists again may have been reused long ago, so its offsets without a topic id may be valid.
        existing = self._context.topics.image.topics
        if self.shard.is_loaded and (deleted := [name for name in self.deleted_topics if name not in existing]):
            self.on_topics_deleted(deleted)

    def on_topics_deleted(self, names: Collection[str]) -> None:
        if not self.shard.is_loaded:
            self.deleted_topics += names
            return
        if self.shard.state.groups:
            deleted = self.shard.begin_topic_deletion(names, self._context.clock.now_ms())
            self._context.start_task(self._finish_deletion(deleted, self._delete_some_offsets(deleted)))

    def _delete_some_offsets(self, deleted: DeletedTopics) -> Reply:
        written = Reply()
        self.decide(lambda shard, monotonic_ms: shard.delete_topic_offsets(written, deleted, monotonic_ms))
        return written

    async def _finish_deletion(self, deleted: DeletedTopics, written: Reply) -> None:
        """Each step waits for its tombstones, so that a slow disk does not leave all of them in memory."""
        while True:
            try:
                error_codes = await written
            except KafkaError as error:  # The shard was unloaded.
                drop_frames(error)
                return
            if any(error_codes):
                await sleep(DELETION_RETRY_S)
                deleted.unvisited_groups[:] = reversed(self.shard.state.groups)
            if not deleted.unvisited_groups:
                self.shard.end_topic_deletion(deleted)
                return
            await next_slice()
            if self.is_gone:
                return
            written = self._delete_some_offsets(deleted)
            self._context.effects.end_turn()
