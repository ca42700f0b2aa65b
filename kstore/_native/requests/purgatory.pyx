"""Waiting requests by partition, and their timeouts."""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.requests.fetch_session cimport FetchPartition, Session


cdef enum:
    # Maximum number of timer queues, one per timeout length. Further lengths get timers of their own. A queue lives as
    # long as its first timer, even if that is cancelled.
    MAX_QUEUES = 64


@cython.final
@cython.freelist(64)
cdef class Timer:
    """One timeout. `cancel` may be called at any time."""

    cpdef cancel(self):
        if self.next is not None:
            self.previous.next = self.next
            self.next.previous = self.previous
            self.previous = self.next = None


cdef Timer new_queue():
    """Creates an empty timer queue.

    A queue is a ring of timers. The one returned here is its end: after the last timer and before the first.
    """
    cdef Timer end = Timer.__new__(Timer)
    end.previous = end.next = end
    return end


@cython.final
cdef class Timers:
    """Timeouts that nearly always are cancelled, and nearly always are equally long.

    Timers of the same length share one timer of the event loop, because they expire in the order of their start.
    """

    def __init__(self, loop):
        self.loop = loop
        self.queues = {}

    cpdef start(self, long long delay_ms, object callback, object argument):
        """Calls `callback(argument)` after `delay_ms`."""
        cdef Timer timer, queue = self.queues.get(delay_ms)
        if queue is None:
            if len(self.queues) >= MAX_QUEUES:
                return self.loop.call_later(delay_ms / 1000.0, callback, argument)
            queue = self.queues[delay_ms] = new_queue()
            self.loop.call_later(delay_ms / 1000.0, self.expire, delay_ms)
        timer = Timer.__new__(Timer)
        timer.callback = callback
        timer.argument = argument
        timer.deadline = <double>self.loop.time() + delay_ms / 1000.0
        timer.previous = queue.previous
        timer.next = queue
        queue.previous.next = timer
        queue.previous = timer
        return timer

    def expire(self, long long delay_ms):
        cdef Timer queue = self.queues[delay_ms], timer = queue.next
        cdef double now = self.loop.time()
        cdef list expired = []
        while timer is not queue and timer.deadline <= now:
            expired.append(timer)
            timer = timer.next
        try:
            for timer in expired:
                # An earlier callback may have cancelled this timer.
                if timer.next is not None:
                    timer.cancel()
                    timer.callback(timer.argument)
        finally:
            timer = queue.next
            if timer is not queue:
                self.loop.call_later(max(0.0, timer.deadline - <double>self.loop.time()), self.expire, delay_ms)
            else:
                del self.queues[delay_ms]
                queue.cancel()


cdef class Purgatory:
    """The waiting requests of one kind, by partition.

    A request has the attributes `partitions` (a dictionary) and `timer`, and a method `complete(timed_out)`.
    """

    def __init__(self, timers):
        self.timers = timers
        self.watched = {}
        self.ready = []
        self.on_timeout = lambda request: self.complete(request, timed_out=True)

    def __len__(self):
        return len({id(request) for requests in self.watched.values() for request in requests})

    cpdef watch(self, request, long long timeout_ms):
        self.add(request, request.partitions)
        self.start_timer(request, timeout_ms)

    cdef int start_timer(self, request, long long timeout_ms) except -1:
        if type(self.timers) is Timers:
            request.timer = (<Timers>self.timers).start(timeout_ms, self.on_timeout, request)
        else:
            request.timer = self.timers.start(timeout_ms, self.on_timeout, request)
        return 0

    cpdef complete(self, request, bint timed_out=False):
        self.forget(request)
        request.complete(timed_out)

    cpdef forget(self, request):
        """Removes the request without a response."""
        timer = request.timer
        if timer is not None:
            timer.cancel()
            request.timer = None
        self.remove(request, request.partitions)

    cdef int add(self, object request, dict partitions) except -1:
        cdef dict requests
        for topic_partition, value in partitions.items():
            requests = self.watched.get(topic_partition)
            if requests is None:
                self.watched[topic_partition] = {request: value}
            else:
                requests[request] = value
        return 0

    cdef int remove(self, object request, dict partitions) except -1:
        cdef dict requests
        for topic_partition in partitions:
            requests = self.watched.get(topic_partition)
            if requests is not None:
                requests.pop(request, None)
                if not requests:
                    del self.watched[topic_partition]
        return 0

    def on_leader_change(self, topic_partition):
        """Completes all requests that wait for the partition. Their responses report the new state."""
        self.complete_ready()  # They are earlier.
        for request in list(self.watched.get(topic_partition, ())):
            self.complete(request)

    def on_offset_reached(self, topic_partition, int64_t offset):
        """Completes the requests whose partitions have all reached their offsets."""
        self.note_offset(topic_partition, offset)
        self.complete_ready()

    cdef bint note_offset(self, object topic_partition, int64_t offset) except -1:
        """Ends the waits for this offset and lower ones. True if `complete_ready` has work."""
        cdef dict partitions, requests = self.watched.get(topic_partition)
        if requests is None:
            return False
        for request in [request for request, awaited in requests.items() if offset >= <int64_t>awaited]:
            partitions = request.partitions
            del requests[request], partitions[topic_partition]
            if not partitions:
                self.ready.append(request)
        if not requests:
            del self.watched[topic_partition]
        return len(self.ready) > 0

    cdef int complete_ready(self) except -1:
        cdef list ready = self.ready
        if ready:
            self.ready = []
            for request in ready:
                if request.timer is not None:  # It may have timed out or lost its connection since.
                    self.complete(request)
        return 0


