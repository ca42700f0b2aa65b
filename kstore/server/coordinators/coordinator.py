"""A coordinator: one shard for each partition of its internal topic that this broker leads.

A group or transactional id belongs to the partition that it hashes to, and the leader of that partition coordinates it.
A partition with records is loaded in the background when this broker becomes its leader. An empty one is opened at the
first request (GroupCoordinator.scala, TransactionCoordinator.scala).

`coordinator_core.pyx` passes each request to its shard.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Protocol, override

from kstore.common.isolation import isolated
from kstore.errors import KafkaError, NotCoordinatorError
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_core import CoordinatorCore
from kstore.server.coordinators.internal_topic import InternalTopic, create_internal_topic, missing_brokers_text

if TYPE_CHECKING:
    from kstore.server.coordinators.shard_runner import ShardRunner
    from kstore.server.core_context import CoreContext


# Delay before a partition that could not be read is loaded again.
RELOAD_S = 10.0
# Clients count as waiting for a missing topic for this long after their last request.
WAITING_S = 30.0


class Completable(Protocol):
    """The response of a request, or of a part of it, that waits for its result. The kind of request decides on the
    type of the result."""

    def complete(self, result: Any) -> None: ...


class Reply(asyncio.Future[Any]):
    """A Completable for a coroutine to await. A result that is a KafkaError is raised."""

    def complete(self, result: Any) -> None:
        if self.done():
            return
        if isinstance(result, KafkaError):
            self.set_exception(result)
        else:
            self.set_result(result)


class Coordinator[Runner: "ShardRunner[Any]"](CoordinatorCore):
    """Runs a shard for each partition of an internal topic that this broker leads.

    `new_runner` gets the partition and the leader epoch.
    """

    def __init__(
        self, context: CoreContext, topic: InternalTopic, new_runner: Callable[[TopicPartition, int], Runner]
    ) -> None:
        self.topic = topic
        self._context = context
        self._new_runner = new_runner
        # Partition -> the leader epoch in which this broker is its coordinator.
        self._led: dict[int, int] = {}
        # Partitions that have records, or had a request.
        self._runners: dict[int, Runner] = {}
        self._unloaded: deque[Runner] = deque()
        self._loading = False
        self._topic_requested_s = -math.inf
        self.is_stopping = False

    # --- which partitions ---

    def on_elected(self, index: int, leader_epoch: int) -> None:
        """Loads the partition."""
        self._led[index] = leader_epoch
        partition_log = self._context.replicas.get(self.topic.name, index).log
        if partition_log.log_end_offset > partition_log.log_start_offset:
            self._begin_loading(self._add_runner(index))

    def on_new_epoch(self, index: int, leader_epoch: int) -> None:
        """Records a new leader epoch of a partition that this broker still leads. The shard is not reloaded."""
        self._led[index] = leader_epoch
        runner = self._runners.get(index)
        if runner is not None:
            runner.leader_epoch = leader_epoch

    def on_resigned(self, index: int) -> None:
        """Drops the shard. Its waiting requests get an error."""
        if self._led.pop(index, None) is not None:
            runner = self._runners.pop(index, None)
            if runner is not None:
                runner.unload()

    def _add_runner(self, index: int) -> Runner:
        runner = self._runners[index] = self._new_runner(TopicPartition(self.topic.name, index), self._led[index])
        return runner

    async def _load(self) -> None:
        """Loads the waiting partitions one after the other, until none is left."""
        try:
            while self._unloaded and not self.is_stopping:
                runner = self._unloaded.popleft()
                with isolated("loading %s", runner.topic_partition):
                    await runner.load()
                if runner.shard.failure is not None:
                    self._context.loop.call_later(RELOAD_S, self._load_again, runner)
        finally:
            self._loading = False

    def _load_again(self, failed: Runner) -> None:
        """Retries a failed load. If the log directory is offline, this broker is no longer the leader, and there is
        nothing to retry."""
        index = failed.topic_partition.partition
        if self.is_stopping or self._runners.get(index) is not failed:
            return
        runner = self._add_runner(index)
        runner.replace(failed)
        self._begin_loading(runner)

    def _begin_loading(self, runner: Runner) -> None:
        self._unloaded.append(runner)
        if not self._loading:
            self._loading = True
            self._context.start_task(self._load())

    def stop(self) -> None:
        """Stops all shards. After this, no shard changes and nothing is appended."""
        self.is_stopping = True
        self._led.clear()
        # Unload the shards to end their waiting requests, which are tasks that the broker's shutdown waits for.
        for runner in self._runners.values():
            runner.unload()

    async def create_topic(self) -> None:
        """Creates the topic if it does not exist. Raises KafkaError."""
        self._topic_requested_s = self._context.loop.time()
        await create_internal_topic(self._context, self.topic, lambda: self.is_stopping)

    def creation_problem(self) -> str | None:
        """The reason why the topic cannot be created, if clients are waiting for it."""
        is_needed = self._context.loop.time() - self._topic_requested_s < WAITING_S
        return missing_brokers_text(self._context, self.topic) if is_needed else None

    # --- requests ---

    def runner_for(self, key: str) -> Runner:
        """The runner of the shard that has this group or transactional id. Raises NotCoordinatorError."""
        return self.runner_at(self.partition_for(key))

    @override
    def runner_at(self, index: int) -> Runner:
        """The runner of partition `index`; an empty one is opened on demand. Raises NotCoordinatorError."""
        runner = self._runners.get(index)
        if runner is not None:
            return runner
        if index not in self._led:
            raise NotCoordinatorError(f"this broker does not lead {self.topic.name}-{index}")
        runner = self._add_runner(index)
        runner.begin_empty()
        return runner

    def loaded_runners(self) -> Iterator[Runner]:
        """The runners whose shards are loaded, for metrics."""
        return (runner for runner in self._runners.values() if runner.shard.is_loaded)
