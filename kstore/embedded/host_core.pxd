from libc.stdint cimport int64_t

from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.log.log cimport LogAppendInfo
from kstore._native.monitor cimport Monitor
from kstore.embedded.reading.lookup cimport Place
from kstore.replica.partition_core cimport PartitionCore


cdef class HostCore(Monitor):
    cdef public dict _watchers
    cdef public bint _is_tended
    cdef public dict _index_blocks
    cdef public dict _unflushed_marks
    cdef public object _marks

    cdef int check_append(self, PartitionCore partition, expected_offset) except -1
    cdef LogAppendInfo append_batch(
        self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset, BatchBuilder builder
    )
    cdef LogAppendInfo store_batch(
        self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset, BatchBuilder builder
    )
    cdef int wake_watchers(self, PartitionCore partition) except -1
    cdef int on_error(self, object error) except -1
    cdef LogAppendInfo write(self, PartitionCore partition, bytearray data, checked, int64_t now_ms)
    cdef object record_at(self, PartitionCore partition, int64_t offset, Place place)
