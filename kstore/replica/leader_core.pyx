"""A leader's appends, its view of the followers, and the high watermark (Partition.scala, Replica.scala).

The high watermark is the smallest log end of the maximal ISR (rules new-leader-watermark, maximal-isr and
min-isr-commit). The leader's own log end counts at once. A follower's log end is the offset that it last fetched from.

`leader.py` explains the fields, and has the changes of the ISR.
"""

cimport cython
from libc.stdint cimport int32_t, int64_t

from kstore._native.log.log cimport LogAppendInfo, LogCore, effective_min_isr

from types import MappingProxyType

from kstore.errors import NotEnoughReplicasError, NotLeaderOrFollowerError, UnknownLeaderEpochError
from kstore.replica.offset_effects import LowWatermarkMoved, RecordsAppended

NEVER_MS = -(1 << 62)
NO_BROKER_EPOCH = -1
# How long a producer may wait for a response of the previous leader. One that is still in the cluster normally
# responds within moments. One that has failed may stay silent for request.timeout.ms, which is 30 s by default.
HANDOVER_MS = 1000
FAILED_LEADER_MS = 30_000


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class HighWatermarkAdvanced:
    """The effect of a commit. Consumers may read the records below `high_watermark`, and producers with acks=all get
    their response."""

    def __init__(self, topic_partition, int64_t high_watermark):
        self.topic_partition = topic_partition
        self.high_watermark = high_watermark

    def __eq__(self, other):
        if type(other) is not HighWatermarkAdvanced:
            return NotImplemented
        return (self.topic_partition, self.high_watermark) == (other.topic_partition, other.high_watermark)

    def __repr__(self):
        return f"HighWatermarkAdvanced({self.topic_partition!r}, {self.high_watermark})"


cdef object high_watermark_advanced(LogCore log):
    cdef HighWatermarkAdvanced effect = HighWatermarkAdvanced.__new__(HighWatermarkAdvanced)
    effect.topic_partition = log.topic_partition
    effect.high_watermark = log.high_watermark
    return effect


@cython.final
cdef class FollowerTraffic:
    """The size of the records that this broker has sent to followers."""


@cython.final
cdef class ReplicaState:
    """The leader's view of one follower, above all the time when the follower was last caught up.

    A follower is caught up at the time of a fetch from the leader's log end. A fetch from the log end of the previous
    fetch means that it was caught up then, so small appends at a high rate throw no follower out (rule lag-by-time).
    """

    def __cinit__(self, int32_t replica_id, ReplicaState last_term=None):
        """`last_term` is the state in the epoch before, if this broker was the leader then too."""
        self.replica_id = replica_id
        self.end_offset = self.broker_epoch = self.log_start_offset = self.end_at_last_fetch = -1
        self.last_fetch_ms = self.previous_fetch_ms = self.last_caught_up_ms = NEVER_MS
        if last_term is not None:
            self.end_offset = last_term.end_offset
            self.broker_epoch = last_term.broker_epoch
            self.log_start_offset = last_term.log_start_offset

    def start_epoch(self, *, int64_t end_offset, bint is_in_sync, bint is_new_leader, int64_t monotonic_ms):
        """Resets the state for a new leader epoch. A replica outside the ISR must not hold the high watermark back
        before it has fetched, so it does not count as caught up."""
        self.last_caught_up_ms = monotonic_ms if is_in_sync else NEVER_MS
        self.last_fetch_ms = monotonic_ms if is_in_sync and not is_new_leader else NEVER_MS
        self.previous_fetch_ms = NEVER_MS
        self.end_at_last_fetch = -1 if is_new_leader else end_offset

    cdef void on_fetch(
        self, int64_t offset, int64_t log_start_offset, int64_t leader_end, int64_t broker_epoch, int64_t monotonic_ms
    ) noexcept:
        if offset >= leader_end:
            self.last_caught_up_ms = monotonic_ms
        elif offset >= self.end_at_last_fetch:
            self.last_caught_up_ms = max(self.last_caught_up_ms, self.last_fetch_ms)
        self.end_at_last_fetch = max(self.end_at_last_fetch, leader_end)
        self.record_fetch_time(monotonic_ms)
        self.end_offset = offset
        self.log_start_offset = log_start_offset
        self.broker_epoch = broker_epoch

    cdef void on_fetch_at_end(self, int64_t monotonic_ms) noexcept:
        """Records a fetch from the log end that changes nothing else."""
        self.last_caught_up_ms = monotonic_ms
        self.record_fetch_time(monotonic_ms)

    cdef void record_fetch_time(self, int64_t monotonic_ms) noexcept:
        self.previous_fetch_ms = self.last_fetch_ms
        self.last_fetch_ms = monotonic_ms

    cpdef bint is_caught_up(self, int64_t leader_end, int64_t lag_ms, int64_t monotonic_ms):
        return self.end_offset == leader_end or monotonic_ms - self.last_caught_up_ms <= lag_ms


