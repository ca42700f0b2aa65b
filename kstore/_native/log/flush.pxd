from libc.stdint cimport int64_t

from kstore._native.log.segment cimport SegmentCore


cdef class FlushJobCore:
    cdef readonly object directory
    cdef readonly object log_dir
    cdef readonly object durability
    cdef readonly int64_t truncations
    cdef readonly int64_t offset
    # The place of `offset`. The segment is None unless that was the log end.
    cdef SegmentCore segment
    cdef int64_t position
    cdef readonly list records
    cdef public list names
    cdef public int64_t changes
    cdef public object epochs
    cdef public object checkpoints
    cdef public object truncated_segment
    cdef public object cold_file
    cdef public int64_t obsolete_snapshot
    cdef public object sealed
    cdef public object snapshots
    cdef public object error
    cdef public bint is_writing

    cdef int sync_records(self) except -1
