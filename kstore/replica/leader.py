"""The leader of one partition during one leader epoch: appends, follower state, high watermark and ISR changes.

The high watermark is the smallest log end of the maximal ISR (rules new-leader-watermark, maximal-isr and
min-isr-commit; Partition.scala). The leader's own log end counts at once. A follower's log end is the offset that it
last fetched from.
"""

import logging
from collections.abc import Container
from typing import TYPE_CHECKING

from kstore._native.hot_fields import LeaderFields
from kstore._native.log.leader_append import append_ordinary
from kstore.error_names import error_codes
from kstore.errors import NotEnoughReplicasError, NotLeaderOrFollowerError, UnknownLeaderEpochError
from kstore.log.partition.append import CLIENT, COORDINATOR, CheckedBatch, LogAppendInfo
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_replay import CONTROL, TRANSACTIONAL
from kstore.model import ZERO_UUID
from kstore.replica.effects import (
    NO_EFFECTS,
    Effect,
    HighWatermarkAdvanced,
    IsrProposed,
    LowWatermarkMoved,
    RecordsAppended,
)
from kstore.replica.high_watermark import effective_min_isr, high_watermark
from kstore.replica.isr import Committed, IsrState, PendingExpand, PendingShrink
from kstore.replica.replica_state import NO_BROKER_EPOCH, ReplicaState

if TYPE_CHECKING:
    from typing_extensions import Buffer

logger = logging.getLogger(__name__)

LAG_TIME_MAX_MS = 30_000
NO_EPOCH = -1

# How long a producer may wait for a response of the previous leader: request.timeout.ms is 30 s by default.
PREVIOUS_LEADER_MS = 30_000

# After these errors the ISR is known to be unchanged (rule isr-proposal).
NOT_APPLIED = error_codes("OPERATION_NOT_ATTEMPTED", "INELIGIBLE_REPLICA")
# After these errors the ISR may have changed. The maximal ISR counts until new metadata arrives.
AWAIT_METADATA = error_codes(
    "UNKNOWN_TOPIC_OR_PARTITION",
    "INVALID_REQUEST",
    "FENCED_LEADER_EPOCH",
    "INVALID_UPDATE_VERSION",
    "UNKNOWN_TOPIC_ID",
    "NEW_LEADER_ELECTED",
)


class AllBrokers:
    """Contains every broker id."""

    def __contains__(self, broker_id: object) -> bool:
        return True


