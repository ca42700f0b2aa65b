"""Runs one shard of a coordinator: appends its records, sends its responses, keeps its timers.

The shard decides, and this module does what it decided. Writes complete in the order of their decisions, and a response
that depends on a write is sent after it. Deadlines use the monotonic clock, stored timestamps use wall time.

`shard_runner_core.pyx` has the steps of every request, and calls this module for the rare ones.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, override

from kstore.common.isolation import isolated
from kstore.coordinator.writes import Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import (
    CoordinatorNotAvailableError,
    KafkaError,
    NotCoordinatorError,
)
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator_append import CoordinatorAppend
from kstore.server.coordinators.log_replay import load
from kstore.server.coordinators.shard_runner_core import ShardRunnerCore, send_responses
from kstore.server.coordinators.shared_batch import SharedBatch

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

METADATA_CHECK_S = 0.01


class Decision(Protocol):
    @property
    def responses(self) -> Sequence[tuple[Ticket, object]]: ...
    @property
    def writes(self) -> Sequence[Write]: ...


class Shard(Protocol):
    """The interface of GroupShard, StateShard and TransactionShard."""

    is_loaded: bool
    failure: KafkaError | None
    wall_offset_ms: int

    @property
    def next_deadline_ms(self) -> int | None: ...
    @property
    def contents(self) -> str: ...  # for the log
    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None: ...
    def finish_loading(self, monotonic_ms: int) -> Decision: ...
    def unload(self, error: KafkaError | None = None) -> Decision: ...
    def on_committed(self, write: Write, *, base_offset: int, monotonic_ms: int) -> Decision: ...
    def on_append_failed(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision: ...
    def tick(self, monotonic_ms: int) -> Decision: ...


class LogSettings(NamedTuple):
    """How the records of a shard are read and written."""

    acks: int
    timeout_ms: int  # how long a write may take to be committed
    load_buffer_bytes: int
    compression: int


class ShardRunner[ShardType: Shard](ShardRunnerCore):
    def __init__(
        self,
        context: CoreContext,
        topic_partition: TopicPartition,
        shard: ShardType,
        settings: Callable[[], LogSettings],
        *,
        leader_epoch: int,
    ) -> None:
        self.topic_partition = topic_partition
        self.shard = shard
        self._settings = settings  # called again when the broker's configuration has changed
        self.is_gone = False
        self.load_ms = 0
        self._context = context
        self.leader_epoch = self._elected_epoch = leader_epoch
        self._pending: deque[tuple[Write, CoordinatorAppend]] = deque()  # their results are reported in order
        # The writes after the pending ones. They are appended when those are done, or before a write that cannot join.
        self._shared: SharedBatch | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0

    # --- its life ---

    def begin_empty(self) -> None:
        """Starts the shard of an empty partition, which needs no loading."""
        self._set_clock()
        self._apply(self.shard.finish_loading(self._monotonic_ms()))

    async def load(self) -> None:
        """Loads the records of the partition. Requests get COORDINATOR_LOAD_IN_PROGRESS meanwhile."""
        began_ms = self._monotonic_ms()
        try:
            records = await self.replay(self._context.replicas.get(*self.topic_partition))
            await self.on_replayed()
        except Exception as error:
            # Do not serve a partly loaded shard: a consumer whose offset is missing would start from the beginning or
            # the end.
            is_unexpected = not isinstance(error, KafkaError | OSError)
            log.error("%s cannot be loaded: %s", self.topic_partition, error, exc_info=is_unexpected)
            failure = CoordinatorNotAvailableError(f"{self.topic_partition} cannot be loaded")
            self._end(failure)
            self.shard.failure = failure
            return
        if self.is_gone:
            return
        self.load_ms = self._monotonic_ms() - began_ms
        self.finish_loading()
        log.info("loaded %s: %d records, %s in %d ms", self.topic_partition, records, self.shard.contents, self.load_ms)

    async def replay(self, partition: Partition) -> int:
        """Returns the number of records."""
        max_bytes, threads = self._settings().load_buffer_bytes, self._context.cold_reads
        return await load(self.shard, partition, threads, max_bytes=max_bytes, is_given_up=lambda: self.is_gone)

    async def wait_for_metadata(self) -> None:
        """Waits until the image has this election. With ZooKeeper, UpdateMetadata arrives after LeaderAndIsr."""
        while not self.is_gone:
            state = self._context.topics.image.partition(self.topic_partition)
            if state is not None and state.leader_epoch >= self._elected_epoch:
                return
            await sleep(METADATA_CHECK_S)

    async def on_replayed(self) -> None:
        """Runs between the replay and the first request. An error fails the load."""

    def finish_loading(self) -> None:
        """The shard begins to act on the loaded state, and to accept requests."""
        self._set_clock()
        self._apply(self.shard.finish_loading(self._monotonic_ms()))

    def replace(self, failed: ShardRunner[ShardType]) -> None:
        """Takes over from a runner whose load has failed."""

    def unload(self) -> None:
        """Unloads the shard, because this broker is no longer the leader. All waiting requests get NOT_COORDINATOR."""
        self._end(NotCoordinatorError(f"this broker does not lead {self.topic_partition} any more"))

    def _end(self, error: KafkaError) -> None:
        self.stop()
        self._pending.clear()
        self._shared = None
        send_responses(self.shard.unload(error))

    def stop(self) -> None:
        self.is_gone = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # --- deciding ---

    def ask[Value](self, call: Callable[[ShardType, int], Value]) -> Value:
        """Runs `call` on the shard and returns its result. Raises KafkaError."""
        try:
            return call(self.shard, self._monotonic_ms())
        finally:
            self._set_timer()

    @override
    def write_markers(self, markers: Sequence[Any]) -> None:
        """Only the decisions of a transaction shard have `markers`, so only its runner implements this."""
        raise NotImplementedError

    # --- writing ---

    @override
    def _transaction_of(self, write: Write) -> object:
        """A value that changes when a transaction of the write's producer begins or ends in this log."""
        producer = write.producer if write.marker is None else write.marker.producer
        if producer is None or (partition := self._context.replicas.partitions.get(self.topic_partition)) is None:
            return None
        entry = partition.log.producer_state.producers.get(producer.id)
        return None if entry is None else (entry.last_marker_offset, entry.current_txn_first_offset)

    @override
    def _check(self, write: Write, transaction: object) -> None:
        """The write was verified before it waited for the disk. Its retry is verified again."""
        write.check()
        if self._transaction_of(write) != transaction:
            raise CoordinatorNotAvailableError(
                f"{self.topic_partition}: a transaction changed during a wait for the disk"
            )

    @override
    def _share(self, write: Write) -> bool:
        """Adds the write to the shared batch. False if it has to be appended on its own."""
        monotonic_ms = self._monotonic_ms()
        if self._shared is not None and monotonic_ms < self._shared.closes_ms:
            return self._shared.add(write)
        self._append_shared()
        partition = self._context.replicas.partitions.get(self.topic_partition)
        if partition is None:
            return False
        shared = SharedBatch(partition.log.config, self._settings().timeout_ms, monotonic_ms)
        self._shared = shared if shared.add(write) else None
        return self._shared is not None

    @override
    def _append_shared(self) -> None:
        shared, self._shared = self._shared, None
        if shared is None:
            return
        settings = self._settings()
        timeout_ms = shared.timeout_left_ms(self._monotonic_ms())
        append = CoordinatorAppend(
            self._context, settings.acks, timeout_ms, on_done=self._on_late_append, on_refusal=shared.refuse
        )
        self._pending += [(write, append) for write in shared.writes]
        records = chain.from_iterable(write.records for write in shared.writes)
        batch = self._batch(shared.writes[0].producer, records, settings.compression)
        append.start(self.topic_partition, batch, leader_epoch=self.leader_epoch)

    @override
    def _on_failed_write(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision:
        what = f"{len(write.records)} records were" if write.marker is None else "a marker was"
        log.warning("%s: %s not written: %s", self.topic_partition, what, error)
        return self.shard.on_append_failed(write, error, monotonic_ms)

    # --- time ---

    def _monotonic_ms(self) -> int:
        return self._context.clock.monotonic_ms()

    @override
    def _restart_timer(self, deadline_ms: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        delay_ms = max(0, deadline_ms - self._monotonic_ms())
        self._timer_ms = deadline_ms
        self._timer = self._context.loop.call_later(delay_ms / 1000, self._time_is_up)

    def _time_is_up(self) -> None:
        self._timer = None
        with isolated("%s: a timer of the coordinator", self.topic_partition):
            self.tick()
        self._set_timer()
        self._context.effects.end_turn()

    def tick(self) -> None:
        """Lets the shard handle the deadlines that have passed."""
        if self.is_gone:
            return
        deadline_ms, monotonic_ms = self.shard.next_deadline_ms, self._monotonic_ms()
        if deadline_ms is not None and deadline_ms <= monotonic_ms:
            self._set_clock()
            self._apply(self.shard.tick(monotonic_ms))
        else:
            self._set_timer()
