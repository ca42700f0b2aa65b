"""A reentrant lock that costs a few instructions while one thread uses it, because the GIL protects its fields.

Threads that have to wait sleep at the *gate*, a lock of the system. A release hands the lock over to them. If it only
woke them, they would starve: they get the GIL when the owner makes a system call, and the lock is taken again by then.

Always true: the gate is open only while `is_handed_over`, and the lock has no owner then.

At the end of the program Python freezes all other threads. The last one neither waits for them nor hands over to them.
"""

cimport cython
from cpython.exc cimport PyErr_CheckSignals
from cpython.pythread cimport (
    NOWAIT_LOCK,
    PyThread_acquire_lock,
    PyThread_allocate_lock,
    PyThread_free_lock,
    PyThread_release_lock,
)

cdef extern from "pythread.h" nogil:
    enum: PY_LOCK_ACQUIRED
    unsigned long PyThread_get_thread_ident()
    int PyThread_acquire_lock_timed(PyThread_type_lock lock, long long microseconds, int is_interruptible)

cdef extern from "Python.h":
    bint Py_IsFinalizing()

from kstore.errors import FrozenThreadError

cdef enum:
    NO_TIMEOUT = -1


@cython.final
cdef class Mutex:
    def __cinit__(self):
        self.gate = PyThread_allocate_lock()
        if self.gate == NULL:
            raise MemoryError
        PyThread_acquire_lock(self.gate, NOWAIT_LOCK)

    def __dealloc__(self):
        if self.gate != NULL:
            PyThread_free_lock(self.gate)

    cdef bint is_owned(self) noexcept:
        """True if this thread has the lock."""
        return self.depth > 0 and self.owner == PyThread_get_thread_ident()

    cdef bint try_acquire(self) noexcept:
        if self.is_owned():
            self.depth += 1
            return True
        if self.depth > 0:
            return False
        if self.is_handed_over and not PyThread_acquire_lock(self.gate, NOWAIT_LOCK) and not Py_IsFinalizing():
            return False
        self.take()
        return True

    cdef int acquire(self) except -1:
        """Signal handlers run during the wait. If one raises, the lock is not taken."""
        while not self.acquire_until_signal():
            PyErr_CheckSignals()
        return 0

    cdef bint acquire_until_signal(self) except -1:
        """False if a signal has interrupted the wait. Its handler has not run yet."""
        if self.try_acquire():
            return True
        if Py_IsFinalizing():
            raise FrozenThreadError
        return self.wait(is_interruptible=True)

    cdef int release(self) except -1:
        if not self.is_owned():
            raise RuntimeError("cannot release a lock that this thread does not have")
        if self.depth == 1:
            self.release_all()
        else:
            self.depth -= 1
        return 0

    cdef Py_ssize_t release_all(self) noexcept:
        """Releases the lock, which this thread has. Returns the argument for `restore`."""
        cdef Py_ssize_t depth = self.depth
        self.depth = 0
        if self.waiting:
            self.is_handed_over = True
            PyThread_release_lock(self.gate)
        return depth

    cdef void restore(self, Py_ssize_t depth) noexcept:
        """Takes the lock again after `release_all`. No signal interrupts the wait."""
        while not self.try_acquire() and not self.wait(is_interruptible=False):
            pass
        self.depth = depth

    cdef bint wait(self, bint is_interruptible) noexcept:
        """Sleeps until the lock is handed over to this thread. False after a signal."""
        cdef int status
        self.waiting += 1
        with nogil:
            status = PyThread_acquire_lock_timed(self.gate, NO_TIMEOUT, is_interruptible)
        self.waiting -= 1
        if status == PY_LOCK_ACQUIRED:
            self.take()
        return status == PY_LOCK_ACQUIRED

    cdef void take(self) noexcept:
        self.owner, self.depth, self.is_handed_over = PyThread_get_thread_ident(), 1, False
