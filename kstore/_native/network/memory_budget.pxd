cdef enum:
    FIRST_CAPACITY = 8 * 1024


cdef class BufferOwner:
    cdef readonly bint closed
    # Size of the receive buffer.
    cdef Py_ssize_t capacity
    cdef bint waits_for_memory

    cdef void on_memory(self)


cdef class Pool:
    cdef readonly Py_ssize_t limit
    cdef readonly Py_ssize_t used
    # The connection that may take more although the limit is reached.
    cdef readonly BufferOwner privileged
    cdef object waiting

    cdef bint take(self, BufferOwner connection, Py_ssize_t size)
    cdef void give(self, Py_ssize_t size)
    cdef void leave(self, BufferOwner connection)
    cdef void admit(self)


cdef class MemoryBudget:
    cdef readonly Py_ssize_t limit
    cdef readonly Pool small
    cdef readonly Pool large

    cdef Pool pool_of(self, Py_ssize_t capacity)
    cdef bint change(self, BufferOwner connection, Py_ssize_t before, Py_ssize_t after)
    cdef bint is_strained_by(self, BufferOwner connection)
    cdef void leave(self, BufferOwner connection)


cdef inline Py_ssize_t counted(Py_ssize_t capacity) noexcept:
    """The part of a receive buffer that counts against the budget."""
    return capacity - FIRST_CAPACITY if capacity > FIRST_CAPACITY else 0
