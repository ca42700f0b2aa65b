from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchFields, FetchPayload, FetchResult
from kstore._native.replica.partition cimport PartitionCore


cdef class Session


cdef class FetchPartition:
    # (topic id or name, partition): the id if the request uses topic ids.
    cdef readonly tuple key
    # The topic is None until its id is looked up, and `topic_partition` until then too.
    cdef readonly object topic
    cdef readonly object topic_partition
    cdef public object topic_id
    cdef public int32_t partition
    cdef public int32_t current_leader_epoch
    cdef public int64_t fetch_offset
    cdef public int32_t last_fetched_epoch
    cdef public int64_t log_start_offset
    cdef public int32_t max_bytes
    # The leader's last epoch when the follower's log was found not to diverge (rule divergence-check).
    cdef public int64_t compared_epoch
    cdef public int64_t sent_high_watermark
    cdef public int64_t sent_log_start_offset
    # The result of the last look-up, or None (`Fetch.find`).
    cdef PartitionCore found
    # The session that has subscribed to this partition, or None; and the place in the list of subscriptions.
    cdef Session subscriber
    cdef Py_ssize_t slot
    # The next fetch reads it, unless the client has removed it from the session.
    cdef bint is_active
    cdef bint is_forgotten
    # True exactly while it is in `Session.listed`.
    cdef bint is_listed
    # True exactly while it is in `Session.changes`.
    cdef bint is_changed
    # A session reads its partitions in this order.
    cdef int64_t order
    # The bytes that a waiting fetch found at its last look.
    cdef int64_t available

    cdef int update(self, FetchFields fields) except -1
    cdef int set_topic(self, object topic) except -1
    cpdef bint remember_sent(self, FetchResult result)


cdef class Session:
    cdef readonly int32_t id
    cdef readonly int32_t epoch
    cdef readonly dict partitions
    cdef readonly bint uses_topic_ids
    cdef readonly int64_t created_ms
    cdef readonly int64_t used_ms
    cdef readonly tuple replica
    cdef readonly bint is_follower
    # The active partitions, and the partitions that became idle since the last call of `active`.
    cdef list listed
    # The fetch that waits in the purgatory, or None.
    cdef public object delayed_fetch
    # The partitions at which that fetch has to look at the end of the turn.
    cdef list changes
    cdef bint is_closed
    cdef dict subscriptions
    cdef int64_t fully_checked_ms
    cdef int64_t next_order

    cdef int on_request(self, tuple replica, int64_t monotonic_ms) except -1
    cdef int check_all_if_due(self, int64_t monotonic_ms) except -1
    cdef int update(self, topic, topic_id, tuple key, FetchFields fields) except -1
    cdef int activate(self, FetchPartition partition) except -1
    cdef int notify(self, FetchPartition partition) except -1
    cdef int add_change(self, FetchPartition partition) except -1
    cdef list take_changes(self)
    cdef int activate_all(self) except -1
    cpdef list active(self)
    cdef int forget(self, tuple key) except -1
    cpdef void move_to_end(self, FetchPartition partition)
    cpdef int deactivate(self, FetchPartition partition) except -1
    cpdef int subscribe(self, FetchPartition partition) except -1
    cdef int unsubscribe(self, FetchPartition partition) except -1
    cdef int close(self) except -1


cdef class FetchContext:
    # None if there is a session.
    cdef readonly dict partitions
    cdef readonly Session session
    cdef readonly bint may_create_session

    cpdef list in_order(self)


cdef class FetchSessionCacheCore:
    # The sessions by id. The longest unused session comes first.
    cdef readonly dict sessions
    # Topic and partition -> the FetchPartition of each session to notify of its changes.
    cdef readonly dict subscriptions

    cpdef open_or_refuse(self, FetchPayload payload, int32_t correlation_id, int version, int64_t monotonic_ms)
    cpdef FetchContext open(
        self, int32_t session_id, int32_t epoch, list topics, list forgotten, bint uses_topic_ids,
        int64_t monotonic_ms, tuple replica=*
    )
    cpdef close(self, int32_t session_id)
    cdef Session find(self, int32_t session_id, int32_t epoch, bint uses_topic_ids)
