from libc.stdint cimport uint32_t

from kstore._native.network.connection cimport Turns

cdef extern from "<sys/epoll.h>" nogil:
    ctypedef union epoll_data_t:
        int fd
    struct epoll_event:
        uint32_t events
        epoll_data_t data

cdef enum:
    MAX_EVENTS = 1024


cdef class Poller:
    cdef object loop
    cdef Turns turns
    cdef readonly object call_soon
    cdef readonly object call_later
    cdef readonly object run_in_executor
    # Callbacks by descriptor.
    cdef dict readers
    cdef dict writers
    cdef int epoll
    # The events of the last epoll_wait.
    cdef epoll_event events[MAX_EVENTS]

    cdef int watch(self, int fd, bint is_new) except -1
    cdef int handle_together(self, int index, int count) except -1
    cdef int handle_event(self, int index) except -1
    cdef int call(self, object callback) except -1