@cython.final
cdef class FetchPurgatory(Purgatory):
    """The fetches that wait for records. `subscriptions` are the sessions to notify of each partition.

    A request also has the method `on_new_data(topic_partition)`, and in a session `on_changes(partitions)`.
    """

    def __init__(self, timers, dict subscriptions=None):
        Purgatory.__init__(self, timers)
        self.subscriptions = {} if subscriptions is None else subscriptions
        self.sessions = {}
        self.changed_sessions = []
        self.changed_partitions = {}

    def __len__(self):
        return len({*self.sessions, *(request for requests in self.watched.values() for request in requests)})

    cdef int add_fetch(self, fetch, Session session, long long timeout_ms) except -1:
        """Watches a fetch. With a session it waits for the partitions that are subscribed."""
        if session is not None:
            session.delayed_fetch = fetch
            self.sessions[fetch] = session
        self.watch(fetch, timeout_ms)
        return 0

    cpdef forget(self, request):
        cdef Session session = self.sessions.pop(request, None)
        if session is not None and session.delayed_fetch is request:
            session.delayed_fetch = None
        Purgatory.forget(self, request)

    def activate(self, topic_partition):
        """Makes the next fetch of each session read the partition."""
        cdef FetchPartition partition
        cdef Session session
        for partition in list(self.subscriptions.get(topic_partition, ())):
            session = partition.subscriber
            session.notify(partition)

    cdef bint note_change(self, topic_partition, bint is_commit) except -1:
        """Activates the partition after an append or a commit. True if `report_changes` has work."""
        cdef FetchPartition partition
        cdef Session session
        cdef Py_ssize_t slot = 0
        cdef list subscribed = self.subscriptions.get(topic_partition)
        while subscribed is not None and slot < len(subscribed):
            partition = <FetchPartition>subscribed[slot]
            session = partition.subscriber
            # Consumers see nothing of an append before its commit.
            if is_commit or session.is_follower:
                session.notify(partition)
                if session.delayed_fetch is not None:
                    if not session.changes:
                        self.changed_sessions.append(session)
                    session.add_change(partition)
            if partition.subscriber is not None:
                slot += 1  # Otherwise another subscription has taken its place.
        if self.watched and topic_partition in self.watched:
            self.changed_partitions[topic_partition] = None
        return len(self.changed_sessions) > 0 or len(self.changed_partitions) > 0

    cdef int report_changes(self) except -1:
        """Lets the waiting fetches look at their changed partitions."""
        cdef Session session
        cdef FetchPartition partition
        cdef list changes, sessions = self.changed_sessions
        cdef dict partitions = self.changed_partitions
        if not sessions and not partitions:
            return 0
        self.changed_sessions, self.changed_partitions = [], {}
        # All sessions are reset first, because one that keeps its changes after an error is never listed again.
        for session, changes in [(session, session.take_changes()) for session in sessions]:
            if session.delayed_fetch is not None:
                session.delayed_fetch.on_changes(changes)
            elif session.is_closed:  # Its fetch is in `watched` now.
                for partition in changes:
                    partitions[partition.topic_partition] = None
        for topic_partition in partitions:
            for request in list(self.watched.get(topic_partition, ())):
                request.on_new_data(topic_partition)
        return 0

    def on_leader_change(self, topic_partition):
        cdef FetchPartition partition
        cdef Session session
        self.activate(topic_partition)
        for session in [partition.subscriber for partition in self.subscriptions.get(topic_partition, ())]:
            if session.delayed_fetch is not None:
                self.complete(session.delayed_fetch)
        Purgatory.on_leader_change(self, topic_partition)
