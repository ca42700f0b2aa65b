"""The leader of one partition during one leader epoch, and its changes of the ISR (Partition.scala).

`LeaderCore` (`leader_core.pyx`) appends, records the fetches of followers and raises the high watermark.
"""

import logging
from collections.abc import Container
from typing import override

from kstore.errors.names import error_codes
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import ZERO_UUID
from kstore.replica.effects import (
    NO_EFFECTS,
    Effect,
    IsrProposed,
)
from kstore.replica.isr import Committed, PendingExpand, PendingShrink
from kstore.replica.leader_core import NO_BROKER_EPOCH, LeaderCore, ReplicaState
from kstore.replica.move import NO_MOVE, Move

logger = logging.getLogger(__name__)

LAG_TIME_MAX_MS = 30_000
NO_EPOCH = -1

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


class Leader(LeaderCore):
    __slots__ = ("broker_id", "epoch_start_offset", "move", "partition_epoch")

    def __init__(
        self,
        log: PartitionLog,
        *,
        broker_id: int,
        epoch: int,
        replicas: tuple[int, ...],
        isr: frozenset[int],
        partition_epoch: int = 0,
        move: Move = NO_MOVE,
        last_term: Leader | None = None,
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
        # True if the broker that led before this one had left the cluster at the election (rule producer-state).
        self.replaces_failed_leader: bool = last_term is not None and last_term.replaces_failed_leader
        self.partition_epoch = partition_epoch
        self.replicas = replicas
        self.isr_state = Committed(isr)
        self._set_move(move)
        self.alive: Container[int] = AllBrokers() if alive is None else alive
        # Without a cluster this broker has the only replica, even if the topic had more in its old cluster.
        self.is_standalone = alive is None
        self.lag_time_max_ms = lag_time_max_ms
        # Time of the last fetch or ISR check, or of an append soon after the election.
        self.last_activity_ms = monotonic_ms
        # The log end of a follower is -1 before its first fetch. An in-sync follower that has not fetched from this
        # leader yet keeps the high watermark where it is (rule new-leader-watermark).
        states = {} if last_term is None else last_term.followers
        self.followers = {each: ReplicaState(each, states.get(each)) for each in replicas if each != broker_id}
        for replica, state in self.followers.items():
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

    def _set_move(self, move: Move) -> None:
        """To be called after each change of the replicas or of the confirmed ISR."""
        self.move = move
        self.exclude_from_min_isr(move.copying(self.isr))

    # --- followers ---

    def is_in_sync(self, replica_id: int, monotonic_ms: int) -> bool:
        """True for an ISR member, and for an added replica that is about to join. Commits wait for both."""
        if replica_id in self.isr:
            return True
        state = self.followers.get(replica_id) if replica_id in self.move.adding else None
        return state is not None and state.is_caught_up(self.log.log_end_offset, self.lag_time_max_ms, monotonic_ms)

    def is_followed(self, earliest_ms: int) -> bool:
        """True if an in-sync replica, if there is one, still treats this broker as the leader: it has fetched twice
        since `earliest_ms`. One fetch is no proof, because a broker that was paused may find an old one in its sockets.
        """
        others = [] if self.is_standalone else self.isr_state.isr - {self.broker_id}
        return not others or any(self.followers[replica].previous_fetch_ms >= earliest_ms for replica in others)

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
        """Replicas that are being added do not raise the replication factor yet (KIP-352)."""
        return len(self.isr_state.isr) < len(self.replicas) - len(self.move.adding)

    @property
    def is_under_min_isr(self) -> bool:
        return not self.has_min_isr()

    @property
    def is_at_min_isr(self) -> bool:
        return len(self.isr_state.isr) == self.min_isr()

    # --- changes of the ISR ---

    @override
    def _maybe_expand_isr(self, replica_id: int) -> tuple[Effect, ...]:
        """Proposes to add a live follower that has reached the high watermark and the start of this epoch (rule
        isr-expansion). The caller has just seen it fetch in this epoch."""
        state = self.isr_state
        if not isinstance(state, Committed) or replica_id in state.isr or replica_id not in self.alive:
            return NO_EFFECTS
        end_offset = self.followers[replica_id].end_offset
        if end_offset < self.log.high_watermark or end_offset < self.epoch_start_offset:
            return NO_EFFECTS
        if 0 <= self.followers[replica_id].log_start_offset < end_offset == self.log.log_start_offset:
            return NO_EFFECTS  # It may still have to empty its log (rule no-unchecked-records).
        self.isr_state = PendingExpand(state.isr, replica_id)
        # The confirmed change is logged as "ISR changed". One fetch may come here for thousands of partitions.
        logger.debug(
            "%s: expand ISR, isr=%s joining=%d follower_end=%d high_watermark=%d log_end=%d",
            self.log.topic_partition,
            sorted(state.isr),
            replica_id,
            end_offset,
            self.log.high_watermark,
            self.log.log_end_offset,
        )
        return self._propose_isr(self.log.topic_id or ZERO_UUID)

    def excuse_followers(self, stall_ms: int, monotonic_ms: int) -> None:
        """Takes a time in which this leader could not serve them off the lag of the ISR members (rule own-stall)."""
        for replica in self.isr & self.followers.keys():
            state = self.followers[replica]
            state.last_caught_up_ms = min(state.last_caught_up_ms + stall_ms, monotonic_ms)

    def maybe_shrink_isr(self, topic_id: bytes, monotonic_ms: int) -> tuple[Effect, ...]:
        """Proposes to remove followers that were not caught up for `replica.lag.time.max.ms` (rule lag-by-time)."""
        self.last_activity_ms = monotonic_ms
        state = self.isr_state
        if not isinstance(state, Committed):
            return NO_EFFECTS
        leader_end = self.log.log_end_offset
        lagging = [
            replica
            for replica, follower in self.followers.items()
            if replica in state.isr and not follower.is_caught_up(leader_end, self.lag_time_max_ms, monotonic_ms)
        ]
        if not lagging:
            # A follower that was about to join may lag now, and no longer holds back the high watermark.
            return self.advance_high_watermark()
        self.isr_state = PendingShrink(state.isr, frozenset(lagging))
        for replica in sorted(lagging):
            logger.info(
                "%s: shrink ISR, isr=%s leaving=%d follower_end=%d log_end=%d not_caught_up_ms=%d",
                self.log.topic_partition,
                sorted(state.isr),
                replica,
                self.followers[replica].end_offset,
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
        removed = self.isr - isr
        self.isr_state = Committed(isr)
        self.partition_epoch = partition_epoch
        self._set_move(self.move.after_shrink(removed))
        return self.advance_high_watermark()

    def on_metadata(
        self, replicas: tuple[int, ...], isr: frozenset[int], partition_epoch: int, move: Move = NO_MOVE
    ) -> tuple[Effect, ...]:
        """Takes over a state of the same leader epoch from a KRaft controller.

        A newer partition epoch settles a pending proposal, because the controller accepts none of an older one. The
        same epoch is known from the response to a proposal, which does not name the replicas.
        """
        if partition_epoch < self.partition_epoch:
            return NO_EFFECTS
        if partition_epoch > self.partition_epoch:
            for removed in (self.isr - isr) & self.followers.keys():
                # The controller also removes a follower that is alive and was caught up, after a failure of its disk.
                self.followers[removed].start_epoch(
                    end_offset=self.log.log_end_offset, is_in_sync=False, is_new_leader=False, monotonic_ms=0
                )
            self.isr_state, self.partition_epoch = Committed(isr), partition_epoch
        self.replicas = replicas
        self._set_move(move)
        known = self.followers
        self.followers = {each: known.get(each) or ReplicaState(each) for each in replicas if each != self.broker_id}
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
