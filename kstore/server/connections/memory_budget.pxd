cdef enum:
    FIRST_CAPACITY = 8 * 1024
    # Frames above this size share the pool for large frames.
    LARGE = 1024 * 1024


cdef class BudgetedBuffer:
    cdef Py_ssize_t capacity
    # The callback of `MemoryBudget.wait`, or None if the buffer does not wait.
    cdef object on_memory
    # The bytes that a pool has refused it last.
    cdef Py_ssize_t refused_size
    # The value of `Pool.refusals` after its first refusal. It is 0 again when the buffer gets memory.
    cdef long long refusal_number
    # At its last refusal, its connection had completed a request before.
    cdef bint has_known_client


cdef class Pool:
    cdef readonly Py_ssize_t limit
    cdef readonly Py_ssize_t used
    # The buffer that may take more although the limit is reached.
    cdef readonly BudgetedBuffer privileged
    cdef object waiting
    # The number of buffers that have begun to wait so far.
    cdef long long refusals

    cdef inline bint is_strained(self) noexcept:
        return self.used > self.limit // 2

    cdef bint has_room(self, BudgetedBuffer buffer, Py_ssize_t size) noexcept
    cdef bint take(self, BudgetedBuffer buffer, Py_ssize_t size)
    cdef void give(self, Py_ssize_t size)
    cdef void leave(self, BudgetedBuffer buffer)
    cdef void admit(self)


cdef class MemoryBudget:
    cdef readonly Py_ssize_t limit
    cdef readonly Pool small
    cdef readonly Pool large

    cdef Pool pool_of(self, Py_ssize_t capacity)
    cdef bint change(self, BudgetedBuffer buffer, Py_ssize_t before, Py_ssize_t after)
    cdef bint is_strained_by(self, BudgetedBuffer buffer)
    cdef int wait(self, BudgetedBuffer buffer, Py_ssize_t capacity, object on_memory) except -1
    cdef int cancel_wait(self, BudgetedBuffer buffer) except -1
    cdef void leave(self, BudgetedBuffer buffer)


cdef inline Py_ssize_t counted(Py_ssize_t capacity) noexcept:
    """The part of a receive buffer that counts against the budget."""
    return capacity - FIRST_CAPACITY if capacity > FIRST_CAPACITY else 0
