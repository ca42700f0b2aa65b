from libc.stdint cimport int64_t

from kstore._native.log.log cimport LogCore
from kstore._native.log.segment cimport SegmentCore

# The files that a job makes durable. Only the scopes up to CLOSING raise the recovery point.
cpdef enum Scope:
    # All records, with the index entries and the producer snapshot that keep a recovery short.
    EVERYTHING
    # All records, with no more files than recovery needs. It is for the many small flushes that responses wait for.
    RECORDS
    # The last flush of a log, after which a start needs no recovery.
    CLOSING
    # The files that an append or a truncation waits for (DiskWaitError).
    BLOCKING_FILES
    # These files, and new leader epochs.
    PENDING_FILES
    # The segment of which the journal has the only durable copy of some records.
    JOURNALED_SEGMENT
    # The `.log` files that the directory lists. It needs no free space, and does not trust the state in memory.
    RECORD_FILES


cdef class FlushJobCore:
    cdef readonly LogCore log
    cdef readonly Scope scope
    cdef readonly object directory
    cdef readonly object log_dir
    cdef readonly object durability
    cdef readonly int64_t truncations
    # The log end when the job began, and its place.
    cdef readonly int64_t offset
    cdef readonly SegmentCore segment
    cdef readonly int64_t position
    cdef readonly list records
    cdef public list names
    cdef public int64_t changes
    cdef public object epochs
    cdef public object checkpoints
    cdef public object truncated_segment
    cdef public object cold_file
    # True if the job syncs the segment of a log that has had no record, so that a round can take its first records.
    cdef public bint prepares_first_round
    cdef public int64_t obsolete_snapshot
    cdef public object sealed
    cdef public object snapshots
    # The step that notes the flushed offset, or None.
    cdef public object note
    cdef public object error
    cdef public bint is_writing

    cdef int sync_records(self) except -1
    cdef int raise_recovery_point(self, object now_ms) except -1
