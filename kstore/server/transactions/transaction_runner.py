"""Runs one shard of transactions."""

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, override

from kstore.cluster.image import TRANSACTION_VERSION
from kstore.coordinator.transaction.config import TransactionConfig
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.coordinator.transaction.transaction import Markers
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, TIMEOUT_MS
from kstore.server.coordinators.shard_runner import LogSettings, ShardRunner
from kstore.server.transactions.marker_repair import MarkerRepair
from kstore.server.transactions.marker_writer import MarkerWriter
from kstore.server.transactions.stored_producers import StoredProducers
from kstore.server.waiting.purgatory import DelayedRequest

if TYPE_CHECKING:
    from kstore.server.config.server_config import ServerConfig
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

NO_COMPRESSION = 0


def transaction_config(config: ServerConfig) -> TransactionConfig:
    return TransactionConfig(
        max_timeout_ms=config.transaction_max_timeout_ms,
        timeout_check_interval_ms=config.transaction_abort_timed_out_transaction_cleanup_interval_ms,
        id_expiration_ms=config.transactional_id_expiration_ms,
        expiry_check_interval_ms=config.transaction_remove_expired_transaction_cleanup_interval_ms,
    )


def is_committed(partition: Partition) -> bool:
    return partition.log.high_watermark >= partition.log.log_end_offset


class TransactionRunner(ShardRunner[TransactionShard]):
    def __init__(
        self,
        context: CoreContext,
        markers: MarkerWriter,
        stored: StoredProducers | None,
        topic_partition: TopicPartition,
        leader_epoch: int,
        repair: MarkerRepair | None = None,
    ) -> None:
        shard = TransactionShard(
            topic_partition.partition,
            transaction_config(context.config),
            lambda: context.topics.image.features.get(TRANSACTION_VERSION, 0),
            None if stored is None else stored.find,
        )
        super().__init__(context, topic_partition, shard, self._log_settings, leader_epoch=leader_epoch)
        self._markers = markers
        self._repair = repair

    async def on_replayed(self) -> None:
        if self._repair is not None and not self.is_gone:
            await self._repair.run(self)

    def _log_settings(self) -> LogSettings:
        return LogSettings(
            acks=ALL_REPLICAS,
            timeout_ms=TIMEOUT_MS,
            load_buffer_bytes=self._context.config.transaction_state_log_load_buffer_size,
            compression=NO_COMPRESSION,
        )

    def finish_loading(self) -> None:
        """Finishes the loading only when the loaded records are committed.

        The last one may be a decision that the next leader does not have, and that leader would decide again
        (rule transaction-decision). Kafka does not wait.
        """
        context, key = self._context, self.topic_partition
        partition = context.replicas.partitions.get(key)
        if self.is_gone or partition is None:
            return
        if is_committed(partition):
            super().finish_loading()
            return

        def check_again(timed_out: bool) -> None:
            if timed_out:
                log.warning("%s: transactions wait, the high watermark is below the loaded records", key)
            context.loop.call_soon(self.finish_loading)

        context.effects.produces.watch(
            DelayedRequest({key: partition.log.log_end_offset}, check_again), timeout_ms=TIMEOUT_MS
        )

    @override
    def write_markers(self, markers: Sequence[Markers]) -> None:
        for each in markers:
            self._markers.write(self, each)
