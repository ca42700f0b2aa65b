"""The pieces of files that wait for even writeback. The thread takes its steps from here without the GIL.

The queue keeps no descriptor open. A FileHandle calls `take_over` before it closes one, which drops its pieces.

Always true: a thread that has the mutex waits neither for the GIL nor for the disk, so the event loop may take it.
"""

cimport cython
from cpython.pythread cimport (
    NOWAIT_LOCK,
    PyThread_acquire_lock,
    PyThread_allocate_lock,
    PyThread_free_lock,
    PyThread_release_lock,
)
from libc.stdint cimport INT64_MAX, int64_t
from posix.unistd cimport close

cdef extern from "<pthread.h>" nogil:
    int pthread_mutex_init(pthread_mutex_t *mutex, const void *attributes)
    int pthread_mutex_lock(pthread_mutex_t *mutex)
    int pthread_mutex_unlock(pthread_mutex_t *mutex)
    int pthread_cond_init(pthread_cond_t *condition, const void *attributes)
    int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex)
    int pthread_cond_broadcast(pthread_cond_t *condition)

cdef extern from "pythread.h" nogil:
    enum: PY_LOCK_ACQUIRED
    int PyThread_acquire_lock_timed(PyThread_type_lock lock, long long microseconds, int is_interruptible)

cdef int64_t NEVER = INT64_MAX

cdef enum:
    WAIT_ROUNDS = 3


cdef inline bint is_waiting(Waiter *waiter) noexcept nogil:
    return waiter.pieces.start <= waiter.position < waiter.pieces.end


cdef inline void detach(Pieces *pieces) noexcept nogil:
    pieces.previous.next, pieces.next.previous = pieces.next, pieces.previous


cdef inline void link_last(Pieces *ring, Pieces *pieces) noexcept nogil:
    pieces.previous, pieces.next = ring.previous, ring
    ring.previous.next = pieces
    ring.previous = pieces


