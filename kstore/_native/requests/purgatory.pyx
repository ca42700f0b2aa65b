"""Waiting requests by partition, and their timeouts. purgatory.pyi has the documentation for callers."""

cimport cython
from libc.stdint cimport int64_t


cdef enum:
    # Maximum number of timer queues, one per timeout length. Further lengths get timers of their own. A queue lives as
    # long as its first timer, even if that is cancelled.
    MAX_QUEUES = 64


@cython.final
@cython.freelist(64)
cdef class Timer:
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
    def __init__(self, loop):
        self.loop = loop
        self.queues = {}

    cpdef start(self, long long delay_ms, object callback, object argument):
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
    def __init__(self, timers):
        self.timers = timers
        self.watched = {}

    def __len__(self):
        return len({id(request) for requests in self.watched.values() for request in requests})

    def watch(self, request, *, long long timeout_ms):
        self._add(request)
        request.timer = self.timers.start(timeout_ms, self._on_timeout, request)

    def _on_timeout(self, request):
        self.complete(request, timed_out=True)

    def complete(self, request, *, bint timed_out=False):
        self.forget(request)
        request.complete(timed_out)

    def forget(self, request):
        timer = request.timer
        if timer is not None:
            timer.cancel()
            request.timer = None
        self._remove(request)

    def _add(self, request):
        self.add(request, request.partitions)

    def _remove(self, request):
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

    def stop_waiting_for(self, topic_partition, request):
        self.unwatch(request, topic_partition)
        del request.partitions[topic_partition]

    def on_leader_change(self, topic_partition):
        for request in list(self.watched.get(topic_partition, ())):
            self.complete(request)

    cpdef on_offset_reached(self, object topic_partition, int64_t offset):
        for request in list(self.watched.get(topic_partition, ())):
            if offset >= <int64_t>request.partitions[topic_partition]:
                self.stop_waiting_for(topic_partition, request)
                if not request.partitions:
                    self.complete(request)


cdef class FetchPurgatory(Purgatory):
    def __init__(self, timers, dict subscriptions=None):
        Purgatory.__init__(self, timers)
        self.subscriptions = {} if subscriptions is None else subscriptions

    def activate(self, topic_partition):
        raise NotImplementedError

    cpdef on_new_data(self, object topic_partition):
        cdef list requests = list(self.watched.get(topic_partition, ()))
        if self.subscriptions:
            requests += self.activate(topic_partition)
        for request in requests:
            request.on_new_data(self, topic_partition)