cdef class LeaderCore:
    def __cinit__(self):
        self.follower_states = ()

    @property
    def replicas(self):
        return self.replica_ids

    @replicas.setter
    def replicas(self, tuple replicas not None):
        self.replica_ids = replicas
        self.replica_count = len(replicas)

    def exclude_from_min_isr(self, copying):
        """Lets `min_isr` count all replicas except these (rule added-replica)."""
        self.replica_count = len(set(self.replica_ids) - copying)

    @property
    def followers(self):
        """The state of each follower by its id. It is changed only as a whole."""
        return self.followers_by_id

    @followers.setter
    def followers(self, followers):
        self.follower_states = tuple([<ReplicaState?>state for state in followers.values()])
        self.followers_by_id = MappingProxyType(dict(followers))
        self.mark_isr_members()

    @property
    def isr_state(self):
        return self.state

    @isr_state.setter
    def isr_state(self, state):
        self.isr_size = len(state.isr)
        self.state = state
        self.mark_isr_members()

    cdef int mark_isr_members(self) except -1:
        cdef ReplicaState follower
        for follower in self.follower_states:
            follower.is_in_isr = follower.replica_id in self.state.isr
            follower.is_in_maximal_isr = follower.replica_id in self.state.maximal
        return 0

    cdef ReplicaState follower(self, int32_t replica_id):
        """None if the broker is no follower."""
        cdef ReplicaState state
        for state in self.follower_states:
            if state.replica_id == replica_id:
                return state
        return None

    # --- the log ---

    cdef int check_acks(self, int required_acks) except -1:
        """Raises NotEnoughReplicasError if `required_acks` is -1 and the ISR is too small (rule acks-all)."""
        if required_acks == -1 and not LeaderCore.has_min_isr(self):
            raise NotEnoughReplicasError(
                f"{self.log.topic_partition} has {self.isr_size} in-sync replicas, fewer than min.insync.replicas"
            )
        return 0

    cdef tuple append(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int required_acks, int64_t now_ms, bint wait,
        object checked, str origin,
    ):
        """Appends the batch in `buffer[position:position + size]`. Returns the LogAppendInfo and the effects.

        Raises the errors of `check_acks` and `PartitionLog.append_as_leader`.
        """
        self.check_acks(required_acks)
        cdef LogAppendInfo info = self.write(buffer, position, size, now_ms, wait, checked, origin)
        cdef tuple effects = self.advance_high_watermark()
        if self.follower_states:
            if self.appended is None:
                self.appended = (RecordsAppended(self.log.topic_partition),)
            effects = self.appended + effects
        return info, effects

    cdef LogAppendInfo write(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t now_ms, bint wait, object checked, str origin
    ):
        return self.log.append_as_leader(
            buffer, position, size, self.epoch, now_ms, origin=origin,
            previous_leader_may_hold_batches=self.previous_leader_may_hold_batches(False), wait=wait, checked=checked,
        )

    cpdef bint previous_leader_may_hold_batches(self, bint is_transactional) except -1:
        """True if another broker led until recently, so that producers may still wait for its responses.

        An idempotent producer has up to five batches in flight. It may send the first to the previous leader and the
        second to this one, which does not know the producer. Kafka appends the second and refuses the first when it is
        retried (KIP-360). The client then starts a new producer epoch and sends all batches again, so records are
        duplicated. If this leader refuses the second batch instead, the client retries all of them in order.

        A producer that the partition has forgotten looks the same, and has to wait. A transaction would time out in a
        long wait, and it cannot be committed without its first batch anyway.
        """
        if self.is_standalone or self.since_epoch == 0 or not self.follower_states:
            return False
        cdef int64_t hold_ms = FAILED_LEADER_MS if self.replaces_failed_leader and not is_transactional else HANDOVER_MS
        return self.last_activity_ms - self.elected_monotonic_ms < hold_ms

    cpdef tuple advance_high_watermark(self):
        """Raises the high watermark to the smallest log end of the in-sync replicas. Returns the effects."""
        return (high_watermark_advanced(self.log),) if self.raise_high_watermark(self.own_end()) else ()

    cdef int64_t own_end(self) noexcept:
        """If `flush.messages` is set, records that are not flushed do not count (UnifiedLog.append flushes first)."""
        return self.log.durable_end() if self.log.needs_flush() else self.log.log_end_offset

    cdef bint raise_high_watermark(self, int64_t end) except -1:
        cdef ReplicaState state
        for state in self.follower_states:
            # A follower could never catch up with a high watermark that does not wait for it (rule maximal-isr).
            if state.end_offset < end and (state.is_in_maximal_isr or self.is_about_to_join(state)):
                end = state.end_offset
        if end <= self.log.high_watermark:
            return False
        # Nothing is committed below min.insync.replicas (rule min-isr-commit, KAFKA-15583).
        if self.follower_states and not self.is_standalone and not LeaderCore.has_min_isr(self):
            return False
        return LogCore.maybe_increment_high_watermark(self.log, end)

    cdef bint is_about_to_join(self, ReplicaState state) except -1:
        if self.is_standalone or state.replica_id not in self.alive:
            return False
        return state.is_caught_up(self.log.log_end_offset, self.lag_time_max_ms, self.last_activity_ms)

    cpdef Py_ssize_t min_isr(self) except -1:
        """The min ISR for the replicas that count."""
        return effective_min_isr(self.log.min_insync_replicas, self.replica_count)

    cpdef bint has_min_isr(self) except -1:
        """True if an append with acks=all may be accepted (rule acks-all)."""
        return self.isr_size >= LeaderCore.min_isr(self)

    # --- followers ---

    cpdef ReplicaState check_replica(
        self, int32_t replica_id, int64_t broker_epoch=-1, int32_t current_leader_epoch=-1
    ):
        """The state of a follower.

        Raises NotLeaderOrFollowerError for a broker that has no replica, or that fetches with the broker epoch of an
        earlier registration (rule broker-epoch). Raises UnknownLeaderEpochError instead if the request has our leader
        epoch: the broker may know a newer assignment and has to retry (Partition.followerReplicaOrThrow).
        """
        cdef ReplicaState state = self.follower(replica_id)
        if state is None:
            facts = f"broker {replica_id} is not a follower of {self.log.topic_partition}"
            raise NotLeaderOrFollowerError(facts) if current_leader_epoch < 0 else UnknownLeaderEpochError(facts)
        if 0 <= broker_epoch < state.broker_epoch:
            raise NotLeaderOrFollowerError(
                f"broker {replica_id} fetches {self.log.topic_partition} with broker epoch {broker_epoch}, after an"
                f" earlier fetch with {state.broker_epoch}"
            )
        return state

    cpdef tuple on_follower_fetch(
        self, int32_t replica_id, int64_t offset, int64_t log_start_offset, int64_t leader_end, int64_t broker_epoch,
        int64_t monotonic_ms,
    ):
        """Records that a follower fetched from `offset` when our log ended at `leader_end`, so it has everything below
        `offset`. Only the first read of a fetch that has not diverged may call it (rule fetch-counts-once).

        It may raise the high watermark. That is so frequent that the returned effects leave it out.
        """
        cdef ReplicaState state = LeaderCore.check_replica(self, replica_id)
        cdef tuple effects = ()
        self.last_activity_ms = monotonic_ms
        if state.log_start_offset != log_start_offset:
            effects = (LowWatermarkMoved(self.log.topic_partition),)
        cdef bint has_moved = state.end_offset != offset
        state.on_fetch(offset, log_start_offset, leader_end, broker_epoch, monotonic_ms)
        if not state.is_in_isr:
            effects += self._maybe_expand_isr(replica_id)
        if has_moved:
            self.raise_high_watermark(self.own_end())
        return effects
