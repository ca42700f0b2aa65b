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
from kstore.replica.partition_core cimport PartitionCore

# The work that a partition needs from the fetcher's caller. A state has a set of these bits.
cpdef enum Need:
    # The leader's log start and log end, because the offset is out of range or the disk is full.
    BOUNDS = 1
    # The leader's answer to `suspicion`.
    ANSWER = 2
    # The fsync or read for which an append or a truncation has raised DiskWaitError.
    SYNC = 4
    # A flush, before a request reports the records as replicated.
    FLUSH = 8
    # A pause, because it writes more than its share of a slow disk.
    PAUSE = 16
    # A write of its log start. It is fetched meanwhile, and reports the previous one.
    STORE = 32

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
    # True until the first request after `add`.
    cdef bint is_new
    # Its bits of `Need`. It is in `FetcherCore.waiting` while it has any.
    cdef readonly int needs
    cdef public int32_t leader_epoch
    cdef public int64_t offset
    cdef public int64_t delayed_until_ms
    cdef public int64_t lag
    cdef public int64_t leader_start
    cdef public int64_t bounds_asked_ms
    cdef public bint reports_start
    # The records that the reserve of the full disk had no room for, or None.
    cdef public object backlog
    # True if the log may have the mark of an unfinished copy.
    cdef public bint is_copying
    # The last known `stored_start_offset` of the log.
    cdef int64_t stored_start
    cdef public FetchedPartition kept
    cdef readonly RequestedPartition requested
    # The question for the leader, and the offset of the odd batch that the leader has cleared last, or -1.
    cdef public object suspicion
    cdef public int64_t cleared_offset
    # The leader's end of the epoch and the resulting offset at the last truncation, or None.
    cdef public object last_truncation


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
    cdef public bint _is_storing
    cdef public dict _on_disk
    # The states that have needs, as keys in the order of their arrival, and at least all of their bits.
    cdef dict waiting
    cdef int needs
    # True if the request in flight may report the log start of a partition on a full disk.
    cdef bint has_start_reports
    cdef public int _session_errors
    # The states that may have changed since the last request.
    cdef list changed
    # Empty lists for the next ones (`take_spare`).
    cdef list spares
    # The partitions whose high watermark the last response has moved.
    cdef list committed
    cdef int64_t log_starts_checked_ms

    cpdef int mark_changed(self, PartitionFetchState state) except -1
    cpdef int require(self, PartitionFetchState state, int need) except -1
    cdef int end_start_reports(self) except -1
    cdef PartitionCore find(self, PartitionFetchState state)
    cdef int release(self, PartitionFetchState state, int need) except -1
    cdef int hold_one(self, PartitionFetchState state) except -1
    cpdef PartitionFetchState end_hold(self, PartitionCore partition)
    cpdef dict take_unflushed(self)
    cpdef int on_flushed(self, PartitionCore partition, object error, int64_t monotonic_ms) except -1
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
    cdef int copy_to_full_disk(self, Round *round, Fetched *fetched, FollowerFetchResponse response) except -1
    cdef int finish_all(self, Round *round, FollowerFetchResponse response) except -1
    cdef int finish(self, Fetched *fetched, int64_t monotonic_ms) except -1
