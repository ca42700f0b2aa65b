from libc.stdint cimport int64_t

from kstore._native.log.log cimport LogAppendInfo
from kstore._native.replica.partition cimport PartitionCore


cdef class HostCore:
    cdef object mutex, acquire, release
    cdef public object refusal
    cdef public Py_ssize_t _waiting
    cdef public dict _watchers
    cdef public bint _is_tended
    cdef public dict _index_blocks

    cdef LogAppendInfo append_batch(self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset)
    cdef object record_at(self, PartitionCore partition, int64_t offset)
