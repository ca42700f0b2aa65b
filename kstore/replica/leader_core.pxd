from libc.stdint cimport int32_t, int64_t

from kstore._native.log.log cimport LogAppendInfo, LogCore

cdef object high_watermark_advanced(LogCore log)


cdef class HighWatermarkAdvanced:
    cdef readonly object topic_partition
    cdef readonly int64_t high_watermark


cdef class FollowerTraffic:
    cdef readonly int64_t bytes_out


cdef class ReplicaState:
    cdef readonly int32_t replica_id
    # Copies of the leader's `isr_state`.
    cdef bint is_in_isr
    cdef bint is_in_maximal_isr
    # From the follower's last fetch; -1 is unknown.
    cdef public int64_t end_offset
    cdef public int64_t broker_epoch
    cdef public int64_t log_start_offset
    # The leader's log end at the follower's last fetch.
    cdef public int64_t end_at_last_fetch
    cdef public int64_t last_fetch_ms
    # Time of the fetch before the last one. Its response has reached the follower, because there was a next fetch.
    cdef public int64_t previous_fetch_ms
    cdef public int64_t last_caught_up_ms

    cdef void on_fetch(
        self, int64_t offset, int64_t log_start_offset, int64_t leader_end, int64_t broker_epoch, int64_t monotonic_ms
    ) noexcept
    cdef void on_fetch_at_end(self, int64_t monotonic_ms) noexcept
    cdef void record_fetch_time(self, int64_t monotonic_ms) noexcept
    cpdef bint is_caught_up(self, int64_t leader_end, int64_t lag_ms, int64_t monotonic_ms)


cdef class LeaderCore:
    cdef public LogCore log
    cdef public int32_t epoch
    cdef public int32_t since_epoch
    cdef public int64_t elected_monotonic_ms
    cdef public int64_t last_activity_ms
    cdef public int64_t lag_time_max_ms
    cdef public bint is_standalone
    cdef public bint replaces_failed_leader
    cdef public object alive
    # `replicas`, `followers` and `isr_state`, and what each append or fetch needs of them.
    cdef tuple replica_ids
    cdef Py_ssize_t replica_count
    cdef object followers_by_id
    cdef tuple follower_states
    cdef object state
    cdef Py_ssize_t isr_size
    # The effects of an append that commits nothing. None before the first one.
    cdef tuple appended

    cdef int mark_isr_members(self) except -1
    cdef ReplicaState follower(self, int32_t replica_id)
    cdef int check_acks(self, int required_acks) except -1
    cdef tuple append(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int required_acks, int64_t now_ms, bint wait,
        object checked, str origin,
    )
    cdef LogAppendInfo write(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t now_ms, bint wait, object checked, str origin
    )
    cpdef bint previous_leader_may_hold_batches(self, bint is_transactional) except -1
    cpdef tuple advance_high_watermark(self)
    cdef int64_t own_end(self) noexcept
    cdef bint raise_high_watermark(self, int64_t end) except -1
    cdef bint is_about_to_join(self, ReplicaState state) except -1
    cpdef Py_ssize_t min_isr(self) except -1
    cpdef bint has_min_isr(self) except -1
    cpdef ReplicaState check_replica(self, int32_t replica_id, int64_t broker_epoch=*, int32_t current_leader_epoch=*)
    cpdef tuple on_follower_fetch(
        self, int32_t replica_id, int64_t offset, int64_t log_start_offset, int64_t leader_end, int64_t broker_epoch,
        int64_t monotonic_ms,
    )
