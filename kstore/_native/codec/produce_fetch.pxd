from libc.stdint cimport int16_t, int32_t, int64_t

from kstore._native.buffer cimport Cursor, bytes_ptr

cdef enum:
    # Records are no longer copied into a response of this size, because it may wait in memory for a slow client.
    COPIED_RESPONSE = 512 * 1024

# The API keys that native code needs. `Api` in `protocol/api_keys.py` takes them from here.
cpdef enum:
    FETCH_KEY = 1
    CONTROLLED_SHUTDOWN_KEY = 7
    SASL_HANDSHAKE_KEY = 17
    API_VERSIONS_KEY = 18

# Special values of a session's id and epoch. A request with either epoch is a full one (FetchMetadata.java).
cpdef enum:
    NO_SESSION = 0
    INITIAL_EPOCH = 0
    FINAL_EPOCH = -1


cdef class RequestHeader:
    cdef readonly int api_key
    cdef readonly int api_version
    cdef readonly int32_t correlation_id
    cdef readonly object client_id
    # Position of the request body.
    cdef readonly Py_ssize_t body_position


cdef class ProducePayload:
    cdef readonly object transactional_id
    cdef readonly int acks
    cdef readonly int32_t timeout_ms
    # (topic, [(partition, records_position, records_size)]); the size is -1 for null records.
    cdef readonly list topics


cdef class FetchFields:
    cdef readonly int32_t partition
    cdef readonly int32_t current_leader_epoch
    cdef readonly int64_t fetch_offset
    cdef readonly int32_t last_fetched_epoch
    cdef readonly int64_t log_start_offset
    cdef readonly int32_t max_bytes


cdef class FetchPayload:
    cdef readonly object cluster_id
    cdef readonly int32_t replica_id
    cdef readonly int64_t replica_epoch
    cdef readonly int32_t max_wait_ms
    cdef readonly int32_t min_bytes
    cdef readonly int32_t max_bytes
    cdef readonly int isolation_level
    cdef readonly int32_t session_id
    cdef readonly int32_t session_epoch
    # (topic or None, topic_id or None, [FetchFields]); ids from version 13 on, names before.
    cdef readonly list topics
    cdef readonly list forgotten
    cdef readonly object rack_id

    cdef tuple replica(self)


cdef class ProduceResult:
    cdef public int32_t partition
    cdef public int16_t error_code
    cdef public int64_t base_offset
    cdef public int64_t log_append_time_ms
    cdef public int64_t log_start_offset
    # (index in the batch, message) of each invalid record.
    cdef public object record_errors
    cdef public object error_message
    # (leader id, leader epoch)
    cdef public object current_leader


cdef class FetchResult:
    cdef public int32_t partition
    cdef public int16_t error_code
    cdef public int64_t high_watermark
    cdef public int64_t last_stable_offset
    cdef public int64_t log_start_offset
    # (producer id, first offset) of each.
    cdef public object aborted_transactions
    cdef public int32_t preferred_read_replica
    # Bytes or a slice of a file, and their size.
    cdef readonly object records
    cdef readonly Py_ssize_t size
    # (epoch, end offset)
    cdef public object diverging_epoch
    # (leader id, leader epoch)
    cdef public object current_leader
    # (end offset, epoch)
    cdef public object snapshot_id


# The same as the Python functions, on memory that the caller holds: positions are counted from `data`.
cdef RequestHeader read_request_header(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit)
cdef ProducePayload read_produce(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version)
cdef FetchPayload read_fetch(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version)

cpdef bytes encode_produce_response(
    int32_t correlation_id, int version, topics, int32_t throttle_time_ms=*, node_endpoints=*
)
cpdef list encode_fetch_response(
    int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id, topics,
    node_endpoints=*
)
