"""Waits for the sockets of all clients with one callback of the event loop.

Requests that arrive together are handled together, and only then the responses are sent: fewer system calls wake a
client that waits for several of them, and each callback of the event loop costs as much as a small request.

One epoll contains all sockets. An ordinary event loop watches that descriptor, and calls `handle_events`. The broker's
own loop sleeps in `serve` instead, which also runs its callbacks (`server/network/event_loop.py`).
"""

cimport cython
from libc.errno cimport errno
from posix.unistd cimport close

from kstore._native.system_clock cimport now_ns
from kstore.server.connections.callbacks cimport Callbacks
from kstore.server.connections.connection cimport Connection
from kstore.server.connections.peer_socket cimport PeerSocket
from kstore.server.connections.turn_scheduler cimport TurnScheduler

cdef extern from "ks_system.h" nogil:
    enum: KS_ADD, KS_CHANGE, KS_REMOVE, KS_READABLE, KS_WRITABLE, KS_BROKEN
    int ks_poller_open()
    int ks_poller_control(int epoll, int operation, int fd, ks_event *event)
    int ks_poller_wait(int epoll, ks_event *events, int size, int timeout)

cdef enum:
    # For this long after a poll, callbacks may follow each other without another one.
    UNPOLLED_NS = 300 * 1000


cdef inline object at(list callbacks, int fd):
    return callbacks[fd] if 0 <= fd < len(callbacks) else None


