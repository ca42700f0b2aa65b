from libc.stdint cimport int32_t, int64_t

# The numbers are Kafka's (RecordState.java, AcknowledgeType.java).
cpdef enum:
    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    ARCHIVED = 4

cpdef enum:
    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4

cpdef enum:
    NO_OWNER = 0

cdef struct Status:
    int32_t state
    # How often the record was acquired.
    int32_t count
    # Why it was archived: GAP, REJECT, or RELEASE for the end of its last delivery. 0 in other states,
    # except for the mark of `embedded/queues/poison_jobs.py`.
    int32_t cause
    int64_t owner
    # The end of the lock if it is acquired, and that of the delay if it is available.
    int64_t until_ms

cdef struct Unfinished:
    int64_t offset
    Status status


cdef class Change:
    cdef readonly int64_t first_offset
    cdef readonly int64_t last_offset
    cdef Status status

cdef Change new_change(int64_t first_offset, int64_t last_offset, Status status)
cdef int add_change(list changes, int64_t offset, Status status) except -1


cdef class Deliveries:
    # No record from here on was acquired.
    cdef readonly int64_t end_offset
    cdef int32_t max_deliveries
    cdef int64_t lock_ms
    cdef tuple delays_ms
    cdef int64_t max_unfinished
    cdef int64_t max_distance
    # The state after a rejection or the last delivery: ARCHIVED, or ARCHIVING until a dead letter is written.
    cdef int32_t failed_state
    # The unfinished records below `end_offset`, by offset.
    cdef Unfinished *records
    cdef Py_ssize_t size
    cdef Py_ssize_t capacity
    # The number of them that have a time for their first delivery. They take no room in the window.
    cdef Py_ssize_t scheduled
    # No available one of them has an earlier `until_ms`, and no acquired one.
    cdef int64_t due_ms
    cdef int64_t expiry_ms

    cdef int64_t start(self) noexcept
    cdef int64_t room_from(self, int64_t offset) noexcept
    cdef Py_ssize_t index_of(self, int64_t offset) noexcept
    cdef Status acquired(self, int32_t count, int64_t owner, int64_t now_ms) noexcept
    cdef Status released(self, int32_t count, int64_t now_ms, int64_t delay_ms) except *
    cdef list apply_all(self, list changes)
    cpdef int apply(self, Change change) except -1
    cdef int reserve(self, int64_t size) except -1
