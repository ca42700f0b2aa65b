from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchPayload, FetchResult
from kstore._native.log.log cimport FetchData
from kstore._native.log.recent_records cimport RecentRecords
from kstore._native.network.connection cimport Request
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.requests.fetch_session cimport FetchContext, FetchPartition, FetchSessionCacheCore, Session
from kstore._native.requests.purgatory cimport FetchPurgatory
from kstore._native.requests.quotas cimport ByteCounter, ByteQuotas
from kstore._native.requests.effects cimport EffectsCore
from kstore._native.requests.traffic cimport TopicTraffic


cdef class FetchHandlerCore:
    cdef readonly object context
    cdef object replicas
    cdef dict partitions
    cdef object clock
    cdef FetchSessionCacheCore sessions
    cdef EffectsCore effects
    cdef ByteQuotas quotas
    cdef RecentRecords recent
    cdef bint has_authorizer
    # The configuration and the listener of the last accepted fetch of a follower.
    cdef object checked_config
    cdef object checked_listener

    cdef object refusal_of_follower(self, Request request, FetchPayload payload)


cdef class Fetch:
    cdef FetchHandlerCore handler
    cdef readonly Request request
    cdef FetchPayload payload
    cdef FetchContext fetch_context
    cdef Session session
    cdef str upper_bound
    cdef int64_t min_bytes
    cdef int64_t max_bytes
    cdef bint is_first_read
    cdef int64_t monotonic_ms
    # The last topic that was looked up by its id.
    cdef object topic_id
    cdef object topic

    # The outcome of the last read: (FetchPartition, FetchResult), and the size of all records.
    cdef list results
    cdef int64_t size
    # The warm-ups of partitions that would have to wait for the disk. These have no result.
    cdef readonly list uncached
    # True after an error, a diverging epoch, or records of an old segment: these do not wait for more bytes.
    cdef bint must_respond

    # While the fetch waits without a session: topic and partition -> FetchPartition.
    cdef readonly dict partitions
    cdef public object timer

    cdef object start(self, FetchHandlerCore handler, Request request, FetchPayload payload, FetchContext context)
    cpdef object respond_or_wait(self, int64_t max_wait_ms)
    cpdef int read(self, bint wait) except -1
    cdef PartitionCore find(self, FetchPartition wanted)
    cdef FetchResult read_partition(self, PartitionCore partition, FetchPartition wanted, bint wait)
    cdef int check_topic(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef FetchData read_log(
        self, PartitionCore partition, FetchPartition wanted, int64_t max_bytes, bint min_one_message, bint wait
    )
    cdef int wait_for_data(self, int64_t max_wait_ms) except -1
    cdef on_change(self, FetchPartition wanted)
    cdef int64_t available(self, FetchPartition wanted) except -1
    cpdef complete(self, bint timed_out)
    cdef object respond(self)
    cdef int32_t session_id(self) except -1

    # The steps in which consumers and followers differ.
    cdef int begin(self) except -1
    cdef bint skip_if_idle(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef FetchResult result_before_read(self, FetchPartition wanted)
    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1
    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1
    cdef bint is_throttled(self, PartitionCore partition) except -1
    cdef int on_timeout(self) except -1
    cdef int count(self, FetchPartition wanted, FetchResult result) except -1


cdef class ConsumerFetch(Fetch):
    cdef object selector
    cdef object allowed_topic
    cdef bint has_quota
    # The counters of the last topic that was counted.
    cdef object counted_topic
    cdef TopicTraffic traffic

    cdef object respond_within_quota(self, ByteCounter counter)


cdef class FollowerFetch(Fetch):
    pass
