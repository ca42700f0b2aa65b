"""Builds record batches (message format v2) from records.

Except for the output of the codecs, the bytes are the same as those of Java's MemoryRecordsBuilder.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_FromStringAndSize, PyByteArray_Resize
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.ref cimport Py_INCREF, Py_XDECREF
from libc.stdint cimport INT32_MAX, int16_t, int32_t, int64_t, uint8_t
from libc.string cimport memcpy

from kstore.errors import MessageTooLargeError

from kstore._native.batches.batch cimport crc32c_of
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_LENGTH,
    KS_CODEC_MASK,
    KS_CONTROL,
    KS_DELETE_HORIZON,
    KS_LOG_APPEND_TIME,
    KS_LOG_OVERHEAD,
    KS_TRANSACTIONAL,
    KS_VARINT32_MAX,
    ks_batch_header,
    ks_batch_write_header,
    ks_record_body_size,
    ks_record_write,
    ks_size_sized,
    ks_load16,
    ks_store16,
    ks_store32,
    ks_sub64,
    ks_write_sized,
    ks_write_varint32,
)
from kstore._native.batches.record cimport Record


cdef enum:
    # For fewer bytes a copy is cheaper than a view.
    COPIED_BYTES = 4096
    # The size of a null value and the count of no headers, at the end of a record.
    EMPTY_END_BYTES = 2

cdef object compressor_of = None  # imported for the first compressed batch, because a start needs none
# Codec, level and compressor of the last compressed batch. The next one usually has the same. They are one tuple, so
# that no thread sees a mixture of two batches.
cdef tuple last_compressor = (None, None, None)

cdef struct span:
    const uint8_t *data
    Py_ssize_t size  # -1 for null


cdef int16_t attributes_of(
    int compression, int timestamp_type, bint is_transactional, bint is_control, bint has_horizon
) except -1:
    if not 0 <= compression <= 4:
        raise ValueError(f"no compression has the id {compression}")
    if not 0 <= timestamp_type <= 1:
        raise ValueError(f"no timestamp type has the id {timestamp_type}")
    return (
        compression
        | (KS_LOG_APPEND_TIME if timestamp_type == 1 else 0)
        | (KS_TRANSACTIONAL if is_transactional else 0)
        | (KS_CONTROL if is_control else 0)
        | (KS_DELETE_HORIZON if has_horizon else 0)
    )


@cython.final
cdef class HeldValues:
    """The large values of a batch, which are copied only when it is built.

    Batches that wait to be built would otherwise fill new memory, whose page faults cost more than the write does.
    """

    def __dealloc__(self):
        cdef Py_ssize_t index
        for index in range(self.count):
            Py_XDECREF(self.items[index].value)
        PyMem_Free(self.items)

    cdef int add(self, bytes value, Py_ssize_t position) except -1:
        cdef Py_ssize_t capacity = max(4, 2 * self.count)
        cdef void *items
        if self.count == self.capacity:
            items = PyMem_Realloc(self.items, capacity * sizeof(HeldValue))
            if items == NULL:
                raise MemoryError
            self.items, self.capacity = <HeldValue *> items, capacity
        Py_INCREF(value)
        self.items[self.count] = HeldValue(<PyObject *> value, <int32_t> len(value), <int32_t> position)
        self.count += 1
        return 0

    cdef void merge(self, const uint8_t *rest, Py_ssize_t rest_size, uint8_t *to) noexcept:
        """Copies the rest of the batch, and inserts each value at its position."""
        cdef Py_ssize_t index, start = 0
        cdef HeldValue item
        for index in range(self.count):
            item = self.items[index]
            memcpy(to, rest + start, item.position - start)
            to += item.position - start
            memcpy(to, PyBytes_AS_STRING(<object> item.value), item.size)
            to += item.size
            start = item.position
        memcpy(to, rest + start, rest_size - start)


@cython.final
@cython.no_gc
@cython.freelist(8)
cdef class BatchBuilder:
    """Builds one batch. Records lie in it as they will be written, so `build` copies nothing unless it compresses or
    has `HeldValues`. A record that is refused leaves the batch as it was.

    `level` None is Kafka's default of the codec. With `timestamp_type` 1 the batch's max timestamp is
    `log_append_time`. With `delete_horizon_ms` the base timestamp is the horizon (KIP-534).
    """

    def __init__(
        self,
        *,
        int64_t base_offset=0,
        int compression=0,
        level=None,
        int timestamp_type=0,
        int64_t log_append_time=-1,
        int64_t producer_id=-1,
        int16_t producer_epoch=-1,
        int32_t base_sequence=-1,
        int32_t partition_leader_epoch=-1,
        bint is_transactional=False,
        bint is_control=False,
        delete_horizon_ms=None,
    ):
        self._attributes = attributes_of(
            compression, timestamp_type, is_transactional, is_control, delete_horizon_ms is not None
        )
        self._base_offset = base_offset
        self._log_append_time = log_append_time
        self._producer_id = producer_id
        self._producer_epoch = producer_epoch
        self._base_sequence = base_sequence
        self._leader_epoch = partition_leader_epoch
        self._level = level
        self.clear()
        if delete_horizon_ms is not None:
            self._base_timestamp = delete_horizon_ms
            self._has_base_timestamp = True

    cdef int clear(self) except -1:
        self._base_timestamp = self._max_timestamp = -1
        self._has_base_timestamp = self._has_null_key = False
        self._last_offset_delta = -1
        self._count = 0
        self._bytes = PyByteArray_FromStringAndSize(NULL, 0)
        self._size = KS_BATCH_HEADER_SIZE
        self._capacity = self._held_size = 0
        self._held = None
        return 0

    cdef int reserve(self, Py_ssize_t more) except -1:
        cdef Py_ssize_t wanted = self._size + more
        if wanted <= self._capacity:
            return 0
        check_size(wanted)
        wanted = max(wanted, min(2 * self._capacity, <Py_ssize_t> INT32_MAX))
        PyByteArray_Resize(self._bytes, wanted)
        self._data = <uint8_t *> PyByteArray_AS_STRING(self._bytes)
        self._capacity = wanted
        return 0

    cpdef append(self, int64_t timestamp, object key, object value, object headers=()):
        """Appends a record with the next offset.

        Raises MessageTooLargeError if the batch would exceed 2^31 - 1 bytes.
        """
        self.add(<int64_t> self._last_offset_delta + 1, timestamp, key, value, headers)

    cpdef append_with_offset(
        self, int64_t offset, int64_t timestamp, object key, object value, object headers=()
    ):
        """Appends a record with the given offset.

        Raises ValueError unless the offset is above the last one and within 2^31 of the base offset.
        """
        self.add(ks_sub64(offset, self._base_offset), timestamp, key, value, headers)

    def extend_pairs(self, int64_t timestamp, pairs):
        """Appends (key, value) pairs with one timestamp."""
        for key, value in pairs:
            self.add(<int64_t> self._last_offset_delta + 1, timestamp, key, value, ())

    def extend(self, records):
        """Appends Records, or (timestamp, key, value[, headers]) tuples, with the next offsets."""
        cdef Record record
        cdef int64_t delta
        for item in records:
            delta = <int64_t> self._last_offset_delta + 1
            if type(item) is Record:
                record = <Record> item
                self.add(delta, record.timestamp, record.key, record.value, record.headers)
            elif len(item) == 3:
                timestamp, key, value = item
                self.add(delta, timestamp, key, value, ())
            else:
                timestamp, key, value, headers = item
                self.add(delta, timestamp, key, value, headers)

    cdef int add(
        self, int64_t offset_delta, int64_t timestamp, object key, object value, object headers
    ) except -1:
        # Conversions come first, because they may run the caller's code. Nothing can fail after the first write.
        if not PyBytes_CheckExact(key) and key is not None:
            key = bytes_of(key)
        if not PyBytes_CheckExact(value) and value is not None:
            value = bytes_of(value)
        return self.write(offset_delta, timestamp, key, value, normalized(headers) if headers else None)

    cdef int add_next(self, int64_t timestamp, bytes key, bytes value, list headers) except -1:
        """Appends a record that needs no conversion. No Python code runs meanwhile."""
        return self.write(<int64_t> self._last_offset_delta + 1, timestamp, key, value, headers)

    cdef int write(self, int64_t offset_delta, int64_t timestamp, bytes key, bytes value, list headers) except -1:
        cdef int64_t timestamp_delta, body_size, headers_size = 0
        cdef int32_t header_count = 0, held_size = 0
        cdef span key_span, value_span
        cdef uint8_t *p
        if headers is not None:
            header_count = <int32_t> len(headers)
            headers_size = size_of_headers(headers)
        if self._bytes is None:
            raise ValueError("this batch has already been built")
        if offset_delta <= self._last_offset_delta or offset_delta > INT32_MAX:
            raise ValueError(
                f"offset {self._base_offset + offset_delta} does not follow "
                f"{self._base_offset + self._last_offset_delta} in a batch with base offset {self._base_offset}"
            )
        key_span = span_of(key)
        value_span = span_of(value)
        timestamp_delta = ks_sub64(timestamp, self._base_timestamp) if self._has_base_timestamp else 0
        body_size = ks_record_body_size(
            timestamp_delta, <int32_t> offset_delta, key_span.size, value_span.size, header_count,
            headers_size
        )
        if body_size < 0:
            raise MessageTooLargeError(f"a record of more than {INT32_MAX} bytes")
        if self._held is not None:
            check_size(self._size + self._held_size + body_size + KS_VARINT32_MAX)
            if value_span.size >= self._held.smallest_bytes:
                held_size, value_span = <int32_t> value_span.size, span_of(None)
        if body_size - held_size + KS_VARINT32_MAX > self._capacity - self._size:
            self.reserve(body_size - held_size + KS_VARINT32_MAX)
        p = ks_record_write(
            self._data + self._size,
            <int32_t> body_size,
            timestamp_delta,
            <int32_t> offset_delta,
            key_span.data,
            <int32_t> key_span.size,
            value_span.data,
            <int32_t> value_span.size,
            0 if held_size else header_count,
        )
        if held_size:
            p = ks_write_varint32(p - EMPTY_END_BYTES, held_size)
            self._held.add(value, p - self._data)
            self._held_size += held_size
            p = ks_write_varint32(p, header_count)
        if header_count > 0:
            p = write_headers(p, headers)
        self._size = p - self._data
        if self._count == 0 or timestamp > self._max_timestamp:
            self._max_timestamp = timestamp
        if self._count == 0 or timestamp < self._min_timestamp:
            self._min_timestamp = timestamp
        self._has_null_key |= key is None
        if not self._has_base_timestamp:
            self._base_timestamp = timestamp
            self._has_base_timestamp = True
        self._last_offset_delta = <int32_t> offset_delta
        self._count += 1
        return 0

    def override_last_offset(self, int64_t last_offset):
        """Sets a last offset beyond the last record, because compaction keeps the last offset of the original batch."""
        cdef int64_t delta = ks_sub64(last_offset, self._base_offset)
        if delta < self._last_offset_delta or delta > INT32_MAX:
            raise ValueError(f"{last_offset} cannot be the last offset of a batch that reaches further")
        self._last_offset_delta = <int32_t> delta

    @property
    def count(self):
        return self._count

    @property
    def estimated_size(self):
        """The size that the batch would have uncompressed."""
        return self._size + self._held_size

    @property
    def next_offset(self):
        return self._base_offset + self._last_offset_delta + 1

    @property
    def max_timestamp(self):
        """The largest timestamp so far, -1 without records."""
        return self._max_timestamp

    cpdef bytearray build(self):
        """The finished batch; the builder is then used up. ValueError without records: see empty_batch."""
        if self._bytes is None:
            raise ValueError("this batch has already been built")
        if self._count == 0:
            raise ValueError("a batch without records is made by empty_batch()")
        if self._held_size:
            self.copy_held_values()
        cdef bytearray batch = self._bytes
        cdef ks_batch_header header
        if self._attributes & KS_CODEC_MASK == 0:
            PyByteArray_Resize(batch, self._size)
        else:
            batch = self.compressed()
        # The resize may have moved the bytes, and the CRC may release the GIL.
        self._bytes = None
        self._data = NULL
        header.base_offset = self._base_offset
        header.base_timestamp = self._base_timestamp
        header.max_timestamp = self._max_timestamp
        if self._attributes & KS_LOG_APPEND_TIME:
            header.max_timestamp = self._log_append_time
        header.producer_id = self._producer_id
        header.crc = 0
        header.partition_leader_epoch = self._leader_epoch
        header.last_offset_delta = self._last_offset_delta
        header.base_sequence = self._base_sequence
        header.count = self._count
        header.attributes = self._attributes
        header.producer_epoch = self._producer_epoch
        finish(batch, &header)
        return batch

    cdef int copy_held_values(self) except -1:
        cdef bytearray whole = PyByteArray_FromStringAndSize(NULL, 0)
        PyByteArray_Resize(whole, self._size + self._held_size)
        cdef uint8_t *data = <uint8_t *> PyByteArray_AS_STRING(whole)
        self._held.merge(self._data, self._size, data)
        self._bytes, self._data = whole, data
        self._size = self._capacity = len(whole)
        self._held, self._held_size = None, 0
        return 0

    cdef bytearray compressed(self):
        cdef Py_ssize_t size = self._size - KS_BATCH_HEADER_SIZE
        if size < COPIED_BYTES:
            records = PyBytes_FromStringAndSize(<char *> self._data + KS_BATCH_HEADER_SIZE, size)
        else:
            records = memoryview(self._bytes)[KS_BATCH_HEADER_SIZE : self._size]
        cdef bytes packed = find_compressor(self._attributes & KS_CODEC_MASK, self._level)(records)
        if len(packed) > INT32_MAX - KS_BATCH_HEADER_SIZE:
            raise MessageTooLargeError(f"a batch of {len(packed)} bytes")
        batch = PyByteArray_FromStringAndSize(NULL, KS_BATCH_HEADER_SIZE + len(packed))
        memcpy(PyByteArray_AS_STRING(batch) + KS_BATCH_HEADER_SIZE, PyBytes_AS_STRING(packed), len(packed))
        return batch


cdef BatchBuilder plain_builder(int compression, object level):
    """`BatchBuilder(compression=compression, level=level)` without the cost of keyword arguments."""
    cdef BatchBuilder builder = BatchBuilder.__new__(BatchBuilder)
    builder._attributes = attributes_of(compression, 0, False, False, False)
    builder._level = level
    builder._log_append_time = builder._producer_id = -1
    builder._base_sequence = builder._leader_epoch = -1
    builder._producer_epoch = -1
    builder.clear()
    return builder


cdef object find_compressor(object codec, object level):
    """`compressor_of`, without the search in its cache, which a small batch would notice."""
    global compressor_of, last_compressor
    last_codec, last_level, compress = last_compressor
    if codec is not last_codec or level is not last_level:  # An equal level of another type may be invalid.
        if compressor_of is None:
            from kstore._native.compression import compressor_of
        compress = compressor_of(codec, level)
        last_compressor = (codec, level, compress)
    return compress


cdef inline int check_size(int64_t size) except -1:
    if size > INT32_MAX:
        raise MessageTooLargeError(f"a batch of {size} bytes")
    return 0


cdef bytes bytes_of(object data):
    if isinstance(data, str):
        raise TypeError("keys and values are bytes, not str")
    return bytes(memoryview(data))


cdef inline span span_of(object data) noexcept:
    if data is None:
        return span(NULL, -1)
    return span(<uint8_t *> PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef list normalized(object headers):
    """Headers as [(key bytes, value bytes or None)]."""
    result = []
    for key, value in headers:
        key = str.encode(key) if isinstance(key, str) else bytes_of(key)
        if value is not None and not PyBytes_CheckExact(value):
            value = bytes_of(value)
        result.append((key, value))
    return result


cdef int64_t size_of_headers(list headers) except -1:
    cdef int64_t size = 0
    if len(headers) > INT32_MAX:
        raise MessageTooLargeError(f"a record with {len(headers)} headers")
    for key, value in headers:
        if PyBytes_GET_SIZE(key) > INT32_MAX or span_of(value).size > INT32_MAX:
            raise MessageTooLargeError(f"a record header of {len(key)} + {len(value or b'')} bytes")
        size += ks_size_sized(<int32_t> PyBytes_GET_SIZE(key))
        size += ks_size_sized(<int32_t> span_of(value).size)
    return size


cdef uint8_t *write_headers(uint8_t *p, list headers) except NULL:
    cdef span value_span
    for key, value in headers:
        p = ks_write_sized(p, <uint8_t *> PyBytes_AS_STRING(key), <int32_t> PyBytes_GET_SIZE(key))
        value_span = span_of(value)
        p = ks_write_sized(p, value_span.data, <int32_t> value_span.size)
    return p


cdef int finish(bytearray batch, const ks_batch_header *header) except -1:
    cdef uint8_t *data = <uint8_t *> PyByteArray_AS_STRING(batch)
    cdef Py_ssize_t size = len(batch)
    ks_batch_write_header(data, <int32_t> size, header)
    crc = crc32c_of(data + KS_BATCH_ATTRIBUTES, size - KS_BATCH_ATTRIBUTES)
    ks_store32(data + KS_BATCH_CRC, <int32_t> crc)
    return 0


def finish_packed(bytearray batch not None, int compression):
    """Makes a batch of another one's header and its records in the codec `compression`: sets size, codec and CRC."""
    cdef uint8_t *data = <uint8_t *> PyByteArray_AS_STRING(batch)
    cdef Py_ssize_t size = len(batch)
    if not KS_BATCH_HEADER_SIZE <= size <= INT32_MAX or not 0 <= compression <= 4:
        raise ValueError(f"{size} bytes with codec {compression} are not a batch")
    ks_store32(data + KS_BATCH_LENGTH, <int32_t> (size - KS_LOG_OVERHEAD))
    attributes = ks_load16(data + KS_BATCH_ATTRIBUTES) & ~KS_CODEC_MASK | compression
    ks_store16(data + KS_BATCH_ATTRIBUTES, <int16_t> attributes)
    crc = crc32c_of(data + KS_BATCH_ATTRIBUTES, size - KS_BATCH_ATTRIBUTES)
    ks_store32(data + KS_BATCH_CRC, <int32_t> crc)
    return batch


