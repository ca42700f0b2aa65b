from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchFields, FetchOffsets, FetchPayload, FetchResult
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.waiting.watchers cimport Waiter, Watch


cdef class FetchSession
cdef class FetchPartition


cdef class SessionTopic:
    # The id or the name, whichever the requests use. The name is None until the id is looked up.
    cdef object key
    cdef object name
    cdef object topic_id
    # Number -> FetchPartition.
    cdef dict partitions
    # The numbers of the last reads that have looked up its name, found it allowed, and responded with it.
    cdef int64_t named_in
    cdef int64_t allowed_in
    cdef int64_t sent_in
    # Its partitions in that response, which `FetchPartition.next_sent` links.
    cdef FetchPartition first_sent
    cdef FetchPartition last_sent
    cdef Py_ssize_t sent_count


cdef class FetchPartition(Watch):
    cdef FetchSession session
    # The next fetch reads it.
    cdef bint is_active
    # True exactly while it is in `FetchSession.listed`, and in `FetchSession.changes`.
    cdef bint is_listed
    cdef bint is_changed
    # The client has removed it from the session. Clients often add it again soon, so the object stays for a while.
    cdef bint is_forgotten
    cdef SessionTopic of_topic
    # The partition, if it has a role and the right topic id. None unless this watches it, to learn of that role's end.
    cdef PartitionCore found
    # From the last request that named it.
    cdef FetchFields asked
    # The leader's last epoch when the follower's log was found not to diverge (rule divergence-check).
    cdef public int64_t compared_epoch
    cdef public int64_t sent_high_watermark
    cdef public int64_t sent_log_start_offset

    # The outcome of the last read, if it `has_result`. The records begin with `first_append` of the log's tail, unless
    # there is a `result`, which then has everything.
    cdef bint has_result
    cdef FetchOffsets offsets
    cdef int64_t first_append
    cdef FetchResult result
    cdef FetchPartition next_sent
    # The bytes that a waiting fetch found at its last look.
    cdef int64_t available
    # Its place among partitions that compete for the room of a response.
    cdef int64_t order

    cdef int set_result(self, FetchResult result) except -1
    cdef bint remember_sent(self) noexcept
    cdef int unsubscribe(self) except -1


cdef class FetchSession:
    # NO_SESSION unless the client knows it.
    cdef readonly int32_t id
    cdef readonly int32_t epoch
    cdef readonly bint uses_topic_ids
    cdef readonly bint is_follower
    # The sender of the last request; -1 for a consumer.
    cdef readonly int32_t replica_id
    cdef readonly int64_t replica_epoch
    cdef readonly int64_t created_ms
    cdef readonly int64_t used_ms
    # When it was moved to the end of the cache, and when all partitions were activated.
    cdef int64_t moved_ms
    cdef int64_t fully_checked_ms
    # For a follower: the time of the last response or 0, and the shortest time from a response to the next request or
    # 0 if that is unknown. And whether it has lagged in all partitions at the last read.
    cdef int64_t responded_ms
    cdef int64_t round_trip_ms
    cdef bint lags_in_all
    # The committed records that it lacked at the time `lag_ms`, and the bytes that it gets beyond the usual limit.
    cdef int64_t lag, lag_ms, extra_bytes
    # Id or name -> SessionTopic, and the number of their partitions that are not forgotten.
    cdef dict topics
    cdef readonly Py_ssize_t size
    # The active partitions, and the partitions that became idle since the last `arrange`.
    cdef list listed
    # The partitions at which the waiting fetch has to look at the end of the turn.
    cdef list changes
    # The topics of the response that is being written.
    cdef list sent_topics
    cdef int64_t next_order
    # The fetch that waits in the purgatory, and the one that is free for the next request. Both may be None.
    cdef Waiter waiting_fetch
    cdef Waiter free_fetch
    # The number of fetches that have begun and not ended.
    cdef int users
    cdef bint is_closed

    cdef int take_partitions(self, FetchPayload payload) except -1
    cdef int take_forgotten(self, FetchPayload payload) except -1
    cdef int replace_partitions(self, FetchPayload payload) except -1
    cdef SessionTopic topic_for(self, object key)
    cdef int forget(self, FetchPartition partition) except -1
    cdef int drop_forgotten(self) except -1
    cdef int check_all_if_due(self, int64_t monotonic_ms) except -1
    cdef int activate(self, FetchPartition partition) except -1
    cdef void deactivate(self, FetchPartition partition) noexcept
    cdef void move_to_end(self, FetchPartition partition) noexcept
    cdef int add_change(self, FetchPartition partition) except -1
    cdef FetchPartition take_change(self)
    cdef int arrange(self) except -1
    cdef void prefetch_from(self, Py_ssize_t first_slot) noexcept
    cpdef close(self)


cdef class FetchSessionCacheCore:
    # The sessions by id. The longest unused session comes first, to within FULL_CHECK_MS.
    cdef readonly dict sessions

    cpdef FetchSession open(self, FetchPayload payload, int64_t monotonic_ms, FetchSession previous=*)
    cdef FetchSession resume(self, FetchPayload payload, int64_t monotonic_ms)
    cpdef close(self, int32_t session_id)
