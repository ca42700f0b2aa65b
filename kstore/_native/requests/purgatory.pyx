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
        for topic_partition in partitions:
            requests = self.watched.get(topic_partition)
            if requests is None:
                self.watched[topic_partition] = {request: None}
            else:
                requests[request] = None
        return 0

    cdef int remove(self, object request, dict partitions) except -1:
        for topic_partition in partitions:
            self.unwatch(request, topic_partition)
        return 0

    cdef int unwatch(self, object request, object topic_partition) except -1:
        cdef dict requests = self.watched.get(topic_partition)
        if requests is not None:
            requests.pop(request, None)
            if not requests:
                del self.watched[topic_partition]
        return 0

    cpdef stop_waiting_for(self, topic_partition, request):
        self.unwatch(request, topic_partition)
        del request.partitions[topic_partition]

    def on_leader_change(self, topic_partition):
        """Completes all requests that wait for the partition. Their responses report the new state."""
        for request in list(self.watched.get(topic_partition, ())):
            self.complete(request)

    cpdef on_offset_reached(self, object topic_partition, int64_t offset):
        """Completes the requests whose partitions have all reached their offsets."""
        cdef dict partitions, requests = self.watched.get(topic_partition)
        if requests is None:
            return
        for request in list(requests):
            partitions = request.partitions
            if offset >= <int64_t>partitions[topic_partition]:
                self.stop_waiting_for(topic_partition, request)
                if not partitions:
                    self.complete(request)


@cython.final
cdef class FetchPurgatory(Purgatory):
    """The fetches that wait for records. `subscriptions` are the sessions to notify of each partition.

    A request also has the method `on_new_data(topic_partition)`.
    """

    def __init__(self, timers, dict subscriptions=None):
        Purgatory.__init__(self, timers)
        self.subscriptions = {} if subscriptions is None else subscriptions
        self.sessions = {}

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

    cpdef bint activate(self, topic_partition, list waiting=None) except -1:
        """Makes the next fetch of each session read the partition. True if the fetch of a session waits.

        `waiting` gets (Session, FetchPartition) for each of these.
        """
        cdef FetchPartition partition
        cdef Session session
        cdef Py_ssize_t slot
        cdef bint is_waited_for = False
        cdef list subscribed = self.subscriptions.get(topic_partition)
        if subscribed is None:
            return False
        # From the end, because `unsubscribe` moves the last subscription.
        for slot in reversed(range(len(subscribed))):
            partition = <FetchPartition>subscribed[slot]
            session = partition.subscriber
            session.activate(partition)
            if session.delayed_fetch is not None:
                is_waited_for = True
                if waiting is not None:
                    waiting.append((session, partition))
            elif not session.is_follower:
                # A consumer's next fetch subscribes again. So the many sessions without a client are notified once.
                session.unsubscribe(partition)
        return is_waited_for

    cdef list activate_and_list(self, topic_partition):
        """Activates the partition. Returns the sessions whose fetch waits, about in the order of their subscription."""
        cdef list waiting = []
        self.activate(topic_partition, waiting)
        waiting.reverse()
        return waiting

    cdef bint on_changed(self, topic_partition) except -1:
        """Activates the partition in all sessions. True if a fetch waits for it."""
        return self.activate(topic_partition) or (len(self.watched) > 0 and topic_partition in self.watched)

    cpdef on_new_data(self, object topic_partition):
        """Lets the fetches that wait for the partition look again."""
        cdef Session session
        for session, partition in self.activate_and_list(topic_partition):
            if session.delayed_fetch is not None:
                session.delayed_fetch.on_change(partition)
        if self.watched:
            for request in list(self.watched.get(topic_partition, ())):
                request.on_new_data(topic_partition)

    def on_leader_change(self, topic_partition):
        cdef Session session
        for session, _ in self.activate_and_list(topic_partition):
            if session.delayed_fetch is not None:
                self.complete(session.delayed_fetch)
        Purgatory.on_leader_change(self, topic_partition)
