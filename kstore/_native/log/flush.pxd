from libc.stdint cimport int64_t


cdef class FlushJobCore:
    cdef readonly object directory
    cdef readonly object log_dir
    cdef readonly object durability
    cdef readonly int64_t truncations
    cdef readonly int64_t offset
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
