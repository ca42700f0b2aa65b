"""Request headers, Produce and Fetch, decoded and encoded by hand: what every produce and fetch needs.

Held equal to the tables of `kstore.protocol` by tests, in all versions; the same refusals, the same bytes.
Positions are counted from the beginning of the buffer that was given, so records stay where they are. Leader
hints (KIP-951) and other fields that a version lacks are left out of its answers.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF, Py_XDECREF
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport int16_t, int32_t, int64_t, uint32_t, uint64_t
from libc.string cimport memcmp

from kstore._native.buffer cimport (
    INT_COST, LIST_COST, TEXT_COST, Cursor, Writer, bytes_ptr, charge, cursor_init, decode_text,
    load_u64, need, read_count, read_int8, read_int16, read_int32, read_int64, read_size, read_tag_count, read_tag_size,
    read_uvarint, refuse, reserve, skip_tags, store_u32, uuid_bytes, write_count, write_int8, write_int16, write_int32,
    write_int64, write_raw, write_uvarint, writer_finish, writer_free, writer_init,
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
    # Python objects for one topic and one partition, for the allowance: tuples, their ints, the topic's name.
    TOPIC_COST = 256
    PRODUCE_PARTITION_COST = 160
    FETCH_PARTITION_COST = 240
    # Records up to this size are copied into the response, because one `send` costs less than `send` and `sendfile`.
    COPIED_RECORDS = 16 * 1024
    # Enough for the usual fields of a Fetch response, of one of its topics, or of one partition.
    FETCH_FIELDS_SIZE = 48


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

@cython.freelist(16)
cdef class ProducePayload:
    pass


cdef ProducePayload read_produce(bytes_ptr data, Py_ssize_t position, Py_ssize_t limit, int version):
    cdef Cursor c
    cdef Py_ssize_t topics, partitions, size
    cdef int32_t partition
    cdef bint compact = version >= PRODUCE_FLEXIBLE
    cdef list topic_list, partition_list
    cdef ProducePayload payload
    if not PRODUCE_MIN <= version <= PRODUCE_MAX:
        raise UnsupportedVersionError(f"Produce v{version} is not in [{PRODUCE_MIN}, {PRODUCE_MAX}]")
    cursor_init(&c, data, position, limit, b"ProduceRequest", version)
    payload = ProducePayload.__new__(ProducePayload)
    c.field = b"transactional_id"
    payload.transactional_id = read_nullable_text(&c, compact)
    c.field = b"acks"
    payload.acks = read_int16(&c)
    c.field = b"timeout_ms"
    payload.timeout_ms = read_int32(&c)
    c.field = b"topic_data"
    topics = read_elements(&c, compact, 18 if version >= PRODUCE_BY_ID else 3 if compact else 6)
    topic_list = []
    while topics > 0:
        topics -= 1
        charge(&c, TOPIC_COST)
        if version >= PRODUCE_BY_ID:
            c.field = b"topic_data.topic_id"
            name = read_uuid(&c)
        else:
            c.field = b"topic_data.name"
            name = read_text(&c, compact)
        c.field = b"topic_data.partition_data"
        partitions = read_elements(&c, compact, 6 if compact else 8)
        partition_list = []
        while partitions > 0:
            partitions -= 1
            charge(&c, PRODUCE_PARTITION_COST)
            c.field = b"topic_data.partition_data.index"
            partition = read_int32(&c)
            c.field = b"topic_data.partition_data.records"
            size = read_size(&c, compact, False)
            partition_list.append((partition, c.p - c.start, size))
            if size > 0:
                c.p += size
            if compact:
                c.field = b"topic_data.partition_data tagged fields"
                skip_tags(&c)
        topic_list.append((name, partition_list))
        if compact:
            c.field = b"topic_data tagged fields"
            skip_tags(&c)
    if compact:
        c.field = b"tagged fields"
        skip_tags(&c)
    payload.topics = topic_list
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

@cython.freelist(16)
cdef class FetchPayload:
    cdef tuple replica(self):
        """Broker id and broker epoch of a follower, (-1, -1) for a consumer."""
        if self.replica_id < 0:
            return (-1, -1)
        return (self.replica_id, self.replica_epoch)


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
    if c.version < 17:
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


@cython.final
@cython.no_gc
@cython.freelist(128)
cdef class FetchFields:
    """The fields of one partition in a Fetch request. A field that the version does not have is -1."""

    def __init__(
        self, int32_t partition, int32_t current_leader_epoch, int64_t fetch_offset, int32_t last_fetched_epoch,
        int64_t log_start_offset, int32_t max_bytes,
    ):
        self.partition = partition
        self.current_leader_epoch = current_leader_epoch
        self.fetch_offset = fetch_offset
        self.last_fetched_epoch = last_fetched_epoch
        self.log_start_offset = log_start_offset
        self.max_bytes = max_bytes


cdef FetchFields read_fetch_partition(Cursor* c):
    cdef FetchFields fields = FetchFields.__new__(FetchFields)
    charge(c, FETCH_PARTITION_COST)
    c.field = b"topics.partitions"
    fields.partition = read_int32(c)
    fields.current_leader_epoch = read_int32(c) if c.version >= 9 else -1
    fields.fetch_offset = read_int64(c)
    fields.last_fetched_epoch = read_int32(c) if c.version >= 12 else -1
    fields.log_start_offset = read_int64(c) if c.version >= 5 else -1
    fields.max_bytes = read_int32(c)
    if c.version >= FETCH_FLEXIBLE:
        skip_fetch_partition_tags(c)
    return fields


cdef list read_fetch_partitions(Cursor* c, bint compact):
    cdef Py_ssize_t partition_min = 16
    if c.version >= 5:
        partition_min += 8
    if c.version >= 9:
        partition_min += 4
    if compact:
        partition_min += 5
    c.field = b"topics.partitions"
    cdef Py_ssize_t _, count = read_elements(c, compact, partition_min)
    return [read_fetch_partition(c) for _ in range(count)]


cdef list read_forgotten_partitions(Cursor* c, bint compact):
    c.field = b"forgotten_topics_data.partitions"
    cdef Py_ssize_t _, count = read_elements(c, compact, 4)
    charge(c, count * (INT_COST + 12))
    return [read_int32(c) for _ in range(count)]


cdef list read_fetch_topics(Cursor* c, bint forgotten):
    """The topics to fetch, or the topics to remove from the session: (name, id, partitions) of each."""
    cdef bint compact = c.version >= FETCH_FLEXIBLE
    cdef bint by_id = c.version >= 13
    cdef list topic_list = []
    c.field = b"forgotten_topics_data" if forgotten else b"topics"
    cdef Py_ssize_t topics = read_elements(c, compact, 18 if by_id else 3 if compact else 6)
    while topics > 0:
        topics -= 1
        charge(c, TOPIC_COST)
        name = topic_id = None
        if by_id:
            c.field = b"forgotten_topics_data.topic_id" if forgotten else b"topics.topic_id"
            topic_id = read_uuid(c)
        else:
            c.field = b"forgotten_topics_data.topic" if forgotten else b"topics.topic"
            name = read_text(c, compact)
        partitions = read_forgotten_partitions(c, compact) if forgotten else read_fetch_partitions(c, compact)
        if compact:
            c.field = b"forgotten_topics_data tagged fields" if forgotten else b"topics tagged fields"
            skip_tags(c)
        topic_list.append((name, topic_id, partitions))
    return topic_list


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
    payload.topics = read_fetch_topics(&c, forgotten=False)
    payload.forgotten = read_fetch_topics(&c, forgotten=True) if version >= 7 else []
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
    """The result of one partition in a Produce response. produce_fetch.pxd explains the fields."""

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
    """The result of one partition in a Fetch response. produce_fetch.pxd explains the fields."""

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


cdef int write_produce_partition(Writer* w, int version, ProduceResult result) except -1:
    cdef bint compact = version >= PRODUCE_FLEXIBLE
    write_int32(w, result.partition)
    write_int16(w, result.error_code)
    write_int64(w, result.base_offset)
    write_int64(w, result.log_append_time_ms)
    if version >= 5:
        write_int64(w, result.log_start_offset)
    if version >= 8:
        if result.record_errors is None:
            write_count(w, compact, 0)
        else:
            write_count(w, compact, len(result.record_errors))
            for batch_index, message in result.record_errors:
                write_int32(w, batch_index)
                write_text(w, compact, message)
                if compact:
                    write_int8(w, 0)
        write_text(w, compact, result.error_message)
    if compact:
        if version >= 10 and is_given(result.current_leader):
            write_int8(w, 1)
            write_int32_pair(w, 0, result.current_leader)
        else:
            write_int8(w, 0)
    return 0


cdef int write_uuid(Writer* w, object topic_id) except -1:
    if type(topic_id) is not bytes or len(<bytes>topic_id) != 16:
        raise ValueError(f"an id of 16 bytes wanted, not {topic_id!r}")
    return write_raw(w, <const char*><bytes>topic_id, 16)


cpdef bytes encode_produce_response(
    int32_t correlation_id, int version, topics, int32_t throttle_time_ms=0, node_endpoints=()
):
    """Encodes a Produce response as a whole frame."""
    cdef Writer w
    cdef unsigned char scratch[1024]
    cdef bint compact = version >= PRODUCE_FLEXIBLE
    if not PRODUCE_MIN <= version <= PRODUCE_MAX:
        raise UnsupportedVersionError(f"Produce v{version} is not in [{PRODUCE_MIN}, {PRODUCE_MAX}]")
    writer_init(&w, scratch, sizeof(scratch))
    try:
        write_response_header(&w, correlation_id, compact)
        write_count(&w, compact, len(topics))
        for name, partitions in topics:
            if version >= PRODUCE_BY_ID:
                write_uuid(&w, name)
            else:
                write_text(&w, compact, name)
            write_count(&w, compact, len(partitions))
            for result in partitions:
                write_produce_partition(&w, version, <ProduceResult?>result)
            if compact:
                write_int8(&w, 0)
        write_int32(&w, throttle_time_ms)
        if compact:
            write_node_endpoints(&w, node_endpoints if version >= 10 else None)
        store_u32(w.data, <uint32_t>(w.size - 4))
        return writer_finish(&w)
    finally:
        writer_free(&w)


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


cdef class Pieces:
    """The parts of a response: the written bytes, and between them the slices of files that `sendfile` sends."""

    cdef list cuts  # (position in the written bytes, records)
    cdef Py_ssize_t outside

    def __cinit__(self):
        self.cuts = []
        self.outside = 0

    cdef int add_records(self, Writer* w, object records, Py_ssize_t size) except -1:
        cdef Py_buffer view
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
        self.cuts.append((w.size, records))
        self.outside += size
        return 0

    cdef list parts(self, Writer* w):
        cdef Py_ssize_t start = 0
        cdef Py_ssize_t end
        if w.size - 4 + self.outside > 0x7FFFFFFF:
            raise OverflowError(f"a frame of {w.size - 4 + self.outside} bytes does not fit the wire")
        store_u32(w.data, <uint32_t>(w.size - 4 + self.outside))
        if not self.cuts:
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


cdef int write_fetch_partition(Writer* w, int version, FetchResult result, Pieces pieces) except -1:
    cdef bint compact = version >= FETCH_FLEXIBLE
    write_int32(w, result.partition)
    write_int16(w, result.error_code)
    write_int64(w, result.high_watermark)
    write_int64(w, result.last_stable_offset)
    if version >= 5:
        write_int64(w, result.log_start_offset)
    if result.aborted_transactions is None:
        write_count(w, compact, -1)
    else:
        write_count(w, compact, len(result.aborted_transactions))
        for producer_id, first_offset in result.aborted_transactions:
            write_int64(w, producer_id)
            write_int64(w, first_offset)
            if compact:
                write_int8(w, 0)
    if version >= 11:
        write_int32(w, result.preferred_read_replica)
    # Empty records are empty, never null: librdkafka treats null as a malformed answer.
    write_count(w, compact, result.size)
    pieces.add_records(w, result.records, result.size)
    if compact:
        write_fetch_partition_tags(w, result.diverging_epoch, result.current_leader, result.snapshot_id)
    return 0


cdef Py_ssize_t expected_size(topics) except -1:
    """About the bytes that a Fetch response needs in memory, so that its records are not copied again as it grows."""
    cdef Py_ssize_t size = FETCH_FIELDS_SIZE, records
    for _, _, partitions in topics:
        size += FETCH_FIELDS_SIZE
        for result in partitions:
            records = (<FetchResult?>result).size
            size += FETCH_FIELDS_SIZE
            if 0 < records <= COPIED_RECORDS or type((<FetchResult>result).records) is bytes:
                size += max(0, min(records, COPIED_RESPONSE - size))
    return size


cpdef list encode_fetch_response(
    int32_t correlation_id, int version, int32_t throttle_time_ms, int16_t error_code, int32_t session_id,
    topics, node_endpoints=()
):
    """Encodes a Fetch response as the parts of a frame: bytes, and between them the records that are not copied."""
    cdef Writer w
    cdef unsigned char scratch[1024]
    cdef bint compact = version >= FETCH_FLEXIBLE
    cdef Pieces pieces = Pieces.__new__(Pieces)
    if not FETCH_MIN <= version <= FETCH_MAX:
        raise UnsupportedVersionError(f"Fetch v{version} is not in [{FETCH_MIN}, {FETCH_MAX}]")
    writer_init(&w, scratch, sizeof(scratch))
    try:
        reserve(&w, expected_size(topics))
        write_response_header(&w, correlation_id, compact)
        write_int32(&w, throttle_time_ms)
        if version >= 7:
            write_int16(&w, error_code)
            write_int32(&w, session_id)
        write_count(&w, compact, len(topics))
        for name, topic_id, partitions in topics:
            if version >= 13:
                write_uuid(&w, topic_id)
            else:
                write_text(&w, compact, name)
            write_count(&w, compact, len(partitions))
            for result in partitions:
                write_fetch_partition(&w, version, <FetchResult?>result, pieces)
            if compact:
                write_int8(&w, 0)
        if compact:
            write_node_endpoints(&w, node_endpoints if version >= 16 else None)
        return pieces.parts(&w)
    finally:
        writer_free(&w)
