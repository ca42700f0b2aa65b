"""Request headers, Produce and Fetch, decoded and encoded by hand: what every produce and fetch needs.

Held equal to the tables of `kstore.protocol` by tests, in all versions; the same refusals, the same bytes.
Positions are counted from the beginning of the buffer that was given, so records stay where they are. Leader
hints (KIP-951) and other fields that a version lacks are left out of its answers.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_Free
from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF, Py_XDECREF
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport int16_t, int32_t, int64_t, uint32_t, uint64_t
from libc.string cimport memcmp

from kstore._native.buffer cimport (
    LIST_COST, TEXT_COST, Array, Cursor, Writer, bytes_ptr, charge, cursor_init, decode_text, extend_array,
    load_u64, need, read_count, read_int8, read_int16, read_int32, read_int64, read_size, read_tag_count, read_tag_size,
    read_uvarint, refuse, reserve, skip_tags, store_u16, store_u32, store_u64, uuid_bytes, write_count, write_int8,
    write_int16, write_int32, write_int64, write_raw, write_uvarint, writer_finish, writer_free, writer_init,
)

from kstore.errors import InvalidRequestError, UnsupportedVersionError

cdef extern from "Python.h":
    const char* PyUnicode_AsUTF8AndSize(object text, Py_ssize_t* size) except NULL
    bint PyUnicode_IS_COMPACT_ASCII(object text)
    Py_ssize_t PyUnicode_GET_LENGTH(object text)
    void* PyUnicode_DATA(object text)

cdef enum:
    PRODUCE_MIN = 3
    PRODUCE_MAX = 13
    PRODUCE_FLEXIBLE = 9
    # From this version on, the id of a topic stands in the place of its name.
    PRODUCE_BY_ID = 13
    FETCH_MIN = 4
    FETCH_MAX = 18
    FETCH_FLEXIBLE = 12
    FETCH_BY_ID = 13
    # For the allowance: the Python objects that a topic and a partition may need while the request is handled.
    TOPIC_COST = 256
    PRODUCE_PARTITION_COST = 96
    FETCH_PARTITION_COST = 240
    # The size of a partition without errors in a Produce response, at most.
    PRODUCE_RESULT_SIZE = 36


# --- short texts that come again and again: one str a topic or client, found by its bytes

cdef enum:
    KNOWN_TEXTS = 512
    KNOWN_TEXT_SIZE = 255

cdef PyObject* known_texts[KNOWN_TEXTS]


cdef object text_at(Cursor* c, bytes_ptr p, Py_ssize_t size):
    """Decodes a string through a cache. Its 512 entries are overwritten on collision, so it stays below 200 KB."""
    cdef uint64_t mixed
    cdef PyObject** place
    cdef PyObject* known
    if size > KNOWN_TEXT_SIZE or size < 1:
        charge(c, TEXT_COST + 4 * size)
        return decode_text(c, p, size)
    if size >= 8:
        mixed = load_u64(p) ^ (load_u64(p + size - 8) * 0x9E3779B97F4A7C15ULL)
    else:
        mixed = <uint64_t>p[0] << 16 | <uint64_t>p[size >> 1] << 8 | p[size - 1]
    mixed = (mixed + <uint64_t>size) * 0xD6E8FEB86659FD93ULL
    place = &known_texts[mixed >> 55]
    known = place[0]
    if (
        known != NULL
        and PyUnicode_GET_LENGTH(<object>known) == size
        and memcmp(PyUnicode_DATA(<object>known), p, <size_t>size) == 0
    ):
        return <object>known
    charge(c, TEXT_COST + 4 * size)
    text = decode_text(c, p, size)
    if PyUnicode_IS_COMPACT_ASCII(text):
        Py_INCREF(text)
        place[0] = <PyObject*>text
        Py_XDECREF(known)
    return text


cdef object read_text(Cursor* c, bint compact):
    cdef Py_ssize_t size = read_size(c, compact, True)
    if size < 0:
        refuse(c, "null where none is allowed")
    c.p += size
    return text_at(c, c.p - size, size)


cdef object read_nullable_text(Cursor* c, bint compact):
    cdef Py_ssize_t size = read_size(c, compact, True)
    if size < 0:
        return None
    c.p += size
    return text_at(c, c.p - size, size)


cdef inline Py_ssize_t read_elements(Cursor* c, bint compact, Py_ssize_t min_size) except? -2:
    cdef Py_ssize_t count = read_count(c, compact, min_size)
    if count < 0:
        refuse(c, "null where none is allowed")
    charge(c, LIST_COST)
    return count


cdef object read_uuid(Cursor* c):
    need(c, 16)
    charge(c, TEXT_COST)
    c.p += 16
    return uuid_bytes(c.p - 16)


# --- request header

cdef int16_t flexible_from[1024]
cdef int known_keys = 0


def set_flexible_versions(versions):
    """Sets the first flexible request version of each API. `api_keys` calls it on import."""
    global known_keys
    cdef int key
    for key in range(1024):
        flexible_from[key] = versions.get(key, -1)
    known_keys = 1024


@cython.no_gc
@cython.freelist(64)
cdef class RequestHeader:
    def __repr__(self):
        return (
            f"RequestHeader(api_key={self.api_key}, api_version={self.api_version}, "
            f"correlation_id={self.correlation_id}, client_id={self.client_id!r})"
        )


cdef RequestHeader read_request_header(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit):
    cdef Cursor c
    cdef Py_ssize_t size
    cdef int flexible
    cdef RequestHeader header = RequestHeader.__new__(RequestHeader)
    cursor_init(&c, data, position, limit, b"RequestHeader", -1)
    c.field = b"api_key"
    header.api_key = read_int16(&c)
    c.field = b"api_version"
    header.api_version = read_int16(&c)
    c.field = b"correlation_id"
    header.correlation_id = read_int32(&c)
    flexible = -1
    if 0 <= header.api_key < known_keys:
        flexible = flexible_from[header.api_key]
    if flexible < 0:
        c.field = b"api_key"
        refuse(&c, f"no API has the key {header.api_key}")
    if header.api_key == CONTROLLED_SHUTDOWN_KEY and header.api_version == 0:
        header.body_position = c.p - c.start
        return header
    c.field = b"client_id"
    # The client's name has a 16-bit size in every version of the header, and it is only shown and counted:
    # bytes that are not UTF-8 are no reason to turn the client away (Java replaces them too).
    size = read_size(&c, False, True)
    if size >= 0:
        c.p += size
        try:
            header.client_id = text_at(&c, c.p - size, size)
        except InvalidRequestError:
            header.client_id = PyUnicode_DecodeUTF8(<const char*>c.p - size, size, b"replace")
    if header.api_version >= flexible:
        c.field = b"tagged fields"
        skip_tags(&c)
    header.body_position = c.p - c.start
    return header


def decode_request_header(buffer, Py_ssize_t position, Py_ssize_t limit):
    """The header of the request in [position, limit). Raises InvalidRequestError, also for an unknown key."""
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        check_range(&view, position, limit)
        return read_request_header(<bytes_ptr>view.buf, position, limit)
    finally:
        PyBuffer_Release(&view)


cpdef bint has_tagged_response_header(int api_key, int api_version) except -1:
    if not 0 <= api_key < known_keys or flexible_from[api_key] < 0:
        raise ValueError(f"no API has the key {api_key}")
    return api_key != API_VERSIONS_KEY and api_version >= flexible_from[api_key]


def encode_response_header(int api_key, int api_version, int32_t correlation_id):
    cdef unsigned char header[5]
    store_u32(header, <uint32_t>correlation_id)
    header[4] = 0  # no tagged fields
    return header[: 4 + has_tagged_response_header(api_key, api_version)]


cdef int check_range(Py_buffer* view, Py_ssize_t position, Py_ssize_t limit) except -1:
    if not 0 <= position <= limit <= view.len:
        raise ValueError(f"[{position}, {limit}) is not within a buffer of {view.len} bytes")
    return 0


# --- Produce

@cython.final
@cython.freelist(16)
cdef class ProducePayload:
    """A decoded Produce request, and the results of its batches."""

    def __dealloc__(self):
        PyMem_Free(self.batches.items)

    def __len__(self):
        return self.batches.count

    cdef ProducedBatch *at(self, Py_ssize_t slot) except NULL:
        if not 0 <= slot < self.batches.count:
            raise IndexError(f"the request has {self.batches.count} batches, and no slot {slot}")
        return <ProducedBatch *>self.batches.items + slot

    def __getitem__(self, Py_ssize_t slot):
        """Topic, partition, position and size of a batch."""
        cdef ProducedBatch *batch = self.at(slot)
        return self.names[batch.topic], batch.partition, batch.position, batch.size

    def fail(self, Py_ssize_t slot, ProduceResult result not None):
        """Makes the response have this result for a batch, which it then does not wait for."""
        self.at(slot).end_offset = 0
        if self.failures is None:
            self.failures = {}
        self.failures[slot] = result

    cpdef bytes encode_response(self, int32_t correlation_id, int32_t throttle_time_ms=0, node_endpoints=()):
        """Encodes the response as a whole frame."""
        cdef Writer w
        cdef unsigned char scratch[2048]
        cdef bint compact = self.version >= PRODUCE_FLEXIBLE
        cdef ProducedBatch *batches = <ProducedBatch *>self.batches.items
        cdef Py_ssize_t topic, slot, first, end = 0
        writer_init(&w, scratch, sizeof(scratch))
        try:
            write_response_header(&w, correlation_id, compact)
            reserve(&w, self.batches.count * PRODUCE_RESULT_SIZE)
            write_count(&w, compact, len(self.keys))
            for topic in range(len(self.keys)):
                first = end
                while end < self.batches.count and batches[end].topic == topic:
                    end += 1
                write_topic(&w, compact, self.version >= PRODUCE_BY_ID, self.keys[topic], end - first)
                for slot in range(first, end):
                    failure = None if self.failures is None else self.failures.get(slot)
                    write_produce_partition(&w, self.version, &batches[slot], <ProduceResult>failure)
                if compact:
                    write_int8(&w, 0)
            write_int32(&w, throttle_time_ms)
            if compact:
                write_node_endpoints(&w, node_endpoints if self.version >= 10 else None)
            store_u32(w.data, <uint32_t>(w.size - 4))
            return writer_finish(&w)
        finally:
            writer_free(&w)


cdef int read_batches(Cursor* c, bint compact, ProducePayload payload) except -1:
    """Reads the partitions of the last topic in `payload.keys`."""
    c.field = b"topic_data.partition_data"
    cdef Py_ssize_t _, count = read_elements(c, compact, 6 if compact else 8)
    charge(c, count * PRODUCE_PARTITION_COST)
    cdef ProducedBatch *batch = <ProducedBatch *>extend_array(c, &payload.batches, count, sizeof(ProducedBatch))
    for _ in range(count):
        batch.topic = <int32_t>len(payload.keys) - 1
        batch.base_offset = batch.log_append_time_ms = batch.log_start_offset = -1
        batch.end_offset = 0
        c.field = b"topic_data.partition_data.index"
        batch.partition = read_int32(c)
        c.field = b"topic_data.partition_data.records"
        batch.size = read_size(c, compact, False)
        batch.position = c.p - c.start
        c.p += max(batch.size, 0)
        if compact:
            c.field = b"topic_data.partition_data tagged fields"
            skip_tags(c)
        batch += 1
    return 0


cdef ProducePayload read_produce(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version):
    cdef Cursor c
    cdef Py_ssize_t _
    cdef bint compact = version >= PRODUCE_FLEXIBLE
    cdef ProducePayload payload
    if not PRODUCE_MIN <= version <= PRODUCE_MAX:
        raise UnsupportedVersionError(f"Produce v{version} is not in [{PRODUCE_MIN}, {PRODUCE_MAX}]")
    cursor_init(&c, data, position, limit, b"ProduceRequest", version)
    payload = ProducePayload.__new__(ProducePayload)
    payload.version = version
    payload.names = payload.keys = []
    c.field = b"transactional_id"
    payload.transactional_id = read_nullable_text(&c, compact)
    c.field = b"acks"
    payload.acks = read_int16(&c)
    c.field = b"timeout_ms"
    payload.timeout_ms = read_int32(&c)
    c.field = b"topic_data"
    for _ in range(read_elements(&c, compact, 18 if version >= PRODUCE_BY_ID else 3 if compact else 6)):
        charge(&c, TOPIC_COST)
        if version >= PRODUCE_BY_ID:
            c.field = b"topic_data.topic_id"
            payload.keys.append(read_uuid(&c))
        else:
            c.field = b"topic_data.name"
            payload.keys.append(read_text(&c, compact))
        read_batches(&c, compact, payload)
        if compact:
            c.field = b"topic_data tagged fields"
            skip_tags(&c)
    if compact:
        c.field = b"tagged fields"
        skip_tags(&c)
    return payload


def decode_produce(buffer, Py_ssize_t position, Py_ssize_t limit, int version):
    """Decodes a Produce request. Raises InvalidRequestError, and UnsupportedVersionError outside versions 3 to 13."""
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        check_range(&view, position, limit)
        return read_produce(<bytes_ptr>view.buf, position, limit, version)
    finally:
        PyBuffer_Release(&view)


# --- Fetch

@cython.final
@cython.freelist(16)
cdef class FetchPayload:
    """A decoded Fetch request."""

    def __dealloc__(self):
        PyMem_Free(self.partitions.items)
        PyMem_Free(self.forgotten_partitions.items)

    @property
    def topics(self):
        """(name or id, partitions) of each topic. A partition is a dictionary with the members of FetchFields."""
        cdef FetchFields fields
        cdef list topics = [(key, []) for key in self.keys]
        for fields in (<FetchFields *>self.partitions.items)[: self.partitions.count]:
            topics[fields.topic][1].append(fields)
        return topics

    @property
    def forgotten(self):
        """(name or id, numbers of the partitions) of each topic that is to leave the session."""
        cdef FetchFields fields
        cdef list topics = [(key, []) for key in self.forgotten_keys or ()]
        for fields in (<FetchFields *>self.forgotten_partitions.items)[: self.forgotten_partitions.count]:
            topics[fields.topic][1].append(fields.partition)
        return topics


cdef int read_replica_state(Cursor* c, FetchPayload payload) except -1:
    payload.replica_id = read_int32(c)
    payload.replica_epoch = read_int64(c)
    return skip_tags(c)


cdef int read_fetch_tags(Cursor* c, FetchPayload payload) except -1:
    """Reads the tagged fields of a Fetch request.

    Tag 0: cluster id; tag 1 from version 15 on: replica id and epoch (KIP-595, KIP-903).
    """
    cdef int64_t _, tag, size
    cdef bytes_ptr outer_end
    c.field = b"tagged fields"
    for _ in range(read_tag_count(c)):
        tag = read_uvarint(c)
        size = read_tag_size(c)
        outer_end = c.end
        c.end = c.p + size
        if tag == 0:
            c.field = b"cluster_id"
            payload.cluster_id = read_nullable_text(c, True)
        elif tag == 1 and c.version >= 15:
            c.field = b"replica_state"
            read_replica_state(c, payload)
        else:
            c.p = c.end
        if c.p != c.end:
            refuse(c, f"{c.end - c.p} bytes after the value of tag {tag}")
        c.end = outer_end
        c.field = b"tagged fields"
    return 0


cdef int skip_fetch_partition_tags(Cursor* c) except -1:
    """Skips the replica's directory id (tag 0, from version 17 on, KIP-853) and the high watermark that it knows (tag
    1, from 18 on, KIP-1166): only a leader of the metadata log looks at them."""
    cdef int64_t _, tag, size
    c.field = b"topics.partitions tagged fields"
    if c.version < 17 or (c.p < c.end and c.p[0] == 0):
        return skip_tags(c)
    for _ in range(read_tag_count(c)):
        tag = read_uvarint(c)
        size = read_tag_size(c)
        if tag == 0 and size != 16:
            refuse(c, f"a directory id of {size} bytes")
        if tag == 1 and c.version >= 18 and size != 8:
            refuse(c, f"a high watermark of {size} bytes")
        c.p += size
    return 0


cdef int read_fetch_partitions(Cursor* c, bint compact, int32_t topic, Array* partitions) except -1:
    cdef Py_ssize_t partition_min = 16
    if c.version >= 5:
        partition_min += 8
    if c.version >= 9:
        partition_min += 4
    if compact:
        partition_min += 5
    c.field = b"topics.partitions"
    cdef Py_ssize_t _, count = read_elements(c, compact, partition_min)
    charge(c, count * FETCH_PARTITION_COST)
    cdef FetchFields *fields = <FetchFields *>extend_array(c, partitions, count, sizeof(FetchFields))
    for _ in range(count):
        c.field = b"topics.partitions"
        fields.topic = topic
        fields.partition = read_int32(c)
        fields.current_leader_epoch = read_int32(c) if c.version >= 9 else -1
        fields.fetch_offset = read_int64(c)
        fields.last_fetched_epoch = read_int32(c) if c.version >= 12 else -1
        fields.log_start_offset = read_int64(c) if c.version >= 5 else -1
        fields.max_bytes = read_int32(c)
        if compact:
            skip_fetch_partition_tags(c)
        fields += 1
    return 0


cdef int read_forgotten_partitions(Cursor* c, bint compact, int32_t topic, Array* partitions) except -1:
    c.field = b"forgotten_topics_data.partitions"
    cdef Py_ssize_t number, count = read_elements(c, compact, 4)
    cdef FetchFields *fields = <FetchFields *>extend_array(c, partitions, count, sizeof(FetchFields))
    for number in range(count):
        fields[number].topic, fields[number].partition = topic, read_int32(c)
    return 0


cdef list read_fetch_topics(Cursor* c, bint forgotten, Array* partitions):
    """The names or ids of the topics to fetch, or to remove from the session. Their partitions go to the array."""
    cdef bint compact = c.version >= FETCH_FLEXIBLE
    cdef bint by_id = c.version >= FETCH_BY_ID
    cdef list keys = []
    cdef int32_t topic
    c.field = b"forgotten_topics_data" if forgotten else b"topics"
    for topic in range(read_elements(c, compact, 18 if by_id else 3 if compact else 6)):
        charge(c, TOPIC_COST)
        if by_id:
            c.field = b"forgotten_topics_data.topic_id" if forgotten else b"topics.topic_id"
            keys.append(read_uuid(c))
        else:
            c.field = b"forgotten_topics_data.topic" if forgotten else b"topics.topic"
            keys.append(read_text(c, compact))
        if forgotten:
            read_forgotten_partitions(c, compact, topic, partitions)
        else:
            read_fetch_partitions(c, compact, topic, partitions)
        if compact:
            c.field = b"forgotten_topics_data tagged fields" if forgotten else b"topics tagged fields"
            skip_tags(c)
    return keys


cdef FetchPayload read_fetch(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version):
    cdef Cursor c
    cdef bint compact = version >= FETCH_FLEXIBLE
    cdef FetchPayload payload
    if not FETCH_MIN <= version <= FETCH_MAX:
        raise UnsupportedVersionError(f"Fetch v{version} is not in [{FETCH_MIN}, {FETCH_MAX}]")
    cursor_init(&c, data, position, limit, b"FetchRequest", version)
    payload = FetchPayload.__new__(FetchPayload)
    payload.replica_id = -1
    payload.replica_epoch = -1
    payload.session_id = NO_SESSION
    payload.session_epoch = FINAL_EPOCH
    payload.rack_id = ""
    if version < 15:
        c.field = b"replica_id"
        payload.replica_id = read_int32(&c)
    c.field = b"max_wait_ms"
    payload.max_wait_ms = read_int32(&c)
    c.field = b"min_bytes"
    payload.min_bytes = read_int32(&c)
    c.field = b"max_bytes"
    payload.max_bytes = read_int32(&c)
    c.field = b"isolation_level"
    payload.isolation_level = read_int8(&c)
    if version >= 7:
        c.field = b"session_id"
        payload.session_id = read_int32(&c)
        c.field = b"session_epoch"
        payload.session_epoch = read_int32(&c)
    payload.uses_topic_ids = version >= FETCH_BY_ID
    payload.keys = read_fetch_topics(&c, False, &payload.partitions)
    if version >= 7:
        payload.forgotten_keys = read_fetch_topics(&c, True, &payload.forgotten_partitions)
    if version >= 11:
        c.field = b"rack_id"
        payload.rack_id = read_text(&c, compact)
    if compact:
        read_fetch_tags(&c, payload)
    return payload


def decode_fetch(buffer, Py_ssize_t position, Py_ssize_t limit, int version):
    """Decodes a Fetch request. Raises InvalidRequestError, and UnsupportedVersionError outside versions 4 to 18."""
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        check_range(&view, position, limit)
        return read_fetch(<bytes_ptr>view.buf, position, limit, version)
    finally:
        PyBuffer_Release(&view)


# --- responses

@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class ProduceResult:
    """The result of a batch that has failed. produce_fetch.pxd explains the fields."""

    def __init__(
        self, int32_t partition, int16_t error_code=0, int64_t base_offset=-1, int64_t log_append_time_ms=-1,
        int64_t log_start_offset=-1, record_errors=None, error_message=None, current_leader=None,
    ):
        self.partition = partition
        self.error_code = error_code
        self.base_offset = base_offset
        self.log_append_time_ms = log_append_time_ms
        self.log_start_offset = log_start_offset
        self.record_errors = record_errors
        self.error_message = error_message
        self.current_leader = current_leader


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class FetchResult:
    """A partition of a Fetch response with more than FetchOffsets. produce_fetch.pxd explains the fields."""

    def __init__(
        self, int32_t partition, int16_t error_code=0, int64_t high_watermark=-1, int64_t last_stable_offset=-1,
        int64_t log_start_offset=-1, aborted_transactions=None, int32_t preferred_read_replica=-1, records=None,
        diverging_epoch=None, current_leader=None, snapshot_id=None,
    ):
        self.partition = partition
        self.error_code = error_code
        self.high_watermark = high_watermark
        self.last_stable_offset = last_stable_offset
        self.log_start_offset = log_start_offset
        self.aborted_transactions = aborted_transactions
        self.preferred_read_replica = preferred_read_replica
        self.records = records
        self.size = size_of(records)
        self.diverging_epoch = diverging_epoch
        self.current_leader = current_leader
        self.snapshot_id = snapshot_id


cdef int write_text(Writer* w, bint compact, object text) except -1:
    cdef Py_ssize_t size
    cdef const char* data
    if text is None:
        return write_int8(w, 0) if compact else write_int16(w, -1)
    data = PyUnicode_AsUTF8AndSize(text, &size)
    if size > 0x7FFF:
        raise OverflowError(f"a string of {size} bytes is longer than 32767")
    if compact:
        write_uvarint(w, <uint32_t>(size + 1))
    else:
        write_int16(w, <int>size)
    return write_raw(w, data, size)


cdef int write_int32_pair(Writer* w, int tag, object pair) except -1:
    """Writes a LeaderIdAndEpoch as a tagged field."""
    cdef int32_t leader_id, leader_epoch
    leader_id, leader_epoch = pair
    write_uvarint(w, <uint32_t>tag)
    write_uvarint(w, 9)
    write_int32(w, leader_id)
    write_int32(w, leader_epoch)
    return write_int8(w, 0)


cdef int write_node_endpoints(Writer* w, object endpoints) except -1:
    """Writes the tagged section that ends the body. Tag 0 has the endpoints of the named leaders (KIP-951)."""
    cdef Writer inner
    cdef unsigned char scratch[512]
    if not endpoints:
        return write_int8(w, 0)
    writer_init(&inner, scratch, sizeof(scratch))
    try:
        write_count(&inner, True, len(endpoints))
        for node_id, host, port, rack in endpoints:
            write_int32(&inner, node_id)
            write_text(&inner, True, host)
            write_int32(&inner, port)
            write_text(&inner, True, rack)
            write_int8(&inner, 0)
        write_uvarint(w, 1)
        write_uvarint(w, 0)
        write_uvarint(w, <uint32_t>inner.size)
        return write_raw(w, inner.data, inner.size)
    finally:
        writer_free(&inner)


cdef int write_response_header(Writer* w, int32_t correlation_id, bint flexible) except -1:
    write_int32(w, 0)  # the frame's length, known at the end
    write_int32(w, correlation_id)
    return write_int8(w, 0) if flexible else 0


cdef bint is_given(object pair) except -1:
    """True if a tagged pair must be written, because it differs from its default."""
    return pair is not None and pair != (-1, -1)


cdef int write_produce_partition(Writer* w, int version, ProducedBatch *batch, ProduceResult failure) except -1:
    """`failure` may be None."""
    cdef bint compact = version >= PRODUCE_FLEXIBLE, has_failed = failure is not None
    write_int32(w, batch.partition)
    write_int16(w, failure.error_code if has_failed else 0)
    write_int64(w, failure.base_offset if has_failed else batch.base_offset)
    write_int64(w, failure.log_append_time_ms if has_failed else batch.log_append_time_ms)
    if version >= 5:
        write_int64(w, failure.log_start_offset if has_failed else batch.log_start_offset)
    if version >= 8:
        write_record_errors(w, compact, failure.record_errors if has_failed else None)
        write_text(w, compact, failure.error_message if has_failed else None)
    if version >= 10 and has_failed and is_given(failure.current_leader):
        write_int8(w, 1)
        return write_int32_pair(w, 0, failure.current_leader)
    return write_int8(w, 0) if compact else 0


cdef int write_record_errors(Writer* w, bint compact, object errors) except -1:
    if errors is None:
        return write_count(w, compact, 0)
    write_count(w, compact, len(errors))
    for batch_index, message in errors:
        write_int32(w, batch_index)
        write_text(w, compact, message)
        if compact:
            write_int8(w, 0)
    return 0


cdef int write_topic(Writer* w, bint compact, bint by_id, object key, Py_ssize_t partition_count) except -1:
    """Begins a topic of a response with its name or id."""
    if not by_id:
        write_text(w, compact, key)
    elif type(key) is bytes and len(<bytes>key) == 16:
        write_raw(w, <const char*><bytes>key, 16)
    else:
        raise ValueError(f"an id of 16 bytes wanted, not {key!r}")
    return write_count(w, compact, partition_count)


cdef int write_offset_and_epoch(
    Writer* w, int tag, int64_t offset, int32_t epoch, bint epoch_first
) except -1:
    write_uvarint(w, <uint32_t>tag)
    write_uvarint(w, 13)
    if epoch_first:
        write_int32(w, epoch)
        write_int64(w, offset)
    else:
        write_int64(w, offset)
        write_int32(w, epoch)
    return write_int8(w, 0)


cdef int write_fetch_partition_tags(Writer* w, object diverging, object leader, object snapshot) except -1:
    cdef int64_t offset
    cdef int32_t epoch
    cdef bint has_diverging = is_given(diverging)
    cdef bint has_leader = is_given(leader)
    cdef bint has_snapshot = is_given(snapshot)
    write_int8(w, has_diverging + has_leader + has_snapshot)
    if has_diverging:
        epoch, offset = diverging
        write_offset_and_epoch(w, 0, offset, epoch, True)
    if has_leader:
        write_int32_pair(w, 1, leader)
    if has_snapshot:
        offset, epoch = snapshot
        write_offset_and_epoch(w, 2, offset, epoch, False)
    return 0


cdef Py_ssize_t size_of(object records) except -1:
    if records is None:
        return 0
    if type(records) is bytes:
        return len(<bytes>records)
    if isinstance(records, (bytearray, memoryview)):
        return memoryview(records).nbytes
    return records.size


@cython.final
@cython.freelist(4)
cdef class FetchResponseWriter:
    """Encodes a Fetch response as the parts of a frame: bytes, and between them the records that are not copied."""

    def __dealloc__(self):
        writer_free(&self.w)

    cdef int begin(
        self, int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id,
        Py_ssize_t topic_count, Py_ssize_t expected_size,
    ) except -1:
        """`expected_size` is about the size in memory, so that the records are not copied again as that grows."""
        if not FETCH_MIN <= version <= FETCH_MAX:
            raise UnsupportedVersionError(f"Fetch v{version} is not in [{FETCH_MIN}, {FETCH_MAX}]")
        self.version, self.compact = version, version >= FETCH_FLEXIBLE
        reserve(&self.w, expected_size + (1 + topic_count) * FETCH_FIELDS_SIZE)
        write_response_header(&self.w, correlation_id, self.compact)
        write_int32(&self.w, throttle_time_ms)
        if version >= 7:
            write_int16(&self.w, error_code)
            write_int32(&self.w, session_id)
        return write_count(&self.w, self.compact, topic_count)

    cdef int begin_topic(self, object key, Py_ssize_t partition_count) except -1:
        return write_topic(&self.w, self.compact, self.version >= FETCH_BY_ID, key, partition_count)

    cdef int end_topic(self) except -1:
        return write_int8(&self.w, 0) if self.compact else 0

    cdef unsigned char *add_partition(self, int32_t partition, FetchOffsets *offsets, bint lists_aborted) except NULL:
        """Adds a partition without an error. Returns the room for its records, which is valid until the next call."""
        self.write_offsets(partition, 0, offsets)
        write_count(&self.w, self.compact, 0 if lists_aborted else -1)
        self.write_size(-1, offsets.size)
        reserve(&self.w, offsets.size + 1)
        cdef unsigned char *room = self.w.data + self.w.size
        room[offsets.size] = 0  # no tagged fields
        self.w.size += offsets.size + self.compact
        return room

    cdef int add_result(self, FetchResult result) except -1:
        cdef FetchOffsets offsets = FetchOffsets(
            result.high_watermark, result.last_stable_offset, result.log_start_offset, result.size
        )
        self.write_offsets(result.partition, result.error_code, &offsets)
        aborted = result.aborted_transactions
        write_count(&self.w, self.compact, -1 if aborted is None else len(aborted))
        for producer_id, first_offset in aborted or ():
            write_int64(&self.w, producer_id)
            write_int64(&self.w, first_offset)
            if self.compact:
                write_int8(&self.w, 0)
        self.write_size(result.preferred_read_replica, result.size)
        self.add_records(result.records, result.size)
        if self.compact:
            write_fetch_partition_tags(&self.w, result.diverging_epoch, result.current_leader, result.snapshot_id)
        return 0

    cdef int write_offsets(self, int32_t partition, int16_t error_code, FetchOffsets *offsets) except -1:
        reserve(&self.w, 30)
        cdef unsigned char *p = self.w.data + self.w.size
        store_u32(p, partition)
        store_u16(p + 4, error_code)
        store_u64(p + 6, offsets.high_watermark)
        store_u64(p + 14, offsets.last_stable_offset)
        store_u64(p + 22, offsets.log_start_offset)
        self.w.size += 30 if self.version >= 5 else 22
        return 0

    cdef int write_size(self, int32_t preferred_read_replica, Py_ssize_t size) except -1:
        if self.version >= 11:
            write_int32(&self.w, preferred_read_replica)
        # Empty records are empty, never null: librdkafka treats null as a malformed answer.
        return write_count(&self.w, self.compact, size)

    cdef int add_records(self, object records, Py_ssize_t size) except -1:
        cdef Py_buffer view
        cdef Writer* w = &self.w
        if size == 0:
            return 0
        if size < 0 or (type(records) is bytes and len(<bytes>records) < size):
            raise ValueError(f"the records do not have {size} bytes")
        if type(records) is bytes and w.size + size <= COPIED_RESPONSE:
            return write_raw(w, <const char*><bytes>records, size)
        if size <= COPIED_RECORDS and w.size + size <= COPIED_RESPONSE:
            if not isinstance(records, (bytes, bytearray, memoryview)):
                # A FileSlice. Its module is not imported, because the command line uses this one without log files.
                records = records.cached_bytes() or records
            if isinstance(records, (bytes, bytearray, memoryview)):
                PyObject_GetBuffer(records, &view, PyBUF_SIMPLE)
                try:
                    check_range(&view, 0, size)
                    write_raw(w, view.buf, size)
                finally:
                    PyBuffer_Release(&view)
                return 0
        if self.cuts is None:
            self.cuts = []
        self.cuts.append((w.size, records))
        self.outside += size
        return 0

    cdef list finish(self, object node_endpoints):
        cdef Writer* w = &self.w
        cdef Py_ssize_t end, start = 0
        if self.compact:
            write_node_endpoints(w, node_endpoints if self.version >= 16 else None)
        if w.size - 4 + self.outside > 0x7FFFFFFF:
            raise OverflowError(f"a frame of {w.size - 4 + self.outside} bytes does not fit the wire")
        store_u32(w.data, <uint32_t>(w.size - 4 + self.outside))
        if self.cuts is None:
            return [writer_finish(w)]
        parts = []
        for end, records in self.cuts:
            if end > start:
                parts.append(PyBytes_FromStringAndSize(<const char*>w.data + start, end - start))
            parts.append(records)
            start = end
        if w.size > start:
            parts.append(PyBytes_FromStringAndSize(<const char*>w.data + start, w.size - start))
        return parts


cpdef list encode_fetch_response(
    int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id,
    topics, node_endpoints=()
):
    """Encodes a Fetch response from (name, id, FetchResults) of each topic."""
    cdef FetchResponseWriter response = FetchResponseWriter.__new__(FetchResponseWriter)
    response.begin(correlation_id, version, throttle_time_ms, error_code, session_id, len(topics), 0)
    for name, topic_id, partitions in topics:
        response.begin_topic(topic_id if version >= FETCH_BY_ID else name, len(partitions))
        for result in partitions:
            response.add_result(<FetchResult?>result)
        response.end_topic()
    return response.finish(node_endpoints)