@cython.final
cdef class Poller:
    """Has the methods of an event loop that a Connection uses.

    Exceptions of a callback go to the exception handler of the loop, as they do for callbacks of the loop itself.
    The connection of such a callback is closed, because its socket would be reported again at once.
    """

    def __init__(self, loop, TurnScheduler turns):
        self.loop = loop
        self.turns = turns
        self.call_soon = loop.call_soon
        self.call_later = loop.call_later
        self.run_in_executor = loop.run_in_executor
        self.readers = []
        self.writers = []
        self.epoll = ks_poller_open()
        if self.epoll < 0:
            raise OSError(errno, "the poller cannot be opened")
        loop.add_reader(self.epoll, self.handle_events)

    def take_over(self, int loop_epoll):
        """Puts the epoll of the event loop into this one, and not the other way round. The loop then calls `serve`."""
        self.loop.remove_reader(self.epoll)
        self.add_reader(loop_epoll, self.on_loop_readable)

    def on_loop_readable(self):
        self.is_loop_readable = True

    def close(self):
        if self.epoll >= 0:
            self.loop.remove_reader(self.epoll)
            close(self.epoll)
            self.epoll = -1

    def add_reader(self, int fd, callback):
        owner = getattr(callback, "__self__", None)
        if type(owner) in (Connection, PeerSocket) and callback == owner.on_readable:
            callback = owner
        self.watch(fd, callback, at(self.writers, fd))

    def remove_reader(self, int fd):
        self.watch(fd, None, at(self.writers, fd))

    def add_writer(self, int fd, callback):
        self.watch(fd, at(self.readers, fd), callback)

    def remove_writer(self, int fd):
        self.watch(fd, at(self.readers, fd), None)

    cdef int watch(self, int fd, object reader, object writer) except -1:
        """Sets both callbacks of a descriptor."""
        cdef ks_event event
        cdef bint is_new = at(self.readers, fd) is None and at(self.writers, fd) is None
        cdef int operation = KS_ADD if is_new else KS_CHANGE
        event.data.fd = fd
        event.events = (0 if reader is None else KS_READABLE) | (0 if writer is None else KS_WRITABLE)
        if is_new and event.events == 0:
            return 0
        if fd < 0:
            raise ValueError(f"{fd} is not a descriptor")
        while len(self.readers) <= fd:
            self.readers.append(None)
            self.writers.append(None)
        self.readers[fd], self.writers[fd] = reader, writer
        if event.events == 0:
            # A socket that stays in the epoll would report errors again and again.
            operation = KS_REMOVE
        if self.epoll >= 0 and ks_poller_control(self.epoll, operation, fd, &event) < 0:
            raise OSError(errno, f"the poller refuses descriptor {fd}")
        return 0

    def handle_events(self):
        """Looks at all sockets that are ready, before the event loop accepts more connections."""
        self.handle_all(ks_poller_wait(self.epoll, self.events, MAX_EVENTS, 0))

    def call_in_turn(self, callback):
        """For a callback of the poller that completes requests. Their responses then need no turn of the event loop."""
        if self.turns.is_in_common_turn:
            self.call(callback)
            return
        self.turns.begin_common_turn()
        try:
            self.call(callback)
        finally:
            self.turns.finish_common_turn()

    def return_within(self, double delay_s):
        """Shortens the current call of `serve`."""
        cdef long long now = now_ns()
        if delay_s * 1e9 < self.deadline_ns - now:
            self.deadline_ns = now + <long long>(max(delay_s, 0) * 1e9)

    def serve(self, double timeout_s, Callbacks callbacks not None):
        """Handles sockets and callbacks until the time is over. True if a descriptor of the event loop ends it earlier.

        A request often continues in a chain of short callbacks. After longer ones the sockets are polled, so a task
        that gives way lets requests in. For the same reason, this returns only after a poll: asyncio runs the next
        callbacks at once.
        """
        cdef int count
        cdef long long wait_ns, polled_ns, now = now_ns()
        self.deadline_ns, self.is_loop_readable = now + <long long>(timeout_s * 1e9), False
        while True:
            wait_ns = 0 if len(callbacks.ready) else max(self.deadline_ns - now, 0)
            if self.timer is not None:
                if now >= self.timer.due_ns:
                    self.timer.on_due(now)
                wait_ns = min(wait_ns, self.timer.due_ns - now)
            with nogil:
                count = ks_poller_wait(self.epoll, self.events, MAX_EVENTS, <int>((wait_ns + 999_999) // 1_000_000))
            polled_ns = now_ns()
            self.handle_all(count)
            now = now_ns()
            # After a signal the count is negative, and its handler needs Python.
            if count < 0 or now >= self.deadline_ns or self.is_loop_readable:
                return self.is_loop_readable
            while len(callbacks.ready):
                callbacks.run_queued()
                now = now_ns()
                if now >= min(polled_ns + UNPOLLED_NS, self.deadline_ns):
                    break

    cdef int handle_all(self, int count) except -1:
        """Events that an error leaves out are reported again by the next wait."""
        try:
            if count == 1 and not self.turns.is_behind:
                self.handle_event(0)
            elif count > 0:
                self.handle_together(count)
        except Exception as error:
            self.report("the end of a turn", error)
        return 0

    cdef int handle_together(self, int count) except -1:
        """Handles the events in a common turn, and sends the responses."""
        cdef int index
        self.turns.begin_common_turn()
        try:
            for index in range(count):
                self.handle_event(index)
        finally:
            self.turns.finish_common_turn()
        return 0

    cdef int handle_event(self, int index) except -1:
        """Calls the read and write callbacks of one epoll event.

        A callback may have been removed since the event, and the descriptor may be another socket by now. Its callback
        then finds nothing to do.
        """
        cdef ks_event event = self.events[index]
        if event.events & (KS_READABLE | KS_BROKEN):
            self.call(at(self.readers, event.data.fd))
        if event.events & (KS_WRITABLE | KS_BROKEN):
            self.call(at(self.writers, event.data.fd))
        return 0

    cdef int call(self, object callback) except -1:
        if callback is None:
            return 0
        try:
            if type(callback) is Connection:
                (<Connection>callback).on_readable()
            elif type(callback) is PeerSocket:
                (<PeerSocket>callback).on_readable()
            else:
                callback()
        except Exception as error:
            self.report(repr(callback), error)
            owner = getattr(callback, "__self__", callback)
            if type(owner) is Connection:
                owner.close(f"internal error: {error!r}")
        return 0

    cdef int report(self, object what, object error) except -1:
        self.loop.call_exception_handler({"message": f"{what} failed", "exception": error})
        return 0
