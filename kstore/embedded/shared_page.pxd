from libc.stdint cimport int32_t, int64_t

cdef struct End:
    # The active segment, the size of its whole batches, and the offset after them.
    int64_t base_offset
    int64_t size
    int64_t offset

cdef struct Fields:
    # `ends[version % 2]` is the published end.
    int64_t version
    End ends[2]
    # SETTLED, CHANGING, or the size of an active segment that is settled and ends with zeros.
    int64_t state
    int64_t marks[15]
    # FREE, TAKEN or AWAITED: the turn to run the fsync that other processes wait for. It only saves fsyncs.
    int32_t flush_turn
    int32_t unused

cdef enum:
    SETTLED = 0
    # The files may be ahead of the published end.
    CHANGING = 1

cpdef enum:
    # The marks, which only rise:
    LEADER_EPOCH
    START_OFFSET
    FLUSHED_OFFSET
    # The names of the segments up to this base offset are durable.
    NAMED_OFFSET
    # 1 after a failure of the disk.
    HAS_FAILED
    # The marks of the last maintainer, which sets them freely: its time, and the end and the start that it has seen.
    MAINTAINED_MS
    MAINTAINED_BASE_OFFSET
    MAINTAINED_SIZE
    MAINTAINED_START_OFFSET
    # 1 while members may have different options. Appenders then check whether one of them requires keys.
    HAS_SEVERAL_OPTIONS
    # These two only rise. The end of the log when a process last opened a segment to append to it, and the end of the
    # last fsync that went through such a descriptor.
    OPENED_OFFSET
    SHARED_FLUSH_OFFSET
    # The end of the last batch that a durable member has begun to write. No reader gets it before its flush.
    DURABLE_OFFSET
    MARKS


cdef class SharedPage:
    cdef Fields *fields

    cdef End read_end(self) noexcept nogil
    cdef void write_end(self, End end, int64_t state) noexcept nogil
    cdef void set_state(self, int64_t state) noexcept nogil
    cdef bint is_flushed_by_other(self, int64_t start_offset, int64_t end_offset) noexcept nogil
    cdef int64_t *mark(self, int number) except NULL
