"""Waits for the sockets of all clients with one callback of the event loop.

Requests that arrive together are handled together, and only then the responses are sent: fewer system calls wake a
client that waits for several of them, and each callback of the event loop costs as much as a small request.

The event loop watches a single descriptor: an epoll that contains all sockets. It is readable while one of them is
ready, and then one callback handles all that are.
"""

cimport cython
from libc.errno cimport errno
from posix.unistd cimport close

from kstore._native.network.connection cimport Turns
from kstore._native.system_clock cimport now_ns

cdef extern from "<sys/epoll.h>" nogil:
    enum:
        EPOLL_CLOEXEC
        EPOLL_CTL_ADD
        EPOLL_CTL_DEL
        EPOLL_CTL_MOD
        EPOLLIN
        EPOLLOUT
        EPOLLERR
        EPOLLHUP
    int epoll_create1(int flags)
    int epoll_ctl(int epoll, int operation, int fd, epoll_event *event)
    int epoll_wait(int epoll, epoll_event *events, int size, int timeout)

cdef enum:
    # How long the first response may wait for the requests of other connections.
    LONGEST_DELAY_NS = 1000 * 1000


@cython.final
cdef class Poller:
    """Has the methods of an event loop that a Connection uses.

    Exceptions of a callback go to the exception handler of the loop, as they do for callbacks of the loop itself.
    """

    def __init__(self, loop, Turns turns):
        self.loop = loop
        self.turns = turns
        self.call_soon = loop.call_soon
        self.call_later = loop.call_later
        self.run_in_executor = loop.run_in_executor
        self.readers = {}
        self.writers = {}
        self.epoll = epoll_create1(EPOLL_CLOEXEC)
        if self.epoll < 0:
            raise OSError(errno, "epoll_create1 failed")
        loop.add_reader(self.epoll, self.handle_events)

    def close(self):
        if self.epoll >= 0:
            self.loop.remove_reader(self.epoll)
            close(self.epoll)
            self.epoll = -1

    def add_reader(self, int fd, callback):
        cdef bint is_new = not (fd in self.readers or fd in self.writers)
        self.readers[fd] = callback
        self.watch(fd, is_new)

    def remove_reader(self, int fd):
        if self.readers.pop(fd, None) is not None:
            self.watch(fd, False)

    def add_writer(self, int fd, callback):
        cdef bint is_new = not (fd in self.readers or fd in self.writers)
        self.writers[fd] = callback
        self.watch(fd, is_new)

    def remove_writer(self, int fd):
        if self.writers.pop(fd, None) is not None:
            self.watch(fd, False)

    cdef int watch(self, int fd, bint is_new) except -1:
        cdef epoll_event event
        cdef int operation = EPOLL_CTL_ADD if is_new else EPOLL_CTL_MOD
        if self.epoll < 0:
            return 0
        event.data.fd = fd
        event.events = (EPOLLIN if fd in self.readers else 0) | (EPOLLOUT if fd in self.writers else 0)
        if event.events == 0:
            # A socket that stays in the epoll would report errors again and again.
            operation = EPOLL_CTL_DEL
        if epoll_ctl(self.epoll, operation, fd, &event) < 0:
            raise OSError(errno, f"epoll_ctl failed for descriptor {fd}")
        return 0

    def handle_events(self):
        """Handles all sockets that are ready, before the event loop accepts more connections."""
        cdef int index = 0, count = epoll_wait(self.epoll, self.events, MAX_EVENTS, 0)
        if count == 1:
            self.handle_event(0)
        while count > 1 and index < count:
            index = self.handle_together(index, count)

    cdef int handle_together(self, int index, int count) except -1:
        """Handles events from `index` on, and sends the responses. Returns the index of the next event."""
        cdef long long deadline = now_ns() + LONGEST_DELAY_NS
        self.turns.begin(deadline)
        try:
            while index < count and now_ns() < deadline:
                self.handle_event(index)
                index += 1
        finally:
            self.turns.finish()
        return index

    cdef int handle_event(self, int index) except -1:
        """Calls the read and write callbacks of one epoll event.

        A callback may have been removed since the event, and the descriptor may be another socket by now. Its callback
        then finds nothing to do.
        """
        cdef epoll_event event = self.events[index]
        if event.events & (EPOLLIN | EPOLLERR | EPOLLHUP):
            self.call(self.readers.get(event.data.fd))
        if event.events & (EPOLLOUT | EPOLLERR | EPOLLHUP):
            self.call(self.writers.get(event.data.fd))
        return 0

    cdef int call(self, object callback) except -1:
        if callback is None:
            return 0
        try:
            callback()
        except Exception as error:
            self.loop.call_exception_handler({"message": f"{callback!r} failed", "exception": error})
        return 0
