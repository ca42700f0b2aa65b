from libc.stdint cimport int32_t, int64_t

from kstore._native.log.log cimport Append, LogCore
from kstore.replica.leader_core cimport LeaderCore


cdef class ArchiveCore:
    # The first offset of both tiers, or -1 while it is unknown.
    cdef public int64_t start_offset
    # The leader epoch of that offset, if it is archived.
    cdef public int32_t start_epoch
    # True while producers and consumers have to wait (rule wait-briefly).
    cdef public bint holds_clients
    # True while `check_append` may refuse a batch.
    cdef public bint checks_appends


cdef class PartitionCore:
    cdef public object topic_partition
    cdef public LogCore log
    cdef public LeaderCore leader
    # None unless this broker leads the partition, and its older records may be in remote storage.
    cdef public ArchiveCore archive
    cdef public int32_t leader_id
    cdef public int32_t leader_epoch
    cdef public bint awaits_epoch
    # The other brokers whose replica is on a full disk, or None if there are none (`full_replicas.py`).
    cdef public frozenset full_replicas
    # The `since_epoch` of this broker's last terms as the leader -> the high watermark at their end. None at first.
    cdef dict ended_terms
    # The requests that wait for its records, and for its high watermark. `server/waiting/effects_core.pyx` sets and
    # reads them.
    cdef object readers
    cdef object writers

    cpdef tuple append_as_leader(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int required_acks, int64_t now_ms, bint wait=*,
        object checked=*, str origin=*,
    )
    cdef LeaderCore leader_for_append(self, str origin)
    cdef int64_t start_of_tiers(self) except -2
    cdef int plan_as_follower(
        self, Append *append, Py_buffer *records, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch,
        int64_t log_start_offset, int64_t now_ms,
    ) except -1
    cdef bint take_offsets(self, int64_t high_watermark, int64_t log_start_offset) except -1
    cpdef bint has_committed(self, int32_t since_epoch, int64_t end_offset) except -1
    cpdef int check_epoch(self, int32_t current_leader_epoch) except -1
    cpdef LeaderCore require_leader(self, int32_t current_leader_epoch)
    cpdef int check_can_read(self, int32_t current_leader_epoch, bint leader_only) except -1
    cpdef int64_t last_fetchable_offset(self, int isolation_level) except? -1
    cpdef bint is_end_known(self) except -1
    cpdef object diverging_epoch(self, int64_t fetch_offset, int32_t last_fetched_epoch)


cdef inline int64_t start_for_clients(PartitionCore partition) except -2:
    """The log start that producers and consumers get. Other brokers get the start of the local log."""
    if partition.archive is None and partition.leader is not None:
        return partition.log.log_start_offset
    return partition.start_of_tiers()


cdef inline PartitionCore partition_in(dict of_topic, int32_t number):
    """Finds a partition in a value of `ReplicaManager.topics`, which may be None. None if it is not on this broker."""
    return None if of_topic is None else of_topic.get(number)
