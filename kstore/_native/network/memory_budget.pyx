"""The memory that connections share for incomplete requests."""

cimport cython
from cpython.pyport cimport PY_SSIZE_T_MAX

from collections import deque

cdef enum:
    # Frames above this size share the pool for large frames.
    LARGE = 1024 * 1024


cdef class BufferOwner:
    """The part of a connection that the budget knows."""

    cdef void on_memory(self):
        """Called after a refusal, when memory may be free."""


@cython.final
cdef class Pool:
    """Memory for incomplete requests. Above `limit` only one connection, the privileged one, may take more, so that at
    least one frame can always be completed."""

    def __cinit__(self, Py_ssize_t limit):
        self.limit = limit
        self.used = 0
        self.privileged = None
        self.waiting = deque()

    cdef bint take(self, BufferOwner connection, Py_ssize_t size):
        if size > self.limit - self.used and connection is not self.privileged:
            if self.privileged is not None:
                return False
            self.privileged = connection
        self.used += size
        return True

    cdef void give(self, Py_ssize_t size):
        self.used -= size
        if self.waiting:
            self.admit()

    cdef void leave(self, BufferOwner connection):
        if self.privileged is connection:
            self.privileged = None
            if self.waiting:
                self.admit()

    cdef void admit(self):
        cdef BufferOwner connection
        admitted = self.waiting
        self.waiting = deque()
        for connection in admitted:
            connection.on_memory()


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

    def is_privileged(self, BufferOwner connection):
        """True if the connection may take more although a limit is reached."""
        return connection is self.small.privileged or connection is self.large.privileged

    cdef Pool pool_of(self, Py_ssize_t capacity):
        return self.large if capacity > LARGE else self.small

    cdef bint change(self, BufferOwner connection, Py_ssize_t before, Py_ssize_t after):
        """Exchanges a buffer of `before` bytes for one of `after` bytes. Returns False if there is no memory."""
        cdef Pool old = self.pool_of(before), new = self.pool_of(after)
        cdef Py_ssize_t growth = counted(after) - (counted(before) if old is new else 0)
        if growth > 0 and not new.take(connection, growth):
            return False
        if growth < 0:
            new.give(-growth)
        if old is not new:
            old.leave(connection)
            old.give(counted(before))
        return True

    cdef bint is_strained_by(self, BufferOwner connection):
        """True if an unused buffer must be freed at once."""
        cdef Pool pool = self.pool_of(connection.capacity)
        return pool.privileged is connection or pool.used > pool.limit // 2

    cdef void leave(self, BufferOwner connection):
        cdef Pool pool
        for pool in (self.small, self.large):
            if connection.closed and connection.waits_for_memory and connection in pool.waiting:
                pool.waiting.remove(connection)
            pool.leave(connection)
