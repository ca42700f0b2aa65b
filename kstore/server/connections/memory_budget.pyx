"""The memory that connections share for incomplete requests."""

cimport cython
from cpython.pyport cimport PY_SSIZE_T_MAX

from collections import deque


cdef class BudgetedBuffer:
    """The part of a connection's receive buffer that the budget knows."""


@cython.final
cdef class Pool:
    """Memory for incomplete requests. Above `limit` only one buffer, the privileged one, may take more, so that at
    least one frame can always be completed.

    The last quarter is a reserve, so that others need not wait behind a crowd of clients that have stopped in the
    middle of their requests. Of the waiting buffers, only the newest may use all of it. Those of clients that have
    completed a request before may use half of it.
    """

    def __cinit__(self, Py_ssize_t limit):
        self.limit = limit
        self.used = 0
        self.privileged = None
        self.waiting = deque()

    cdef bint has_room(self, BudgetedBuffer buffer, Py_ssize_t size) noexcept:
        cdef Py_ssize_t reserve = self.limit // 4
        cdef long long newer = 0 if buffer.refusal_number == 0 else self.refusals - buffer.refusal_number
        # `newer` buffers began to wait after this one. It is among the newest if the reserve would not be used up
        # by giving `size` bytes to each of them first. A buffer that has not been refused is the newest of all.
        if newer * size < reserve:
            return size <= self.limit - self.used
        return size <= self.limit - self.used - (reserve // 2 if buffer.has_known_client else reserve)

    cdef bint take(self, BudgetedBuffer buffer, Py_ssize_t size):
        if not self.has_room(buffer, size) and buffer is not self.privileged:
            if self.privileged is not None:
                buffer.refused_size = size
                return False
            self.privileged = buffer
        buffer.refusal_number = 0
        self.used += size
        return True

    cdef void give(self, Py_ssize_t size):
        self.used -= size
        if self.waiting:
            self.admit()

    cdef void leave(self, BudgetedBuffer buffer):
        if self.privileged is buffer:
            self.privileged = None
            if self.waiting:
                self.admit()

    cdef void admit(self):
        cdef BudgetedBuffer buffer
        candidates = self.waiting
        self.waiting = deque()
        for buffer in candidates:
            if self.privileged is not None and not self.has_room(buffer, buffer.refused_size):
                self.waiting.append(buffer)
                continue
            on_memory, buffer.on_memory = buffer.on_memory, None
            if on_memory is not None:
                on_memory()


@cython.final
cdef class MemoryBudget:
    """Limit on the incomplete requests of all connections together (`queued.max.request.bytes`); 0 or less is no limit.

    One half is for large frames, the other for small ones, and the first buffer of a connection does not count. So
    small requests are served even if other clients leave large ones incomplete.
    """

    def __cinit__(self, Py_ssize_t limit):
        self.limit = limit if limit > 0 else PY_SSIZE_T_MAX
        self.small = Pool(self.limit // 2)
        self.large = Pool(self.limit // 2)

    @property
    def used(self):
        return self.small.used + self.large.used

    @property
    def is_contended(self):
        """True while a connection waits for memory."""
        return bool(self.small.waiting or self.large.waiting)

    def is_privileged(self, BudgetedBuffer buffer):
        """True if the buffer may take more although a limit is reached."""
        return buffer is self.small.privileged or buffer is self.large.privileged

    def is_awaited(self, BudgetedBuffer buffer not None):
        """True if the buffer holds memory of a pool for which a connection waits."""
        return counted(buffer.capacity) > 0 and len(self.pool_of(buffer.capacity).waiting) > 0

    cdef Pool pool_of(self, Py_ssize_t capacity):
        return self.large if capacity > LARGE else self.small

    cdef bint change(self, BudgetedBuffer buffer, Py_ssize_t before, Py_ssize_t after):
        """Changes the size of a buffer from `before` to `after` bytes. Returns False if there is no memory."""
        cdef Pool old = self.pool_of(before), new = self.pool_of(after)
        cdef Py_ssize_t growth = counted(after) - (counted(before) if old is new else 0)
        if growth > 0 and not new.take(buffer, growth):
            return False
        if growth < 0:
            new.give(-growth)
        if old is not new:
            old.leave(buffer)
            old.give(counted(before))
        return True

    cdef bint is_strained_by(self, BudgetedBuffer buffer):
        """True if an unused buffer must be freed at once."""
        cdef Pool pool = self.pool_of(buffer.capacity)
        return pool.privileged is buffer or pool.is_strained()

    cdef int wait(self, BudgetedBuffer buffer, Py_ssize_t capacity, object on_memory) except -1:
        """After `change` has refused `capacity`, calls `on_memory` once, when memory may be free."""
        cdef Pool pool = self.pool_of(capacity)
        if buffer.refusal_number == 0:
            pool.refusals += 1
            buffer.refusal_number = pool.refusals
        buffer.on_memory = on_memory
        pool.waiting.append(buffer)
        return 0

    cdef int cancel_wait(self, BudgetedBuffer buffer) except -1:
        cdef Pool pool
        if buffer.on_memory is not None:
            buffer.on_memory = None
            for pool in (self.small, self.large):
                if buffer in pool.waiting:
                    pool.waiting.remove(buffer)
        return 0

    cdef void leave(self, BudgetedBuffer buffer):
        """Ends the privilege of the buffer, if it has one."""
        self.small.leave(buffer)
        self.large.leave(buffer)
