"""Adds partitions to a transaction for producers that leave this to the broker (KIP-890)."""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
    ConcurrentTransactionsError,
    KafkaError,
    NotCoordinatorError,
    OperationNotAttemptedError,
    error_of,
)
from kstore.errors.frames import drop_frames
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator import Coordinator
from kstore.server.transactions.verification import last_marker

if TYPE_CHECKING:
    from kstore.server.config.server_config import ServerConfig
    from kstore.server.other_brokers import OtherBrokers


class Addition:
    """Adds `partitions`. When `is_done`, `error` tells why this has failed, or is None.

    While the markers of the last transaction are being written, it waits for a short time, or asks another broker
    again, because the producer would wait longer before it repeats its request.
    """

    def __init__(
        self,
        config: ServerConfig,
        coordinator: Coordinator[Any],
        others: OtherBrokers | None,
        transactional_id: str,
        producer: ProducerEpoch,
        partitions: Collection[Partition],
    ) -> None:
        self._config = config
        self._coordinator = coordinator
        self._others = others
        self._transactional_id = transactional_id
        self._producer = producer
        self._replicas = partitions
        self._partitions = PartitionSet([each.topic_partition for each in partitions])
        # The partitions that another broker has added, each with its last marker before that request.
        self._markers_before: dict[Partition, int] = {}
        self._waiting: asyncio.Future[None] | None = None
        self._start()

    def _start(self) -> None:
        self.is_done = False
        self.error: KafkaError | None = None
        max_wait_ms = self._config.add_partitions_to_txn_retry_backoff_max_ms
        self._coordinator.decide(
            self._transactional_id,
            self,
            lambda shard, monotonic_ms: shard.add_partitions(
                self, self._transactional_id, self._producer, self._partitions, monotonic_ms, max_wait_ms=max_wait_ms
            ),
        )

    def complete(self, result: KafkaError | None) -> None:
        """Takes the result of this broker's coordinator."""
        self.error = result
        self.is_done = not isinstance(result, (ConcurrentTransactionsError, NotCoordinatorError))
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    async def finish(self) -> None:
        """Waits until `is_done`."""
        deadline = time.monotonic() + self._config.add_partitions_to_txn_retry_backoff_max_ms / 1000
        while not self.is_done:
            if self.error is None:
                self._waiting = asyncio.get_running_loop().create_future()
                await self._waiting
            if isinstance(self.error, NotCoordinatorError) and self._others is not None:
                self.error = await self._ask(self._others)
            if isinstance(self.error, ConcurrentTransactionsError) and time.monotonic() < deadline:
                await sleep(self._config.add_partitions_to_txn_retry_backoff_ms / 1000)
                self._start()
            else:
                self.is_done = True

    def has_verified(self, partition: Partition, producer: ProducerEpoch) -> bool:
        """True if another broker has added the partition, and no marker has arrived since it was asked.

        A verification would then only repeat that response (rule transaction-verification).
        """
        return producer == self._producer and self._markers_before.get(partition) == last_marker(partition, producer)

    def expire(self) -> None:
        """For batches that have to wait. The log may forget a marker during a long wait, so they are verified again."""
        self._markers_before = {}

    async def _ask(self, others: OtherBrokers) -> KafkaError | None:
        """Lets the coordinator on another broker add the partitions."""
        index = self._coordinator.partition_for(self._transactional_id)
        markers = {each: last_marker(each, self._producer) for each in self._replicas}
        try:
            codes = await others.add_partitions(
                TopicPartition(self._coordinator.topic.name, index),
                self._transactional_id,
                self._producer,
                self._partitions,
                verify_only=False,
            )
        except KafkaError as error:
            return drop_frames(error)
        failed = {code for code in codes.values() if code != NONE}
        if not failed:
            self._markers_before = {each: offset for each, offset in markers.items() if each.topic_partition in codes}
            return None
        # Prefer the real error, which the producer may retry, to OPERATION_NOT_ATTEMPTED of the partitions that could
        # be added.
        code = min(failed - {OperationNotAttemptedError.code} or failed)
        return error_of(code, f"{self._transactional_id!r}: partitions could not be added")
