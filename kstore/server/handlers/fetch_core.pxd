from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchPayload, FetchResponseWriter, FetchResult
from kstore._native.log.log cimport FetchData, LogCore
from kstore._native.log.recent_records cimport RecentRecords
from kstore.replica.leader_core cimport FollowerTraffic
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Handler, Request
from kstore.server.quotas.client_quotas_core cimport ByteCounter, ByteQuotas
from kstore.server.waiting.effects_core cimport EffectsCore
from kstore.server.waiting.fetch_session_core cimport FetchPartition, FetchSessionCacheCore, FetchSession, SessionTopic
from kstore.server.waiting.watchers cimport Waiter


cdef class FetchHandlerCore(Handler):
    cdef readonly object context
    # These two are fields of the ReplicaManager.
    cdef dict topics
    cdef FollowerTraffic to_followers
    cdef object traffic
    cdef object clock
    cdef FetchSessionCacheCore sessions
    cdef EffectsCore effects
    cdef ByteQuotas quotas
    cdef RecentRecords recent
    cdef Grants may_read
    cdef Grants may_follow
    cdef str cluster_name
    # True if the broker has the address of a store for tiered topics.
    cdef bint has_store
    # The configuration of the last fetch, and its `fetch.max.bytes`.
    cdef object config
    cdef int64_t max_bytes
    # The listener of the last fetch of a follower that was accepted with this configuration, or None.
    cdef object checked_listener
    # The number of reads so far.
    cdef int64_t reads

    cdef object refusal_of_follower(self, Request request, FetchPayload payload)


cdef class Fetch(Waiter):
    cdef FetchHandlerCore handler
    # These three are None between two requests.
    cdef readonly Request request
    cdef FetchPayload payload
    cdef FetchSession session
    # Its bound methods `end` and `stop_waiting`, from its first wait on.
    cdef object on_gone
    cdef object on_leaving
    # False for a full fetch, which reads and returns all its partitions.
    cdef bint is_incremental
    cdef str upper_bound
    # True if the response has lists of aborted transactions.
    cdef bint lists_aborted
    # False for other brokers, which see only the local log of a tiered partition.
    cdef bint sees_archives
    cdef int64_t min_bytes
    cdef int64_t max_bytes
    cdef bint is_first_read
    cdef int64_t monotonic_ms

    # The outcome of the last read, besides that in the partitions: its number, and the size of all records.
    cdef int64_t number
    cdef int64_t size
    cdef int64_t archived_size
    # The size of the records that were not fresh, including those that a thread has to read first.
    cdef int64_t checked_size
    # The warm-ups of partitions that would have to wait for the disk, or None. These partitions have no result.
    cdef readonly list uncached
    # True after an error, a diverging epoch, or records of an old segment: these do not wait for more bytes.
    cdef bint must_respond
    # True if a partition may have a `result`, which can keep a file open.
    cdef bint has_results
    # True if it names a partition that is not here.
    cdef bint has_unknown

    cdef object start(self, Request request, FetchPayload payload, FetchSession session, int64_t monotonic_ms)
    cpdef object respond_or_wait(self, int64_t max_wait_ms)
    cpdef end(self)
    cdef int drop_results(self) except -1

    cpdef int read(self, bint wait) except -1
    cdef bint visit(self, FetchPartition wanted, bint wait) except -1
    cdef int set_result(self, FetchPartition wanted, FetchResult result) except -1
    cdef PartitionCore find(self, FetchPartition wanted)
    cdef int check_topic(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int read_partition(self, PartitionCore partition, FetchPartition wanted, bint wait) except -1
    cdef bint read_recent(self, LogCore log, FetchPartition wanted, int64_t room) except -1
    cdef int read_file(self, PartitionCore partition, FetchPartition wanted, int64_t room, bint wait) except -1

    cdef int wait_for_data(self, int64_t max_wait_ms) except -1
    cdef int64_t available(self, FetchPartition wanted) except -1

    cdef object respond(self)
    cdef int open_session(self) except -1
    cdef bint is_sent(self, FetchPartition wanted) except -1
    cdef int write_topic(self, FetchResponseWriter response, SessionTopic topic) except -1

    # The steps in which consumers and followers differ.
    cdef int begin(self) except -1
    cdef FetchResult result_before_read(self, FetchPartition wanted)
    cdef bint is_idle(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int on_idle(self, PartitionCore partition) except -1
    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int64_t room_for(self, LogCore log, FetchPartition wanted) noexcept
    cdef bint read_archive(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1
    cdef int on_read(self, LogCore log, FetchData data, int64_t room, bint wait) except -1
    cdef bint is_throttled(self, PartitionCore partition) except -1
    cdef int on_timeout(self) except -1
    cdef int count(self, SessionTopic topic) except -1


cdef class ConsumerFetch(Fetch):
    cdef object selector
    cdef bint has_quota

    cdef bint needs_archive(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef ByteCounter counter(self)
    cdef object respond_within_quota(self, ByteCounter counter)


cdef class FollowerFetch(Fetch):
    # The partitions of the last read in which the follower lags, the size of their records, and the lag.
    cdef Py_ssize_t lagging
    cdef int64_t lagging_size, lag

    cdef void adapt_extra_bytes(self) noexcept
