from libc.stdint cimport int64_t

from cpython.pythread cimport PyThread_type_lock

cdef extern from "<pthread.h>":
    ctypedef struct pthread_mutex_t:
        pass
    ctypedef struct pthread_cond_t:
        pass

cdef enum:
    MAX_STEP_FILES = 256


cdef struct Pieces:
    # The unwritten positions of a file. It is in the queue while there are any.
    int64_t start, end
    Pieces *previous
    Pieces *next
    int fd
    # The number of the last step with this file, and the descriptor that it uses.
    int64_t step
    int step_fd
    # The handle of `step_fd` is gone, so the end of the step closes it.
    bint must_close
    # The status of the first step that has lost a page.
    int64_t status
    # The QueuedFile.
    void *owner


cdef struct Waiter:
    # A thread waits until `position` of this file has left the queue.
    Pieces *pieces
    int64_t position
    Waiter *next


cdef struct Range:
    Pieces *pieces
    int fd
    int64_t position, size


cdef struct Step:
    int count
    int64_t size
    Range ranges[MAX_STEP_FILES]


cdef class WritebackQueue:
    cdef pthread_mutex_t mutex
    cdef pthread_cond_t has_progress
    # The thread sleeps at this lock, until the backlog reaches `wake_bytes`. That is NEVER while it is awake.
    cdef PyThread_type_lock gate
    cdef int64_t wake_bytes
    # The head of a ring of files, which take turns.
    cdef Pieces ring
    cdef Waiter *waiters
    cdef int64_t backlog_bytes, limit_bytes
    cdef bint is_congested, is_closed
    # All bytes that have ever entered the queue.
    cdef int64_t added_bytes
    cdef int64_t begun_steps, ended_steps
    # Keeps each QueuedFile alive that the ring or a step may point to. The GIL protects it.
    cdef set files

    cdef int add(self, QueuedFile file, int fd, int64_t start, int64_t end) except -1
    cdef void set_limit(self, int64_t limit_bytes) noexcept
    cdef int64_t count_removed_bytes(self) noexcept
    cdef void clear(self) noexcept
    cdef int release_idle_files(self) except -1
    cdef void wait_for(self, Pieces *pieces, int64_t leave_bytes) noexcept nogil
    cdef void wait_for_step(self, int64_t number) noexcept nogil
    cdef bint begin_step(self, Step *step, int64_t size, int64_t old_bytes, int64_t kept_bytes) noexcept nogil
    cdef void end_step(self, Step *step) noexcept nogil
    cdef void sleep(self, int64_t wake_bytes, int64_t timeout_ns) noexcept nogil
    cdef void set_range(self, Pieces *pieces, int64_t start, int64_t end) noexcept nogil
    cdef void take(self, Step *step, Pieces *pieces, int64_t size) noexcept nogil
    cdef Pieces *find_awaited(self) noexcept nogil
    cdef void wake(self) noexcept nogil


cdef class QueuedFile:
    cdef WritebackQueue queue
    cdef Pieces pieces
    # For messages.
    cdef str path

    cdef void drop_before(self, int64_t position) noexcept
    cdef int64_t wait_for_status(self) noexcept
    cdef bint take_over(self, int fd) noexcept
