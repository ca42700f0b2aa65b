"""A follower's side of Fetch, version 17: it encodes requests and decodes responses (FetchRequest.json).

Tests compare both with the message table in `protocol/messages/fetch.py`.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport int64_t, uint32_t

from kstore._native.buffer cimport (
    Cursor, Writer, bytes_ptr, charge, cursor_init, expect_end, need, read_count, read_int16, read_int32, read_int64,
    read_size, read_uvarint, refuse, skip_tags, store_u32, uuid_bytes, write_count, write_int8, write_int32,
    write_int64, write_raw, write_uvarint, writer_finish, writer_free, writer_init,
)
from kstore._native.codec.produce_fetch cimport FETCH_KEY

cdef enum:
    ID_SIZE = 16
    # Smallest sizes on the wire.
    TOPIC_SIZE = 18
    PARTITION_SIZE = 37
    ABORTED_SIZE = 17
    REPLICA_STATE_TAG = 1
    REPLICA_STATE_SIZE = 13
    DIVERGING_EPOCH_TAG = 0
    DIVERGING_EPOCH_SIZE = 12
    # Bytes of Python objects, for the allowance of a message.
    PARTITION_COST = 80


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class RequestedPartition:
    """The fields of one partition in a request."""


@cython.final
@cython.freelist(4)
cdef class FollowerFetchRequest:
    api_key = FETCH_KEY

    def __cinit__(self):
        self.topics = {}
        self.forgotten = {}

    cdef int name(self, RequestedPartition partition) except -1:
        if self.last_topic is None or partition.topic_id != self.last_topic_id:
            self.last_topic_id, self.last_topic = partition.topic_id, self.topics.setdefault(partition.topic_id, [])
        self.last_topic.append(partition)
        return 0

    cdef int forget(self, RequestedPartition partition) except -1:
        (<list>self.forgotten.setdefault(partition.topic_id, [])).append(partition)
        return 0

    def encode_frame(self, int version, bytes header not None):
        """Length, header and body, as `Message.encode_frame` returns them."""
        cdef Writer w
        cdef unsigned char scratch[1024]
        if version != FOLLOWER_FETCH_VERSION:
            raise ValueError(f"a follower sends version {FOLLOWER_FETCH_VERSION} of Fetch, not {version}")
        writer_init(&w, scratch, sizeof(scratch))
        try:
            write_int32(&w, 0)
            write_raw(&w, <const char *>header, len(header))
            write_request(&w, self)
            store_u32(w.data, <uint32_t>(w.size - 4))
            return writer_finish(&w)
        finally:
            writer_free(&w)


cdef int write_request(Writer *w, FollowerFetchRequest request) except -1:
    write_int32(w, request.max_wait_ms)
    write_int32(w, request.min_bytes)
    write_int32(w, request.max_bytes)
    write_int8(w, 0)  # isolation level
    write_int32(w, request.session_id)
    write_int32(w, request.session_epoch)
    write_topics(w, request.topics, request, False)
    write_topics(w, request.forgotten, request, True)
    write_count(w, True, 0)  # rack
    write_uvarint(w, 1)  # number of tagged fields
    write_uvarint(w, REPLICA_STATE_TAG)
    write_uvarint(w, REPLICA_STATE_SIZE)
    write_int32(w, request.replica_id)
    write_int64(w, request.replica_epoch)
    return write_int8(w, 0)


cdef int write_topics(Writer *w, dict topics, FollowerFetchRequest request, bint numbers_only) except -1:
    cdef bytes topic_id
    cdef list partitions
    cdef RequestedPartition partition
    write_count(w, True, len(topics))
    for topic_id, partitions in topics.items():
        if len(topic_id) != ID_SIZE:
            raise ValueError(f"a topic id has {ID_SIZE} bytes, not {len(topic_id)}")
        write_raw(w, <const char *>topic_id, ID_SIZE)
        write_count(w, True, len(partitions))
        for partition in partitions:
            write_int32(w, partition.partition)
            if not numbers_only:
                write_int32(w, partition.leader_epoch)
                write_int64(w, partition.offset)
                write_int32(w, partition.last_fetched_epoch)
                write_int64(w, partition.log_start_offset)
                write_int32(w, request.partition_max_bytes)
                write_int8(w, 0)
        write_int8(w, 0)
    return 0


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class FetchedPartition:
    """The fields of one partition in a response that a follower needs. Its records lie in the receive buffer."""

    @property
    def records(self):
        return self.buffer[self.position : self.position + self.size]

    def copy_records(self):
        """Keeps the records when the receive buffer is used again."""
        self.buffer, self.position = bytes(self.records), 0

    def __repr__(self):
        return f"FetchedPartition({self.partition_index}, error_code={self.error_code}, {self.size} bytes)"


@cython.final
@cython.freelist(4)
cdef class FollowerFetchResponse:
    def __repr__(self):
        return f"FollowerFetchResponse(error_code={self.error_code}, partitions={self.partitions})"


cpdef FollowerFetchResponse decode_fetch_response(object buffer, Py_ssize_t position, Py_ssize_t limit):
    """Decodes the response body in [position, limit). Raises InvalidRequestError."""
    cdef Py_buffer view
    cdef Cursor c
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        if not 0 <= position <= limit <= view.len:
            raise ValueError(f"[{position}, {limit}) is not within a buffer of {view.len} bytes")
        cursor_init(&c, <bytes_ptr>view.buf, position, limit, b"FetchResponse", FOLLOWER_FETCH_VERSION)
        return read_response(&c, memoryview(buffer))
    finally:
        PyBuffer_Release(&view)


cdef FollowerFetchResponse read_response(Cursor *c, object view):
    cdef FollowerFetchResponse response = FollowerFetchResponse.__new__(FollowerFetchResponse)
    cdef Py_ssize_t _topic, _partition
    read_int32(c)  # throttle time
    response.error_code = read_int16(c)
    response.session_id = read_int32(c)
    response.partitions = []
    c.field = b"responses"
    for _topic in range(read_count(c, True, TOPIC_SIZE)):
        need(c, ID_SIZE)
        topic_id = uuid_bytes(c.p)
        c.p += ID_SIZE
        for _partition in range(read_count(c, True, PARTITION_SIZE)):
            response.partitions.append(read_partition(c, topic_id, view))
        skip_tags(c)
    skip_tags(c)
    expect_end(c)
    return response


cdef FetchedPartition read_partition(Cursor *c, bytes topic_id, object view):
    cdef FetchedPartition partition = FetchedPartition.__new__(FetchedPartition)
    cdef Py_ssize_t aborted
    charge(c, PARTITION_COST)
    partition.topic_id = topic_id
    partition.partition_index = read_int32(c)
    partition.error_code = read_int16(c)
    partition.high_watermark = read_int64(c)
    read_int64(c)  # last stable offset
    partition.log_start_offset = read_int64(c)
    aborted = read_count(c, True, ABORTED_SIZE)
    c.p += ABORTED_SIZE * max(aborted, 0)
    read_int32(c)  # preferred read replica
    partition.size = max(read_size(c, True, False), 0)
    partition.buffer, partition.position = view, c.p - c.start
    c.p += partition.size
    read_partition_tags(c, partition)
    return partition


cdef int read_partition_tags(Cursor *c, FetchedPartition partition) except -1:
    cdef int64_t _number, tag, size
    cdef bytes_ptr end
    partition.diverging_end_offset = partition.diverging_epoch = -1
    for _number in range(read_uvarint(c)):
        tag = read_uvarint(c)
        size = read_uvarint(c)
        need(c, size)
        end = c.p + size
        if tag == DIVERGING_EPOCH_TAG:
            if size < DIVERGING_EPOCH_SIZE:
                refuse(c, f"a diverging epoch of {size} bytes")
            partition.diverging_epoch = read_int32(c)
            partition.diverging_end_offset = read_int64(c)
        c.p = end
    return 0
