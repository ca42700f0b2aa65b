"""Takes the replicas on a full or hung disk out of their ISRs (rules full-disk and hang-handover).

The broker uses Kafka's report of a failed log directory, which every controller knows: it writes a notification, gets a
LeaderAndIsr request, and responds KAFKA_STORAGE_ERROR for these replicas. The controller elects other leaders and
shrinks the ISRs. Then the broker reports the replicas as online again, because a Kafka controller deletes no topic that
has an offline replica. They stay out of the ISR, because they do not fetch (replica/fetcher.py).

Brokers take turns (cluster/zk/turns.py), because what they know of each other's disks may be a moment old. Otherwise
the last two members could leave at once, and a Kafka controller would not elect one when they are online again.
"""

import logging
from asyncio.tasks import sleep
from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cluster.image import PartitionImage
from kstore.cluster.zk.session import ZkSession
from kstore.cluster.zk.turns import TurnQueue
from kstore.cluster.zk.znodes import HANDOVER, LOG_DIR_EVENT_PREFIX, log_dir_event_json
from kstore.errors import NONE, CorruptMetadataError, KafkaStorageError, SessionLostError, StaleControllerEpochError
from kstore.model import TopicPartition
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.replication.full_disks import HANDOVER_LINE, FullDisks

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

POLL_S = 0.05
# How long a broker waits for the controller before it reports again.
CONTROLLER_WAIT_S = 2
# A longer turn is ended by the next broker, because its owner has probably died.
MAX_TURN_MS = 3000


class FullDiskHandover:
    def __init__(self, context: CoreContext, broker: ClusterBroker, session: ZkSession) -> None:
        self._context = context
        self._broker = broker
        self._session = session
        self._full_disks = FullDisks(context, broker)
        self._turns = TurnQueue(session, HANDOVER, max_turn_ms=MAX_TURN_MS)
        self._is_running = False
        self._is_stopped = False
        self._has_turn = False
        # Replicas that were reported as offline at any time, and those of them that were not reported as online since.
        self._reported: set[TopicPartition] = set()
        self._offline: set[TopicPartition] = set()
        # True if the controller has to repeat its LeaderAndIsr request, because missing logs can be created now.
        self._can_create_logs = False

    def check(self, *, has_space_again: bool) -> None:
        """Starts a report to the controller if one is needed. To be called after each check of the disks."""
        replicas = self._context.replicas
        self._can_create_logs |= has_space_again and bool(replicas.without_log)
        self._full_disks.update()
        if self._is_running or self._is_stopped or not self._broker.is_registered:
            return
        if self._can_create_logs or self._turns.may_be_queued or self._full_disks.leaving() or self._must_return():
            self._is_running = True
            self._context.start_task(self._run())

    def stop(self) -> None:
        """Ends the reports, because the broker shuts down and the controller stops its replicas."""
        self._is_stopped = True
        self._full_disks.close()

    def error_for(
        self, key: TopicPartition, state: LeaderAndIsrRequest.LeaderAndIsrPartitionState, error_code: int
    ) -> int:
        """The error of a partition in a LeaderAndIsr response. `error_code` is the result of applying its `state`."""
        partition = self._context.replicas.partitions.get(key)
        if partition is None or partition.leader_epoch != state.leader_epoch:
            return error_code
        if self._has_turn and self._full_disks.should_leave(partition, state.leader, state.isr, len(state.replicas)):
            self._reported.add(key)
            self._offline.add(key)
            return KafkaStorageError.code
        self._offline.discard(key)
        # A repeated state is stale, but only NONE tells the controller that the replica is online.
        return NONE if key in self._reported and error_code == StaleControllerEpochError.code else error_code

    # --- what has to be reported ---

    def _must_return(self) -> bool:
        """True if the controller takes a reported replica for offline, or has stopped it, as Kafka's does."""
        replicas = self._context.replicas
        self._reported = {key for key in self._reported if self._state(key) is not None and key not in replicas.offline}
        self._offline &= self._reported
        return bool(self._offline) or any(key not in replicas.partitions for key in self._reported)

    def _state(self, key: TopicPartition) -> PartitionImage | None:
        """The metadata of a partition, or None if this broker is not one of its replicas."""
        topic = self._broker.image.topics.get(key.topic)
        state = None if topic is None else topic.partitions.get(key.partition)
        return state if state is not None and self._context.node_id in state.replicas else None

    # --- reports ---

    async def _run(self) -> None:
        try:
            if self._full_disks.leaving():
                await self._leave()
            if self._turns.may_be_queued:
                await self._turns.leave()
            if not self._is_stopped and (self._can_create_logs or self._must_return()):
                await self._notify_controller()
                self._can_create_logs = False
                await self._wait_while(self._must_return)
        except (SessionLostError, CorruptMetadataError) as error:
            log.warning("%s: not reported to the controller yet: %s", self._full_disks.reason, error)
        finally:
            self._is_running = False

    async def _leave(self) -> None:
        while not self._is_stopped and not await self._turns.try_turn(self._context.clock.monotonic_ms()):
            await sleep(POLL_S)
        leaving = self._full_disks.leaving()
        if self._is_stopped or not leaving:
            return
        log.warning(HANDOVER_LINE, self._full_disks.reason, self._context.node_id)
        self._has_turn = True
        try:
            await self._notify_controller()
            await self._wait_while(lambda: not leaving.isdisjoint(self._full_disks.leaving()))
        finally:
            self._has_turn = False

    async def _notify_controller(self) -> None:
        await self._session.create(LOG_DIR_EVENT_PREFIX, log_dir_event_json(self._context.node_id), sequential=True)

    async def _wait_while(self, is_pending: Callable[[], bool]) -> None:
        loop = self._context.loop
        deadline = loop.time() + CONTROLLER_WAIT_S
        while not self._is_stopped and is_pending() and loop.time() < deadline:
            await sleep(POLL_S)
