"""The two methods of `Log` that a program calls for each record. `log.py` has all others."""

cimport cython
from libc.stdint cimport INT64_MAX, int64_t

from kstore._native.batches.builder cimport BatchBuilder
from kstore.embedded.encoder cimport Encoder
from kstore.embedded.host_core cimport HostCore
from kstore.replica.partition_core cimport PartitionCore

from kstore.embedded.encoder import delayed_headers

cdef object MAX_OFFSET = INT64_MAX


cdef class WritableSourceCore:
    """The fields of `WritableSource` that each call needs."""

    cdef public object host
    # None in a shared log.
    cdef public PartitionCore partition
    cdef public Encoder encoder


@cython.auto_pickle(True)  # for `copy.copy`
cdef class LogCallsCore:
    cdef public WritableSourceCore _source

    def append(self, value, *, key=None, headers=(), timestamp_ms=None, expected_offset=None, not_before=None):
        """Appends a record and returns its offset.

        A str is stored as UTF-8. `headers` are (name, value) pairs, or a mapping. `timestamp_ms` may be a datetime, and
        is the current time by default. If the next offset is not `expected_offset`, OffsetConflictError is raised. Also
        raises MessageTooLargeError, InvalidRecordError, KafkaStorageError. The log is then unchanged, unless
        its flush has failed.

        A queue hands the record out only from `not_before` on, which is a time, or a timedelta from now.
        """
        cdef WritableSourceCore source = self._source
        host = source.host
        cdef int64_t now_ms = source.encoder.now_ms()
        if not_before is not None:
            headers = delayed_headers(headers, not_before, now_ms)
        cdef BatchBuilder builder = source.encoder.new_builder()
        source.encoder.add(builder, value, key, headers, timestamp_ms, now_ms)
        cdef bytearray data = builder.build()
        if isinstance(host, HostCore):
            return (<HostCore>host).append_batch(source.partition, data, now_ms, expected_offset, builder).first_offset
        return source.append_batch(data, now_ms, expected_offset, builder)

    def __getitem__(self, offset):
        cdef WritableSourceCore source = self._source
        host = source.host
        if type(offset) is int and offset < MAX_OFFSET and offset >= 0:
            if isinstance(host, HostCore):
                record = (<HostCore>host).record_at(source.partition, offset, None)
            else:
                record = source.find_record(offset)
            if record is not None:
                return record
        return self._get(offset)