def empty_batch(
    *,
    int64_t base_offset,
    int64_t last_offset,
    int64_t timestamp=-1,
    int timestamp_type=0,
    int64_t producer_id=-1,
    int16_t producer_epoch=-1,
    int32_t base_sequence=-1,
    int32_t partition_leader_epoch=-1,
    bint is_transactional=False,
    bint is_control=False,
):
    """A header without records, kept by compaction for the producer's last sequence."""
    cdef ks_batch_header header
    cdef bytearray batch = bytearray(KS_BATCH_HEADER_SIZE)
    cdef int64_t delta = ks_sub64(last_offset, base_offset)
    if not 0 <= delta <= INT32_MAX:
        raise ValueError(f"offsets {base_offset} to {last_offset} do not fit a batch")
    header.base_offset = base_offset
    header.base_timestamp = -1
    header.max_timestamp = timestamp
    header.producer_id = producer_id
    header.crc = 0
    header.partition_leader_epoch = partition_leader_epoch
    header.last_offset_delta = <int32_t> delta
    header.base_sequence = base_sequence
    header.count = 0
    header.attributes = attributes_of(0, timestamp_type, is_transactional, is_control, False)
    header.producer_epoch = producer_epoch
    finish(batch, &header)
    return batch


def control_batch(
    int control_type,
    *,
    int64_t base_offset=0,
    int64_t timestamp,
    int64_t producer_id,
    int16_t producer_epoch,
    int32_t coordinator_epoch=0,
    int32_t partition_leader_epoch=-1,
):
    """A transaction marker: `control_type` is ABORT_MARKER or COMMIT_MARKER (EndTransactionMarker.java)."""
    builder = BatchBuilder(
        base_offset=base_offset,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        partition_leader_epoch=partition_leader_epoch,
        is_transactional=True,
        is_control=True,
    )
    key = (0).to_bytes(2, "big") + control_type.to_bytes(2, "big")
    value = (0).to_bytes(2, "big") + coordinator_epoch.to_bytes(4, "big", signed=True)
    builder.append(timestamp, key, value)
    return builder.build()