class Leader(LeaderFields):
    __slots__ = (
        "alive",
        "broker_id",
        "elected_monotonic_ms",
        "epoch_start_offset",
        "followers",
        "is_standalone",
        "isr_state",
        "lag_time_max_ms",
        "last_activity_ms",
        "log",
        "partition_epoch",
        "remote_end_offsets",
        "since_epoch",
    )

    def __init__(
        self,
        log: PartitionLog,
        *,
        broker_id: int,
        epoch: int,
        replicas: tuple[int, ...],
        isr: frozenset[int],
        partition_epoch: int = 0,
        last_term: "Leader | None" = None,
        alive: Container[int] | None = None,
        lag_time_max_ms: int = LAG_TIME_MAX_MS,
        monotonic_ms: int = 0,
    ) -> None:
        """Begins a leader epoch.

        `last_term` is the Leader of the epoch before, if that was this broker too. `alive` are the live brokers, or
        None for a broker that runs without a cluster.
        """
        self.log = log
        self.broker_id = broker_id
        self.epoch = epoch
        # The first epoch since which this broker has been the leader without a break. Records appended since are kept.
        self.since_epoch: int = epoch if last_term is None else last_term.since_epoch
        self.elected_monotonic_ms: int = monotonic_ms if last_term is None else last_term.elected_monotonic_ms
        self.partition_epoch = partition_epoch
        self.replicas = replicas
        self.isr_state: IsrState = Committed(isr)
        self.alive: Container[int] = AllBrokers() if alive is None else alive
        # Without a cluster this broker has the only replica, even if the topic had more in its old cluster.
        self.is_standalone = alive is None
        self.lag_time_max_ms = lag_time_max_ms
        # Time of the last fetch or ISR check.
        self.last_activity_ms = monotonic_ms
        # Log ends of the followers, -1 before the first fetch. An in-sync follower that has not fetched from this
        # leader yet keeps the high watermark where it is (rule new-leader-watermark).
        known: dict[int, int] = {} if last_term is None else last_term.remote_end_offsets
        states: dict[int, ReplicaState] = {} if last_term is None else last_term.followers
        self.remote_end_offsets: dict[int, int] = {
            replica: known.get(replica, -1) for replica in replicas if replica != broker_id
        }
        self.followers: dict[int, ReplicaState] = {}
        for replica in self.remote_end_offsets:
            state = self.followers[replica] = states.get(replica) or ReplicaState()
            state.start_epoch(
                end_offset=log.log_end_offset,
                is_in_sync=replica in isr,
                is_new_leader=replica not in states,
                monotonic_ms=monotonic_ms,
            )
        # The log records the epoch before its first record, so that a follower with a later epoch finds where to
        # truncate (rule epoch-before-append).
        self.epoch_start_offset = log.log_end_offset
        log.assign_epoch_start_offset(epoch, self.epoch_start_offset)

    @property
    def isr(self) -> frozenset[int]:
        """The ISR that the controller has confirmed."""
        return self.isr_state.isr

    @isr.setter
    def isr(self, isr: frozenset[int]) -> None:
        self.isr_state = Committed(isr)

    # --- the log ---

    def append(
        self,
        buffer: "Buffer",
        position: int,
        size: int,
        *,
        required_acks: int,
        now_ms: int,
        wait: bool = True,
        checked: CheckedBatch | None = None,
        origin: str = CLIENT,
    ) -> tuple[LogAppendInfo, tuple[Effect, ...]]:
        """Appends the batch in `buffer[position:position + size]` and writes its offsets into the buffer.

        Raises NotEnoughReplicasError if `required_acks` is -1 and the ISR is too small (rule acks-all),
        NotLeaderOrFollowerError if the previous leader may have earlier batches of the producer, and the errors of
        `PartitionLog.append_as_leader`.
        """
        log = self.log
        if required_acks == -1 and not self.has_min_isr():
            raise NotEnoughReplicasError(
                f"{log.topic_partition} has {len(self.isr)} in-sync replicas, fewer than min.insync.replicas"
            )
        previous_leader_may_hold_batches = self.previous_leader_may_hold_batches()
        has_followers = bool(self.remote_end_offsets)
        info = None
        # Try the fast append, unless `OrdinaryProduces` has already tried it: for Produce requests without followers.
        is_untried = has_followers or origin == COORDINATOR
        if is_untried and checked is None and not previous_leader_may_hold_batches:
            is_committed = not has_followers and log.flushes_by_time_only
            allowed_attributes = TRANSACTIONAL | CONTROL if origin == COORDINATOR else TRANSACTIONAL
            info = append_ordinary(log, buffer, position, size, self.epoch, now_ms, is_committed, allowed_attributes)
            if info is not None and is_committed:
                return info, (HighWatermarkAdvanced(log.topic_partition, info.last_offset + 1),)
        if info is None:
            info = log.append_as_leader(
                buffer,
                position,
                size,
                leader_epoch=self.epoch,
                now_ms=now_ms,
                origin=origin,
                previous_leader_may_hold_batches=previous_leader_may_hold_batches,
                wait=wait,
                checked=checked,
            )
        effects = self.advance_high_watermark()
        return info, (RecordsAppended(log.topic_partition), *effects) if has_followers else effects

    def is_followed(self, earliest_ms: int) -> bool:
        """True if an in-sync replica, if there is one, still treats this broker as the leader: it has fetched twice
        since `earliest_ms`. One fetch is no proof, because a broker that was paused may find an old one in its sockets.
        """
        others = [] if self.is_standalone else self.isr_state.isr - {self.broker_id}
        return not others or any(self.followers[replica].previous_fetch_ms >= earliest_ms for replica in others)

    def previous_leader_may_hold_batches(self) -> bool:
        """True if another broker led until recently, so that producers may still wait for its responses.

        An idempotent producer has up to five batches in flight. It may send the first to the previous leader and the
        second to this one, which does not know the producer. Kafka appends the second and refuses the first when it is
        retried (KIP-360). The client then starts a new producer epoch and sends all batches again, so records are
        duplicated. If this leader refuses the second batch instead, the client retries all of them in order.
        """
        if self.is_standalone or self.since_epoch == 0 or not self.remote_end_offsets:
            return False
        return self.last_activity_ms - self.elected_monotonic_ms < PREVIOUS_LEADER_MS

    def advance_high_watermark(self) -> tuple[Effect, ...]:
        """Raises the high watermark to the smallest log end of the in-sync replicas. If `flush.messages` is set,
        records that are not flushed do not count (UnifiedLog.append flushes first)."""
        log = self.log
        return self._raise_high_watermark(log.recovery_point if log.must_flush else log.log_end_offset)

    def start(self) -> tuple[Effect, ...]:
        """Raises the high watermark at the start of the epoch, flushed or not."""
        return self._raise_high_watermark(self.log.log_end_offset)

    def _raise_high_watermark(self, end: int) -> tuple[Effect, ...]:
        log = self.log
        if self.remote_end_offsets:
            # Nothing is committed below min.insync.replicas (rule min-isr-commit, KAFKA-15583).
            if not self.is_standalone and not self.has_min_isr():
                return NO_EFFECTS
            end = high_watermark([end, *self._isr_ends_below(end)])
        if end <= log.high_watermark:
            return NO_EFFECTS
        log.maybe_increment_high_watermark(end)
        return (HighWatermarkAdvanced(log.topic_partition, end),)

    def _isr_ends_below(self, end: int) -> list[int]:
        """The log ends below `end` of the maximal ISR and of followers that are about to join it. A follower could
        never catch up with a high watermark that does not wait for it (rule maximal-isr)."""
        maximal = self.isr_state.maximal
        leader_end = self.log.log_end_offset
        return [
            other
            for replica, other in self.remote_end_offsets.items()
            if other < end and (replica in maximal or self._is_about_to_join(replica, other, leader_end))
        ]

    def _is_about_to_join(self, replica: int, end_offset: int, leader_end: int) -> bool:
        if self.is_standalone or replica not in self.alive:
            return False
        return self.followers[replica].is_caught_up(
            end_offset, leader_end=leader_end, lag_ms=self.lag_time_max_ms, monotonic_ms=self.last_activity_ms
        )

    def has_min_isr(self) -> bool:
        """True if an append with acks=all may be accepted (rule acks-all)."""
        return len(self.isr_state.isr) >= effective_min_isr(self.log.config.min_insync_replicas, len(self.replicas))

    def has_min_maximal_isr(self) -> bool:
        """True if an append with acks=all may be acknowledged (rule acks-all)."""
        needed = effective_min_isr(self.log.config.min_insync_replicas, len(self.replicas))
        return len(self.isr_state.maximal) >= needed

    # --- followers ---

    def check_replica(
        self, replica_id: int, broker_epoch: int = NO_BROKER_EPOCH, *, current_leader_epoch: int = NO_EPOCH
    ) -> ReplicaState:
        """The state of a follower.

        Raises NotLeaderOrFollowerError for a broker that has no replica, or that fetches with the broker epoch of an
        earlier registration (rule broker-epoch). Raises UnknownLeaderEpochError instead if the request has our leader
        epoch: the broker may know a newer assignment and has to retry (Partition.followerReplicaOrThrow).
        """
        state = self.followers.get(replica_id)
        if state is None:
            facts = f"broker {replica_id} is no follower of {self.log.topic_partition}"
            raise NotLeaderOrFollowerError(facts) if current_leader_epoch < 0 else UnknownLeaderEpochError(facts)
        if NO_BROKER_EPOCH < broker_epoch < state.broker_epoch:
            raise NotLeaderOrFollowerError(
                f"broker {replica_id} fetches {self.log.topic_partition} with broker epoch {broker_epoch}, after an"
                f" earlier fetch with {state.broker_epoch}"
            )
        return state

    def on_follower_fetch(
        self,
        replica_id: int,
        offset: int,
        *,
        log_start_offset: int,
        leader_end: int,
        broker_epoch: int,
        topic_id: bytes,
        monotonic_ms: int,
    ) -> tuple[Effect, ...]:
        """Records that a follower fetched from `offset` when our log ended at `leader_end`, so it has everything below
        `offset` (rule fetch-counts-once)."""
        self.last_activity_ms = monotonic_ms
        state = self.followers[replica_id]
        effects = NO_EFFECTS
        if state.log_start_offset != log_start_offset:
            effects = (LowWatermarkMoved(self.log.topic_partition),)
        state.on_fetch(
            offset,
            log_start_offset=log_start_offset,
            leader_end=leader_end,
            broker_epoch=broker_epoch,
            monotonic_ms=monotonic_ms,
        )
        has_moved = self.remote_end_offsets[replica_id] != offset
        self.remote_end_offsets[replica_id] = offset
        if replica_id not in self.isr_state.isr:
            effects += self._maybe_expand_isr(replica_id, topic_id)
        return effects + self.advance_high_watermark() if has_moved else effects

    @property
    def low_watermark(self) -> int:
        """The smallest log start of this replica and the live followers; -1 while one of them has not reported its own
        (Partition.lowWatermarkIfLeader)."""
        if self.is_standalone:
            return self.log.log_start_offset
        starts = [state.log_start_offset for replica, state in self.followers.items() if replica in self.alive]
        return min([self.log.log_start_offset, *starts])

    @property
    def is_under_replicated(self) -> bool:
        return len(self.isr_state.isr) < len(self.replicas)

    @property
    def is_under_min_isr(self) -> bool:
        return not self.has_min_isr()

    @property
    def is_at_min_isr(self) -> bool:
        needed = effective_min_isr(self.log.config.min_insync_replicas, len(self.replicas))
        return len(self.isr_state.isr) == needed

    # --- changes of the ISR ---

    def _maybe_expand_isr(self, replica_id: int, topic_id: bytes) -> tuple[Effect, ...]:
        """Proposes to add a live follower that has reached the high watermark and the start of this epoch (rule
        isr-expansion). The caller has just seen it fetch in this epoch."""
        state = self.isr_state
        if not isinstance(state, Committed) or replica_id in state.isr or replica_id not in self.alive:
            return NO_EFFECTS
        end_offset = self.remote_end_offsets[replica_id]
        if end_offset < self.log.high_watermark or end_offset < self.epoch_start_offset:
            return NO_EFFECTS
        self.isr_state = PendingExpand(state.isr, replica_id)
        logger.info(
            "%s: expand ISR, isr=%s joining=%d follower_end=%d high_watermark=%d log_end=%d",
            self.log.topic_partition,
            sorted(state.isr),
            replica_id,
            end_offset,
            self.log.high_watermark,
            self.log.log_end_offset,
        )
        return self._propose_isr(topic_id)

    def maybe_shrink_isr(self, topic_id: bytes, monotonic_ms: int) -> tuple[Effect, ...]:
        """Proposes to remove followers that were not caught up for `replica.lag.time.max.ms` (rule lag-by-time)."""
        self.last_activity_ms = monotonic_ms
        state = self.isr_state
        if not isinstance(state, Committed):
            return NO_EFFECTS
        leader_end = self.log.log_end_offset
        lagging = frozenset(
            replica
            for replica in state.isr - {self.broker_id}
            if not self.followers[replica].is_caught_up(
                self.remote_end_offsets[replica],
                leader_end=leader_end,
                lag_ms=self.lag_time_max_ms,
                monotonic_ms=monotonic_ms,
            )
        )
        if not lagging:
            # A follower that was about to join may lag now, and no longer holds back the high watermark.
            return self.advance_high_watermark()
        self.isr_state = PendingShrink(state.isr, lagging)
        for replica in sorted(lagging):
            logger.info(
                "%s: shrink ISR, isr=%s leaving=%d follower_end=%d log_end=%d not_caught_up_ms=%d",
                self.log.topic_partition,
                sorted(state.isr),
                replica,
                self.remote_end_offsets[replica],
                leader_end,
                min(monotonic_ms - self.followers[replica].last_caught_up_ms, monotonic_ms),
            )
        return self._propose_isr(topic_id)

    def _propose_isr(self, topic_id: bytes) -> tuple[Effect, ...]:
        proposed = self.isr_state.proposed
        assert proposed is not None
        epochs = {replica: state.broker_epoch for replica, state in self.followers.items()}
        members = tuple(
            (replica, epochs.get(replica, NO_BROKER_EPOCH)) for replica in self.replicas if replica in proposed
        )
        return (IsrProposed(self.log.topic_partition, topic_id, self.epoch, self.partition_epoch, members),)

    def on_isr_confirmed(self, isr: frozenset[int], *, leader_epoch: int, partition_epoch: int) -> tuple[Effect, ...]:
        """Takes over the `isr` that the controller has written.

        A response for an earlier leader epoch, or with an older partition epoch than ours, is ignored.
        """
        if leader_epoch != self.epoch or partition_epoch < self.partition_epoch:
            return NO_EFFECTS
        self.isr_state = Committed(isr)
        self.partition_epoch = partition_epoch
        return self.advance_high_watermark()

    def on_isr_refused(self, error_code: int, proposal: IsrProposed) -> tuple[Effect, ...]:
        """Handles a refused ISR proposal.

        Takes the proposal back only if the ISR is known to be unchanged. Otherwise it stays pending, and is sent again
        unless new metadata is certain to arrive (rule isr-proposal).
        """
        is_current = (proposal.leader_epoch, proposal.partition_epoch) == (self.epoch, self.partition_epoch)
        if not is_current or isinstance(self.isr_state, Committed):
            return NO_EFFECTS
        if error_code in NOT_APPLIED:
            self.isr_state = Committed(self.isr_state.isr)
            return self.advance_high_watermark()
        if error_code in AWAIT_METADATA:
            return NO_EFFECTS
        return self._propose_isr(proposal.topic_id or ZERO_UUID)
