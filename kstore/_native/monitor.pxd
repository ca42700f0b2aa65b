from kstore._native.mutex cimport Mutex
from kstore._native.signals cimport Deferral


cdef class Monitor:
    cdef public str name
    # The reason why the object cannot be used, or None.
    cdef public object refusal
    # True if a change may be half done.
    cdef readonly bint is_interrupted
    # Another monitor that each wait releases too, because the awaited thread needs it.
    cdef public Monitor outer
    # Another monitor that threads take while they have this one. A signal handler may have taken it first.
    cdef public Monitor inner
    cdef Mutex mutex
    # The thread with the lock is in the middle of a step.
    cdef bint is_busy
    # The threads in `run_step` or `run_change`, also while they have released the lock.
    cdef set working
    # Thread -> functions that it calls after its step.
    cdef dict postponed
    # One lock for each thread in `wait_until`.
    cdef list waiters

    cdef int enter(self) except -1
    cdef bint enter_until_signal(self) except -1
    cdef Deferral enter_and_defer(self)
    cdef int check_can_leave_inner(self) except -1
    cdef Py_ssize_t leave_inner(self) noexcept
    cdef void return_to_inner(self, Py_ssize_t depth) noexcept
    cdef object step(self, object function, tuple arguments, bint is_change)
    cdef int on_error(self, object error) except -1
    cdef int run_postponed(self) except -1
    cdef bint is_in_step(self) except -1
    cdef object call_unlocked(self, object function, tuple arguments)
    cdef object reentrant_error(self)
    cpdef int notify_all(self) except -1
