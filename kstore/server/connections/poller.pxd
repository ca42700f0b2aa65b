from libc.stdint cimport uint32_t

from kstore.server.connections.loop_timer cimport LoopTimer
from kstore.server.connections.turn_scheduler cimport TurnScheduler

cdef extern from "ks_system.h" nogil:
    ctypedef union EventData:
        int fd
    ctypedef struct ks_event:
        uint32_t events
        EventData data

cdef enum:
    MAX_EVENTS = 1024


cdef class Poller:
    cdef object loop
    cdef TurnScheduler turns
    cdef readonly object call_soon
    cdef readonly object call_later
    cdef readonly object run_in_executor
    # Callbacks by descriptor, or None. A Connection and a PeerSocket stand for their `on_readable`.
    cdef list readers
    cdef list writers
    # The time at which `serve` returns to the event loop.
    cdef long long deadline_ns
    # True if the epoll of the event loop has become readable since `serve` began.
    cdef bint is_loop_readable
    # Runs in `serve`. None without metrics.
    cdef public LoopTimer timer
    cdef int epoll
    # The events of the last wait.
    cdef ks_event events[MAX_EVENTS]

    cdef int watch(self, int fd, object reader, object writer) except -1
    cdef int handle_all(self, int count) except -1
    cdef int handle_together(self, int count) except -1
    cdef int handle_event(self, int index) except -1
    cdef int call(self, object callback) except -1
    cdef int report(self, object what, object error) except -1