@cython.final
@cython.no_gc
cdef class WritebackQueue:
    def __cinit__(self):
        pthread_mutex_init(&self.mutex, NULL)
        pthread_cond_init(&self.has_progress, NULL)
        self.ring.previous = self.ring.next = &self.ring
        self.wake_bytes = NEVER
        self.files = set()
        self.gate = PyThread_allocate_lock()
        if self.gate == NULL:
            raise MemoryError
        PyThread_acquire_lock(self.gate, NOWAIT_LOCK)

    def __dealloc__(self):
        if self.gate != NULL:
            PyThread_free_lock(self.gate)

    cdef int add(self, QueuedFile file, int fd, int64_t start, int64_t end) except -1:
        """`end` replaces the end of the queued pieces, because the file may have been truncated."""
        cdef Pieces *pieces = &file.pieces
        self.files.add(file)
        pthread_mutex_lock(&self.mutex)
        pieces.fd = fd
        self.set_range(pieces, min(start, pieces.start) if pieces.end else start, end)
        if self.backlog_bytes >= self.wake_bytes:
            self.wake()
        pthread_mutex_unlock(&self.mutex)
        return 0

    cdef void set_limit(self, int64_t limit_bytes) noexcept:
        pthread_mutex_lock(&self.mutex)
        self.limit_bytes = limit_bytes
        pthread_mutex_unlock(&self.mutex)

    cdef int64_t count_removed_bytes(self) noexcept:
        """All bytes that have ever left the queue."""
        pthread_mutex_lock(&self.mutex)
        cdef int64_t removed = self.added_bytes - self.backlog_bytes
        pthread_mutex_unlock(&self.mutex)
        return removed

    cdef void clear(self) noexcept:
        """Drops all pieces, and wakes the thread."""
        pthread_mutex_lock(&self.mutex)
        while self.ring.next != &self.ring:
            self.set_range(self.ring.next, 0, 0)
        self.wake()
        pthread_mutex_unlock(&self.mutex)

    cdef int release_idle_files(self) except -1:
        """Lets go of the files without pieces. No step may be running."""
        cdef QueuedFile file
        for file in list(self.files):
            if not file.pieces.end:
                self.files.remove(file)
        return 0

    cdef void wait_for(self, Pieces *pieces, int64_t leave_bytes) noexcept nogil:
        """Waits until steps have taken all but `leave_bytes`. Further rounds wait for pieces that came meanwhile."""
        cdef Waiter waiter = Waiter(pieces, -1, NULL)
        cdef Waiter **link = &self.waiters
        pthread_mutex_lock(&self.mutex)
        while link[0] != NULL:
            link = &link[0].next
        link[0] = &waiter
        for _ in range(WAIT_ROUNDS):
            waiter.position = pieces.end - 1 - leave_bytes
            if is_waiting(&waiter):
                self.wake()
            while is_waiting(&waiter):
                pthread_cond_wait(&self.has_progress, &self.mutex)
        link = &self.waiters
        while link[0] != &waiter:
            link = &link[0].next
        link[0] = waiter.next
        pthread_mutex_unlock(&self.mutex)

    cdef void wait_for_step(self, int64_t number) noexcept nogil:
        pthread_mutex_lock(&self.mutex)
        while self.ended_steps < number:
            pthread_cond_wait(&self.has_progress, &self.mutex)
        pthread_mutex_unlock(&self.mutex)

    # --- in the thread ---

    cdef bint begin_step(self, Step *step, int64_t size, int64_t old_bytes, int64_t kept_bytes) noexcept nogil:
        """Takes up to `size` bytes. False if none are due.

        All files are due while the backlog exceeds `kept_bytes`, or until `old_bytes` have left the queue. Awaited
        files are always due. They go first in every second step only, so that they cannot starve the others.
        """
        cdef Pieces *pieces
        step.count = step.size = 0
        pthread_mutex_lock(&self.mutex)
        cdef bint is_all_due = self.backlog_bytes > min(kept_bytes, self.added_bytes - old_bytes)
        cdef bint is_turn_of_awaited = not is_all_due or self.begun_steps % 2 == 0
        while step.size < size and step.count < MAX_STEP_FILES:
            pieces = self.find_awaited() if is_turn_of_awaited else NULL
            if pieces == NULL and is_all_due and self.backlog_bytes:
                pieces = self.ring.next
            if pieces == NULL:
                break
            self.take(step, pieces, size - step.size)
        self.begun_steps += step.count > 0
        pthread_mutex_unlock(&self.mutex)
        return step.count > 0

    cdef void end_step(self, Step *step) noexcept nogil:
        """Lets the flushes of the step's files end, and closes the descriptors that it has taken over."""
        cdef int number
        pthread_mutex_lock(&self.mutex)
        for number in range(step.count):
            if not step.ranges[number].pieces.must_close:
                step.ranges[number].fd = -1
            step.ranges[number].pieces.must_close = False
        self.ended_steps = self.begun_steps
        pthread_cond_broadcast(&self.has_progress)
        pthread_mutex_unlock(&self.mutex)
        for number in range(step.count):
            if step.ranges[number].fd >= 0:
                close(step.ranges[number].fd)
        step.count = 0

    cdef void sleep(self, int64_t wake_bytes, int64_t timeout_ns) noexcept nogil:
        """Sleeps until the backlog has `wake_bytes`, a file is awaited, or the queue is cleared."""
        pthread_mutex_lock(&self.mutex)
        cdef bint has_work = self.is_closed or self.backlog_bytes >= wake_bytes or self.find_awaited() != NULL
        if not has_work:
            self.wake_bytes = wake_bytes
        pthread_mutex_unlock(&self.mutex)
        if has_work or PyThread_acquire_lock_timed(self.gate, timeout_ns // 1000 + 1, False) == PY_LOCK_ACQUIRED:
            return
        pthread_mutex_lock(&self.mutex)
        self.wake_bytes = NEVER
        PyThread_acquire_lock(self.gate, NOWAIT_LOCK)  # `wake` may have opened it after the timeout
        pthread_mutex_unlock(&self.mutex)

    # --- with the mutex ---

    cdef void set_range(self, Pieces *pieces, int64_t start, int64_t end) noexcept nogil:
        """An empty range becomes (0, 0)."""
        if start >= end:
            start = end = 0
        if end and not pieces.end:
            link_last(&self.ring, pieces)
        elif pieces.end and not end:
            detach(pieces)
        cdef int64_t growth = (end - start) - (pieces.end - pieces.start)
        pieces.start, pieces.end = start, end
        self.backlog_bytes += growth
        self.is_congested = self.backlog_bytes > self.limit_bytes
        self.added_bytes += max(growth, 0)
        if self.waiters != NULL:
            pthread_cond_broadcast(&self.has_progress)

    cdef void take(self, Step *step, Pieces *pieces, int64_t size) noexcept nogil:
        size = min(size, pieces.end - pieces.start)
        step.ranges[step.count] = Range(pieces, pieces.fd, pieces.start, size)
        step.count += 1
        step.size += size
        pieces.step, pieces.step_fd = self.begun_steps + 1, pieces.fd
        detach(pieces)
        link_last(&self.ring, pieces)
        self.set_range(pieces, pieces.start + size, pieces.end)

    cdef Pieces *find_awaited(self) noexcept nogil:
        cdef Waiter *waiter = self.waiters
        while waiter != NULL and not is_waiting(waiter):
            waiter = waiter.next
        return NULL if waiter == NULL else waiter.pieces

    cdef void wake(self) noexcept nogil:
        if self.wake_bytes != NEVER:
            self.wake_bytes = NEVER
            PyThread_release_lock(self.gate)


@cython.final
@cython.no_gc
cdef class QueuedFile:
    """The place of one file in a queue. Its FileRecords and their handles share it."""

    def __cinit__(self, WritebackQueue queue not None):
        self.queue = queue
        self.pieces.owner = <void *> self

    cdef void drop_before(self, int64_t position) noexcept:
        pthread_mutex_lock(&self.queue.mutex)
        self.queue.set_range(&self.pieces, max(position, self.pieces.start), self.pieces.end)
        pthread_mutex_unlock(&self.queue.mutex)

    cdef int64_t wait_for_status(self) noexcept:
        """Waits for the running step of the file. Returns a negative status if any step has lost one of its pages."""
        pthread_mutex_lock(&self.queue.mutex)
        cdef int64_t number = self.pieces.step
        cdef bint is_running = number > self.queue.ended_steps
        pthread_mutex_unlock(&self.queue.mutex)
        if is_running:
            with nogil:
                self.queue.wait_for_step(number)
        return self.pieces.status

    cdef bint take_over(self, int fd) noexcept:
        """Gives up a descriptor that its handle wants to close. True if a step uses it, and closes it at its end."""
        pthread_mutex_lock(&self.queue.mutex)
        if self.pieces.fd == fd:
            self.queue.set_range(&self.pieces, 0, 0)
        cdef bint is_used = self.pieces.step > self.queue.ended_steps and self.pieces.step_fd == fd
        self.pieces.must_close |= is_used
        pthread_mutex_unlock(&self.queue.mutex)
        return is_used
