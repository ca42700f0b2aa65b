"""A follower's side of Fetch, version 17: it encodes requests and decodes responses (FetchRequest.json).

Tests compare both with the message table in `protocol/messages/fetch.py`.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.mem cimport PyMem_Free
from libc.stdint cimport int32_t, int64_t, uint32_t

from kstore._native.buffer cimport (
    Cursor, Writer, bytes_ptr, charge, cursor_init, expect_end, extend_array, need, read_count, read_int16, read_int32,
    read_int64, read_size, read_uvarint, refuse, skip_tags, store_u32, uuid_bytes, write_count, write_int8, write_int32,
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
    TOPIC_COST = 72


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
        self.named = []

    cdef int name(self, RequestedPartition partition) except -1:
        self.named.append(partition)
        return 0

    cdef int forget(self, RequestedPartition partition) except -1:
        self.forgotten = self.forgotten or []
        self.forgotten.append(partition)
        return 0

    cpdef bytes encode_frame(self, int version, bytes header):
        """Length, header and body, as `Message.encode_frame` returns them."""
        cdef Writer w
        cdef unsigned char scratch[4096]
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
    write_topics(w, request.named, request, False)
    write_topics(w, request.forgotten, request, True)
    write_count(w, True, 0)  # rack
    write_uvarint(w, 1)  # number of tagged fields
    write_uvarint(w, REPLICA_STATE_TAG)
    write_uvarint(w, REPLICA_STATE_SIZE)
    write_int32(w, request.replica_id)
    write_int64(w, request.replica_epoch)
    return write_int8(w, 0)


cdef int write_topics(Writer *w, list partitions, FollowerFetchRequest request, bint numbers_only) except -1:
    """Writes the partitions with one entry for each topic."""
    cdef RequestedPartition partition
    cdef Py_ssize_t first, end = 0, topics = count_runs(partitions)
    if topics > 1:
        partitions = grouped(partitions)
        topics = count_runs(partitions)
    write_count(w, True, topics)
    for _ in range(topics):
        first, end = end, end_of_run(partitions, end)
        partition = <RequestedPartition>partitions[first]
        if len(partition.topic_id) != ID_SIZE:
            raise ValueError(f"a topic id has {ID_SIZE} bytes, not {len(partition.topic_id)}")
        write_raw(w, <const char *>partition.topic_id, ID_SIZE)
        write_count(w, True, end - first)
        for first in range(first, end):
            partition = <RequestedPartition>partitions[first]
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


cdef Py_ssize_t end_of_run(list partitions, Py_ssize_t first) except -1:
    """The end of the partitions that have the topic of the one at `first`."""
    cdef bytes topic_id = (<RequestedPartition>partitions[first]).topic_id
    cdef Py_ssize_t end = first + 1
    while end < len(partitions) and (<RequestedPartition>partitions[end]).topic_id == topic_id:
        end += 1
    return end


cdef Py_ssize_t count_runs(list partitions) except -1:
    cdef Py_ssize_t runs = 0, end = 0
    while partitions is not None and end < len(partitions):
        runs, end = runs + 1, end_of_run(partitions, end)
    return runs


cdef list grouped(list partitions):
    cdef RequestedPartition partition
    cdef dict topics = {}
    for partition in partitions:
        (<list>topics.setdefault(partition.topic_id, [])).append(partition)
    return [each for of_topic in topics.values() for each in <list>of_topic]


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class FollowerFetchResponse:
    """A decoded response. Its records lie in the receive buffer, which is not used again while this object lives."""

    def __dealloc__(self):
        PyMem_Free(self.fetched.items)
        PyBuffer_Release(&self.view)

    cdef int hold(self, object buffer) except -1:
        PyObject_GetBuffer(buffer, &self.view, PyBUF_SIMPLE)
        self.buffer = buffer
        return 0

    cdef FetchedPartition partition_of(self, FetchedFields *fields):
        cdef FetchedPartition partition = FetchedPartition.__new__(FetchedPartition)
        partition.response, partition.fields = self, fields[0]
        return partition

    @property
    def partitions(self):
        cdef Py_ssize_t slot
        return [self.partition_of(<FetchedFields *>self.fetched.items + slot) for slot in range(self.fetched.count)]

    def __repr__(self):
        return f"FollowerFetchResponse(error_code={self.error_code}, partitions={self.partitions})"


@cython.final
@cython.no_gc
cdef class FetchedPartition:
    """One partition of a response as an object, for the rare steps in Python."""

    def __init__(self):
        raise TypeError("a FetchedPartition is part of a response")

    @property
    def topic_id(self):
        return self.response.topic_ids[self.fields.topic]

    @property
    def partition_index(self):
        return self.fields.partition

    @property
    def error_code(self):
        return self.fields.error_code

    @property
    def high_watermark(self):
        return self.fields.high_watermark

    @property
    def log_start_offset(self):
        return self.fields.log_start_offset

    @property
    def diverging_epoch(self):
        return self.fields.diverging_epoch

    @property
    def diverging_end_offset(self):
        return self.fields.diverging_end_offset

    @property
    def records(self):
        return memoryview(self.response.buffer)[self.fields.position : self.fields.position + self.fields.size]

    def copy_records(self):
        """Lets go of the receive buffer, so that it can be used again."""
        cdef FollowerFetchResponse own = FollowerFetchResponse.__new__(FollowerFetchResponse)
        own.topic_ids = self.response.topic_ids
        own.hold(bytes(self.records))
        self.response, self.fields.position = own, 0

    def __repr__(self):
        return f"FetchedPartition({self.partition_index}, error_code={self.error_code}, {self.fields.size} bytes)"


cpdef FollowerFetchResponse decode_fetch_response(object buffer, Py_ssize_t position, Py_ssize_t limit):
    """Decodes the response body in [position, limit). Raises InvalidRequestError."""
    cdef FollowerFetchResponse response = FollowerFetchResponse.__new__(FollowerFetchResponse)
    cdef Cursor c
    cdef int32_t topic
    response.hold(buffer)
    if not 0 <= position <= limit <= response.view.len:
        raise ValueError(f"[{position}, {limit}) is not within a buffer of {response.view.len} bytes")
    cursor_init(&c, <bytes_ptr>response.view.buf, position, limit, b"FetchResponse", FOLLOWER_FETCH_VERSION)
    read_int32(&c)  # throttle time
    response.error_code = read_int16(&c)
    response.session_id = read_int32(&c)
    response.topic_ids = []
    c.field = b"responses"
    for topic in range(read_count(&c, True, TOPIC_SIZE)):
        read_topic(&c, topic, response)
    skip_tags(&c)
    expect_end(&c)
    return response


cdef int read_topic(Cursor *c, int32_t topic, FollowerFetchResponse response) except -1:
    charge(c, TOPIC_COST)
    need(c, ID_SIZE)
    response.topic_ids.append(uuid_bytes(c.p))
    c.p += ID_SIZE
    cdef Py_ssize_t number, count = read_count(c, True, PARTITION_SIZE)
    cdef FetchedFields *fields = <FetchedFields *>extend_array(c, &response.fetched, count, sizeof(FetchedFields))
    for number in range(count):
        fields[number].topic = topic
        read_partition(c, &fields[number])
    return skip_tags(c)


cdef int read_partition(Cursor *c, FetchedFields *fields) except -1:
    cdef Py_ssize_t aborted
    fields.partition = read_int32(c)
    fields.error_code = read_int16(c)
    fields.high_watermark = read_int64(c)
    read_int64(c)  # last stable offset
    fields.log_start_offset = read_int64(c)
    aborted = read_count(c, True, ABORTED_SIZE)
    c.p += ABORTED_SIZE * max(aborted, 0)
    read_int32(c)  # preferred read replica
    fields.size = max(read_size(c, True, False), 0)
    fields.position = c.p - c.start
    c.p += fields.size
    return read_partition_tags(c, fields)


cdef int read_partition_tags(Cursor *c, FetchedFields *fields) except -1:
    cdef int64_t _number, tag, size
    cdef bytes_ptr end
    fields.diverging_end_offset = fields.diverging_epoch = -1
    for _number in range(read_uvarint(c)):
        tag = read_uvarint(c)
        size = read_uvarint(c)
        need(c, size)
        end = c.p + size
        if tag == DIVERGING_EPOCH_TAG:
            if size < DIVERGING_EPOCH_SIZE:
                refuse(c, f"a diverging epoch of {size} bytes")
            fields.diverging_epoch = read_int32(c)
            fields.diverging_end_offset = read_int64(c)
        c.p = end
    return 0
