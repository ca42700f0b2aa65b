from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.follower_fetch cimport (
    FetchedPartition,
    FollowerFetchRequest,
    FollowerFetchResponse,
    RequestedPartition,
)
from kstore._native.replica.partition cimport PartitionCore


cdef class PartitionFetchState


cdef class FetchSession:
    cdef public int32_t id
    cdef public int32_t epoch
    cdef readonly dict partitions
    cdef dict states

    cdef int clear(self) except -1
    cdef int enter(self, FollowerFetchRequest request, PartitionFetchState state, bytes topic_id) except -1
    cdef int forget(self, FollowerFetchRequest request, object key) except -1
    cpdef void on_response(self, int32_t session_id)


cdef class PartitionFetchState:
    cdef readonly object topic_partition
    # The result of the last look-up (`FetcherCore.find`).
    cdef PartitionCore partition
    # True while it is in `FetcherCore.changed`.
    cdef readonly bint is_changed
    # True when it is no longer in `fetch_states`.
    cdef bint is_dropped
    # True if the last request could not fetch it, so that the session does not have it.
    cdef bint is_left_out
    cdef public int32_t leader_epoch
    cdef public int64_t offset
    cdef public int64_t delayed_until_ms
    cdef public int64_t lag
    cdef public bint needs_bounds
    cdef public int64_t leader_start
    cdef public int64_t bounds_asked_ms
    cdef public bint reports_start
    # True if the log may have the mark of an unfinished copy.
    cdef public bint is_copying
    # The last known `stored_start_offset` of the log.
    cdef int64_t stored_start
    cdef public FetchedPartition kept
    cdef readonly RequestedPartition requested


cdef class FetcherCore:
    cdef public int32_t broker_id
    cdef public object limits
    cdef public dict fetch_states
    cdef public int64_t bytes_in
    cdef public int64_t last_response_ms
    cdef public int64_t short_waits_until_ms
    cdef readonly bint has_long_wait
    cdef public object _partitions
    cdef public FetchSession _session
    cdef public set _added
    cdef public dict _start_reports
    cdef public dict _unflushed
    cdef public dict _blocked
    cdef public dict _indebted
    cdef public dict _unstored
    cdef public bint _is_storing
    cdef public dict _on_disk
    cdef public bint _wants_bounds
    cdef public int _session_errors
    # The states that may have changed since the last request.
    cdef list changed
    cdef int64_t log_starts_checked_ms

    cpdef int mark_changed(self, PartitionFetchState state) except -1
    cdef PartitionCore find(self, PartitionFetchState state)
    cdef int add_to_request(
        self, FollowerFetchRequest request, PartitionFetchState state, int64_t monotonic_ms
    ) except -1
    cdef FollowerFetchRequest new_request(self, int64_t broker_epoch, int64_t monotonic_ms)
    cdef bint may_fetch(self, PartitionCore partition, PartitionFetchState state, int64_t monotonic_ms) except -1
    cdef bint update_start(self, PartitionCore partition, PartitionFetchState state) except -1
    cdef int check_log_starts(self, int64_t monotonic_ms) except -1
    cpdef object apply(
        self, PartitionCore partition, PartitionFetchState state, FetchedPartition data, int64_t now_ms,
        int64_t monotonic_ms,
    )
    cdef object append(
        self, PartitionCore partition, PartitionFetchState state, FetchedPartition data, int64_t now_ms,
        int64_t monotonic_ms,
    )
