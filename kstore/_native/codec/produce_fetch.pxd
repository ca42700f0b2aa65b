from libc.stdint cimport int16_t, int32_t, int64_t

from kstore._native.buffer cimport Array, Cursor, Writer, bytes_ptr

cdef enum:
    # Records are no longer copied into a response of this size, because it may wait in memory for a slow client.
    COPIED_RESPONSE = 512 * 1024
    # Records up to this size are copied into the response, because one `send` costs less than `send` and `sendfile`.
    COPIED_RECORDS = 16 * 1024
    # Enough for the usual fields of a Fetch response, of one of its topics, or of one partition.
    FETCH_FIELDS_SIZE = 48

# The API keys that native code needs. `Api` in `protocol/api_keys.py` takes them from here.
cpdef enum:
    PRODUCE_KEY = 0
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


# One partition of a Produce request.
cdef struct ProducedBatch:
    int32_t partition
    # Its place in `ProducePayload.names`.
    int32_t topic
    # The place of the records in the request's buffer. The size is -1 for null.
    Py_ssize_t position
    Py_ssize_t size
    # For the response.
    int64_t base_offset
    int64_t log_append_time_ms
    int64_t log_start_offset
    # The response waits until the high watermark has reached `end_offset`, unless that is 0. The append stays valid
    # while this broker leads without a break since `since_epoch` (rule acks-all).
    int64_t end_offset
    int32_t since_epoch


cdef class ProducePayload:
    cdef readonly object transactional_id
    cdef readonly int acks
    cdef readonly int32_t timeout_ms
    cdef int version
    # The name or id of each topic, as the request has it. `names` is the same list until names replace the ids.
    cdef readonly list keys
    cdef readonly list names
    # The elements are ProducedBatch. An index in it is called a slot.
    cdef Array batches
    # Slot -> the ProduceResult of a batch that has failed. None if there is none.
    cdef readonly dict failures

    cdef ProducedBatch *at(self, Py_ssize_t slot) except NULL
    cpdef bytes encode_response(self, int32_t correlation_id, int32_t throttle_time_ms=*, node_endpoints=*)


# One partition of a Fetch request. A field that the version does not have is -1.
cdef struct FetchFields:
    int64_t fetch_offset
    int64_t log_start_offset
    int32_t partition
    int32_t current_leader_epoch
    int32_t last_fetched_epoch
    int32_t max_bytes
    # Its place in `FetchPayload.keys`.
    int32_t topic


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
    # Ids from version 13 on, names before.
    cdef readonly bint uses_topic_ids
    cdef list keys
    # The elements are FetchFields.
    cdef Array partitions
    cdef list forgotten_keys
    # The elements are FetchFields, with only `topic` and `partition`.
    cdef Array forgotten_partitions
    cdef readonly object rack_id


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


# The fields that each partition of a Fetch response has. `size` is that of its records.
cdef struct FetchOffsets:
    int64_t high_watermark
    int64_t last_stable_offset
    int64_t log_start_offset
    Py_ssize_t size


cdef class FetchResponseWriter:
    cdef Writer w
    cdef int version
    cdef bint compact
    # (position in the written bytes, records) for the records that are not copied, and their size.
    cdef list cuts
    cdef Py_ssize_t outside

    cdef int begin(
        self, int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id,
        Py_ssize_t topic_count, Py_ssize_t expected_size,
    ) except -1
    cdef int begin_topic(self, object key, Py_ssize_t partition_count) except -1
    cdef int end_topic(self) except -1
    cdef unsigned char *add_partition(self, int32_t partition, FetchOffsets *offsets, bint lists_aborted) except NULL
    cdef int add_result(self, FetchResult result) except -1
    cdef int write_offsets(self, int32_t partition, int16_t error_code, FetchOffsets *offsets) except -1
    cdef int write_size(self, int32_t preferred_read_replica, Py_ssize_t size) except -1
    cdef int add_records(self, object records, Py_ssize_t size) except -1
    cdef list finish(self, object node_endpoints)


# The same as the Python functions, on memory that the caller holds: positions are counted from `data`.
cdef RequestHeader read_request_header(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit)
cdef ProducePayload read_produce(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version)
cdef FetchPayload read_fetch(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version)

cpdef list encode_fetch_response(
    int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id, topics,
    node_endpoints=*
)
