"""The common part of the back ends that have other brokers: replicas follow leaders, and leaders watch their ISR."""

import logging
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial

from kstore.cluster.image import BrokerEndpoint, BrokerImage, ClusterImage
from kstore.common.isolation import log_failure
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.dirs.log_dirs import end_incarnation
from kstore.model import TopicPartition
from kstore.replica.stalls import TICK_MS
from kstore.server.context import Context
from kstore.server.metadata.backend import FollowerLag, MetadataBackend, Periodic, Status
from kstore.server.metadata.contact import LostContact
from kstore.server.metadata.member import Member
from kstore.server.other_brokers import OtherBrokers
from kstore.server.replication.peers import client_to
from kstore.server.replication.replica_fetchers import ReplicaFetchers
from kstore.server.replication.tombstone_guard import QUESTIONS_MS, TombstoneGuard
from kstore.server.time_slices import TimeSlices
from kstore.server.waiting.effects import Replication

log = logging.getLogger(__name__)

CONTACTS_MS = 1000
# The time between two warnings about the same peer.
WARNING_PAUSE_S = 60


class ClusterBackend(MetadataBackend, ABC):
    has_other_brokers = True

    def __init__(self, context: Context, member: Member, fetchers: ReplicaFetchers) -> None:
        self._context = context
        self._member = member
        self._fetchers = fetchers
        self._last_turn_s = time.monotonic()
        self._lost_contacts: dict[int | None, LostContact] = {}
        self._rarely = RateLimitedLogger(log, WARNING_PAUSE_S)

    def attach_replication(self, replication: Replication) -> OtherBrokers:
        context = self._context
        context.replicas.alive = set()
        context.replicas.is_elsewhere = self._is_known
        for log_dir in context.replicas.logs.dirs:
            log_dir.is_in_cluster = log_dir.space.takes_copies = True
        context.effects.replication = replication
        new_client = partial(client_to, context, in_poller=True)
        others = context.other_brokers = OtherBrokers(self._member, context.node_id, new_client)
        self._tombstone_guard = TombstoneGuard(context, others.ask, self.has_controller)
        return others

    @abstractmethod
    def has_controller(self) -> bool:
        """True if this broker would learn of a new replica."""

    async def answer_cleaner(self) -> None:
        await self._tombstone_guard.answer_all()

    def _is_known(self, topic: str, index: int) -> bool:
        return self._member.image.has_partition(TopicPartition(topic, index))

    def on_log_dir_failure(self) -> None:
        # End the incarnation in a thread and do not wait for it, because a failed disk may hang.
        self._context.loop.run_in_executor(None, end_incarnation, list(self._context.replicas.logs.dirs))

    @property
    def live_brokers(self) -> Mapping[int, BrokerImage]:
        return self._member.image.brokers

    def periodic_tasks(self) -> Iterable[Periodic]:
        # The ISR is checked twice within replica.lag.time.max.ms (ReplicaManager.startup).
        yield max(self._context.config.replica_lag_time_max_ms // 2, 1), self.shrink_isrs
        yield TICK_MS, self.excuse_followers
        yield CONTACTS_MS, self.check_contacts
        if self._context.config.log_cleaner_enable:
            yield QUESTIONS_MS, self._tombstone_guard.ask_replicas

    def lost_contacts(self) -> Iterable[LostContact]:
        return self._lost_contacts.values()

    async def check_contacts(self) -> None:
        """Records and logs one lost contact for each peer. It ignores brokers that have left the cluster."""
        assert self._context.other_brokers is not None
        found: dict[int | None, LostContact] = {}
        for lost in (
            *self._fetchers.lost_contacts(),
            *self.lost_control_contacts(),
            *self._context.other_brokers.lost_contacts(),
        ):
            if lost.broker_id is None or lost.broker_id in self.live_brokers:
                found.setdefault(lost.broker_id, lost)
        self._lost_contacts = found
        for lost in found.values():
            self._rarely.log(lost.broker_id, logging.WARNING, "no contact for %d s: %s", lost.duration_s, lost)

    @abstractmethod
    def lost_control_contacts(self) -> Iterator[LostContact]:
        """The failing connections to the controller, and from this broker while it is the controller."""

    async def shrink_isrs(self) -> None:
        """Proposes to remove lagging replicas from the ISR."""
        context = self._context
        slices = TimeSlices()
        for partition in [each for each in context.replicas if each.leader is not None]:
            await slices.give_way()
            if time.monotonic() - self._last_turn_s >= 2 * TICK_MS / 1000:
                await self.excuse_followers()
            try:
                context.effects.deliver(partition.maybe_shrink_isr(context.clock.monotonic_ms()))
            except Exception as error:
                log_failure(error, "%s: checking the ISR", partition.topic_partition)
        self._fetchers.match_config()

    async def excuse_followers(self) -> None:
        """Stops the lag timers for the time in which the loop stood still or a disk hung (rule own-stall)."""
        context, now_s = self._context, time.monotonic()
        passed_ms, self._last_turn_s = int(1000 * (now_s - self._last_turn_s)), now_s
        has_stood_still = passed_ms >= 2 * TICK_MS
        hung = {path for path, disk in context.hung_disks.disks.items() if disk.is_hung}
        for partition in context.replicas if has_stood_still or hung else ():
            if partition.leader is not None and partition.log.log_dir.path in hung:
                partition.leader.excuse_followers(passed_ms, context.clock.monotonic_ms())
            elif partition.leader is not None and has_stood_still:
                partition.leader.excuse_followers(passed_ms - TICK_MS, context.clock.monotonic_ms())

    # --- a hung disk (server/hangs) ---

    @property
    def image(self) -> ClusterImage:
        return self._member.image

    def endpoint_of(self, broker_id: int) -> BrokerEndpoint:
        return self._member.endpoint_of(broker_id)

    def hand_over_stalled(self) -> None:
        """Takes the replicas on a hung disk out of their ISRs, and keeps them out during the stall."""
        self._fetchers.suspend(self._context.hung_disks.staying_out(self.image, has_controller=self.has_controller()))

    @abstractmethod
    async def leave_stalled(self, confirm: Callable[[], bool]) -> bool:
        """Runs in the watchdog's thread. Leaves the cluster if `confirm` agrees at the last moment. True if it has."""

    @abstractmethod
    def on_left(self) -> None:
        """Called when the event loop notices that."""

    async def read_states(self, topics: Collection[str]) -> ClusterImage | None:
        """The stored states of these topics, for either thread. None if only the event loop learns of states, which it
        then also does after the broker has left. Raises SessionLostError."""
        return None

    def has_timed_out(self, blocked_ms: int) -> bool:
        """True if the controller takes a broker for dead whose event loop was blocked for this long."""
        return False

    @abstractmethod
    async def prepare_return(self) -> bool:
        """True if the broker may accept connections again. Raises SessionLostError."""

    @abstractmethod
    def on_returned(self) -> None: ...

    # --- metrics ---

    def status(self) -> Status:
        fetchers = self._fetchers
        lags = (FollowerLag(partition, key.leader_id, key.number, lag) for partition, key, lag in fetchers.lags())
        return Status(
            lags=lags,
            max_lag=fetchers.max_lag,
            failed_partitions=fetchers.failed_partitions,
            held_partitions=self._tombstone_guard.held_partitions(),
        )
