"""Runs one shard of share states (ShareCoordinatorService.java)."""

import logging
from typing import TYPE_CHECKING

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.coordinator.share_state.shard import StateConfig, StateShard
from kstore.coordinator.share_state.state import ShareKey
from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS
from kstore.server.coordinators.shard_runner import LogSettings, ShardRunner
from kstore.server.coordinators.sound_reads import sound_reads
from kstore.server.time_slices import TimeSlices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)


class StateRunner(ShardRunner[StateShard]):
    def __init__(self, context: CoreContext, topic_partition: TopicPartition, leader_epoch: int) -> None:
        config = context.config
        cleaning = StateConfig(
            updates_per_snapshot=config.share_coordinator_snapshot_update_records_per_snapshot,
            cleaning_interval_ms=config.share_coordinator_state_topic_prune_interval_ms,
        )
        settings = LogSettings(
            acks=ALL_REPLICAS,
            timeout_ms=config.share_coordinator_write_timeout_ms,
            load_buffer_bytes=config.share_coordinator_load_buffer_size,
            compression=config.share_coordinator_state_topic_compression_codec,
        )
        shard = StateShard(cleaning, self._has_partition)
        super().__init__(context, topic_partition, shard, lambda: settings, leader_epoch=leader_epoch)

    def _has_partition(self, key: ShareKey) -> bool:
        image = self._context.topics.image
        topic = image.topics.get(image.topic_names.get(key.topic_id, ""))
        return topic is not None and key.partition in topic.partitions

    async def replay(self, partition: Partition) -> int:
        """Replays all records, because the last one of a key has only a part of its state."""
        slices, count = TimeSlices(), 0
        offset, end_offset = partition.log.log_start_offset, partition.log.log_end_offset
        max_bytes, on_lost = self._settings().load_buffer_bytes, self.shard.on_damage
        async for batches in sound_reads(
            self._context.cold_reads,
            lambda: None if self.is_gone else partition.log,
            offset,
            end_offset,
            max_bytes,
            on_lost,
        ):
            for batch in iter_batches(batches):
                if batch.base_offset > offset:
                    self._log_gap(offset, batch.base_offset)
                count += self._replay_batch(batch)
                offset = batch.next_offset
                await slices.give_way()
        return count

    def _replay_batch(self, batch: RecordBatch) -> int:
        try:
            records = [] if batch.is_control else list(batch.records())
        except KafkaError as error:
            self.shard.on_damage()
            self._log_damage(batch, error)
            return 0
        for record in records:
            try:
                self.shard.replay(record.key or b"", record.value, offset=batch.base_offset)
            except KafkaError as error:
                self._log_damage(batch, error)
        return len(records)

    def _log_gap(self, offset: int, end_offset: int) -> None:
        message = "%s: offsets %d to %d are missing, so finished records may be delivered again; do not compact it"
        rarely.log(self.topic_partition, logging.ERROR, message, self.topic_partition, offset, end_offset - 1)

    def _log_damage(self, batch: RecordBatch, error: KafkaError) -> None:
        message = "%s: a share state is damaged, so finished records may be delivered again, offset=%d: %s"
        log.error(message, self.topic_partition, batch.base_offset, error)

    async def on_replayed(self) -> None:
        """The shard takes an unknown topic id for that of a deleted topic."""
        await self.wait_for_metadata()

    def tick(self) -> None:
        super().tick()
        if self.is_gone:
            return
        try:
            _, effects = self._context.replicas.get(*self.topic_partition).delete_records(self.shard.redundant_offset)
        except KafkaError as error:
            log.warning("%s: old share states are not deleted: %s", self.topic_partition, error)
        else:
            self._context.effects.deliver(effects)
