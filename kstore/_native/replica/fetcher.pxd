from cpython.object cimport PyObject
from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.follower_fetch cimport (
    FetchedFields,
    FetchedPartition,
    FollowerFetchRequest,
    FollowerFetchResponse,
    RequestedPartition,
)
from kstore._native.log.appends cimport MAX_APPENDS
from kstore._native.log.log cimport Append
from kstore._native.replica.partition cimport PartitionCore

# One partition of a response, from the plan of its append to the end. It holds a reference to both objects.
cdef struct Fetched:
    PyObject *state
    PyObject *partition
    FetchedFields *fields
    # The log start before the plan, and the bytes that were offered to the log.
    int64_t start_offset
    Py_ssize_t size

# One response while it is applied.
cdef struct Round:
    int64_t now_ms
    int64_t monotonic_ms
    # The FollowerFetchResponse, borrowed while `finish_all` runs.
    void *response
    # The appends that are planned and not finished.
    int count
    Append appends[MAX_APPENDS]
    Fetched fetched[MAX_APPENDS]


cdef class PartitionFetchState


cdef class FollowerSession:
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
    # `limits`, and its fields that each request needs.
    cdef object fetch_limits
    cdef int32_t min_bytes, max_bytes, response_max_bytes, wait_max_ms
    cdef public dict fetch_states
    cdef public int64_t bytes_in
    cdef public int64_t last_response_ms
    cdef public int64_t short_waits_until_ms
    cdef readonly bint has_long_wait
    cdef public object _partitions
    cdef public FollowerSession _session
    cdef public set _added
    cdef public dict _start_reports
    cdef public dict _unflushed
    cdef public dict _blocked
    cdef public dict _congested_writers
    cdef public dict _unstored
    cdef public bint _is_storing
    cdef public dict _on_disk
    cdef public dict suspicions
    cdef public bint _wants_bounds
    cdef public int _session_errors
    # The states that may have changed since the last request.
    cdef list changed
    # Empty lists for the next ones (`take_spare`).
    cdef list spares
    # The partitions whose high watermark the last response has moved.
    cdef list committed
    cdef int64_t log_starts_checked_ms

    cpdef int mark_changed(self, PartitionFetchState state) except -1
    cdef PartitionCore find(self, PartitionFetchState state)
    cpdef bint has_other_work(self) except -1
    cpdef FollowerFetchRequest fetch_request(self, int64_t broker_epoch, int64_t monotonic_ms)
    cdef int add_to_request(
        self, FollowerFetchRequest request, PartitionFetchState state, int64_t monotonic_ms
    ) except -1
    cdef FollowerFetchRequest new_request(self, int64_t broker_epoch, int64_t monotonic_ms)
    cdef bint may_fetch(self, PartitionCore partition, PartitionFetchState state, int64_t monotonic_ms) except -1
    cdef bint update_start(self, PartitionCore partition, PartitionFetchState state) except -1
    cdef int check_log_starts(self, int64_t monotonic_ms) except -1
    cpdef list on_fetch_response(self, FollowerFetchResponse response, int64_t now_ms, int64_t monotonic_ms)
    cdef int prefetch_from(self, FollowerFetchResponse response, Py_ssize_t first_slot) except -1
    cdef int on_partition(
        self, Round *round, PartitionFetchState state, FollowerFetchResponse response, FetchedFields *fields
    ) except -1
    cdef int begin(
        self, Round *round, PartitionCore partition, PartitionFetchState state, FollowerFetchResponse response,
        FetchedFields *fields,
    ) except -1
    cdef int plan(self, Round *round, Fetched *fetched, FollowerFetchResponse response) except -1
    cdef int finish_all(self, Round *round, FollowerFetchResponse response) except -1
    cdef int finish(self, Fetched *fetched, int64_t monotonic_ms) except -1
