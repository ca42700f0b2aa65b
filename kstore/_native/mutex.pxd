from cpython.pythread cimport PyThread_type_lock


cdef class Mutex:
    # The thread that has the lock, and how often it has taken it. `owner` says nothing while `depth` is 0.
    cdef unsigned long owner
    cdef Py_ssize_t depth
    # The threads that sleep at the gate.
    cdef Py_ssize_t waiting
    cdef PyThread_type_lock gate
    # The lock belongs to the next thread that passes the gate.
    cdef bint is_handed_over

    cdef bint is_owned(self) noexcept
    cdef bint try_acquire(self) noexcept
    cdef int acquire(self) except -1
    cdef bint acquire_until_signal(self) except -1
    cdef int release(self) except -1
    cdef Py_ssize_t release_all(self) noexcept
    cdef void restore(self, Py_ssize_t depth) noexcept
    cdef bint wait(self, bint is_interruptible) noexcept
    cdef void take(self) noexcept
