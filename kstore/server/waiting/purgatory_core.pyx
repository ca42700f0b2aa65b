"""Waiting requests by partition, and their timeouts."""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.lists cimport keep_spare, push, take_spare
from kstore._native.system_clock cimport LoopTime
from kstore.server.waiting.watchers cimport (
    ALTERED, APPENDED, COMMITTED, LEADER_CHANGED, Change, Waiter, Watch, Watchers,
)


cdef enum:
    # Maximum number of timer queues, one per timeout length. Further lengths get timers of their own. A queue lives as
    # long as its first timer, even if that is cancelled.
    MAX_QUEUES = 64
    # A prime, so that round timeouts have different remainders.
    RECENT_QUEUES = 7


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
        self.time = LoopTime(loop)
        self.recent = [None] * RECENT_QUEUES

    cpdef start(self, long long delay_ms, object callback, object argument):
        """Calls `callback(argument)` after `delay_ms`."""
        cdef Timer timer, queue = <Timer>self.recent[<size_t>delay_ms % RECENT_QUEUES]
        if queue is None or queue.delay_ms != delay_ms:
            queue = self.recent[<size_t>delay_ms % RECENT_QUEUES] = self.queues.get(delay_ms)
        if queue is None:
            if len(self.queues) >= MAX_QUEUES:
                return self.loop.call_later(delay_ms / 1000.0, callback, argument)
            queue = self.queues[delay_ms] = new_queue()
            queue.delay_ms = delay_ms
            self.loop.call_later(delay_ms / 1000.0, self.expire, delay_ms)
        timer = Timer.__new__(Timer)
        timer.callback = callback
        timer.argument = argument
        timer.deadline = self.time.now() + delay_ms / 1000.0
        timer.previous = queue.previous
        timer.next = queue
        queue.previous.next = timer
        queue.previous = timer
        return timer

    def expire(self, long long delay_ms):
        cdef Timer queue = self.queues[delay_ms], timer = queue.next
        cdef double now = self.time.now()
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
                self.loop.call_later(max(0.0, timer.deadline - self.time.now()), self.expire, delay_ms)
            else:
                del self.queues[delay_ms]
                self.recent[<size_t>delay_ms % RECENT_QUEUES] = None
                queue.cancel()


@cython.final
cdef class OffsetWatch(Watch):
    """Waits until a partition has reached `end_offset`."""

    cdef Waiter on_change(self, Change change, int64_t offset):
        if change == COMMITTED and offset >= self.end_offset:
            self.leave()
            return self.waiter
        return self.waiter if change == LEADER_CHANGED else None


@cython.final
cdef class RecordsWatch(Watch):
    """Waits for the next records of a partition."""

    cdef RecordsWaiter waiter

    cdef Waiter on_change(self, Change change, int64_t offset):
        if change == ALTERED:
            return None
        self.waiter.changed[self.watchers.topic_partition] = None
        return self.waiter


cdef class PythonWaiter(Waiter):
    """Waits for a request that is written in Python, until each of its partitions has reached its offset.

    The request has the attributes `partitions` and `waiter`, and a method `complete(timed_out)`.
    """

    cdef object request
    cdef list watches
    cdef Py_ssize_t reached

    cdef Watch new_watch(self, object end_offset):
        cdef OffsetWatch watch = OffsetWatch.__new__(OffsetWatch)
        watch.waiter, watch.end_offset = self, end_offset
        return watch

    cdef bint is_satisfied(self) except -1:
        while self.reached < len(self.watches) and (<Watch>self.watches[self.reached]).watchers is None:
            self.reached += 1
        return self.reached == len(self.watches)

    cdef int stop_watching(self) except -1:
        cdef Watch watch
        for watch in self.watches:
            watch.leave()
        self.request.waiter = self.watches = None
        return 0

    cdef int end_wait(self, bint timed_out) except -1:
        self.request.complete(timed_out)
        return 0


@cython.final
cdef class RecordsWaiter(PythonWaiter):
    """Calls `on_new_data(topic_partition)` of its request for each changed partition. The request ends its own wait."""

    cdef dict changed

    def __cinit__(self):
        self.changed = {}

    cdef Watch new_watch(self, object _value):
        cdef RecordsWatch watch = RecordsWatch.__new__(RecordsWatch)
        watch.waiter, watch.wants_appends = self, True
        return watch

    cdef bint is_satisfied(self) except -1:
        changed, self.changed = self.changed, {}
        for topic_partition in changed:
            if self.timer is not None:
                self.request.on_new_data(topic_partition)
        return False


cdef class Purgatory:
    """The waiting requests of one kind, and the watches of each partition."""

    def __init__(self, timers):
        self.timers = timers
        self.watchers = {}
        self.due, self.spares = [], []
        self.on_timeout = lambda waiter: self.finish(waiter, True)

    def __len__(self):
        return self.size

    cdef Watchers watchers_of(self, object topic_partition):
        """The caller joins the list, or sets `is_kept`."""
        cdef Watchers watchers = self.watchers.get(topic_partition)
        if watchers is None:
            watchers = self.watchers[topic_partition] = Watchers.__new__(Watchers)
            watchers.table, watchers.topic_partition = self.watchers, topic_partition
        return watchers

    cdef int release(self, object topic_partition) except -1:
        """Ends the pointer of a partition to its list, because the partition may be gone."""
        cdef Watchers watchers = self.watchers.get(topic_partition)
        if watchers is not None:
            watchers.is_kept = False
            watchers.drop_if_unused()
        return 0

    cdef int begin(self, Waiter waiter, long long timeout_ms) except -1:
        if type(self.timers) is Timers:
            waiter.timer = (<Timers>self.timers).start(timeout_ms, self.on_timeout, waiter)
        else:
            waiter.timer = self.timers.start(timeout_ms, self.on_timeout, waiter)
        self.size += 1
        return 0

    cdef int remove(self, Waiter waiter) except -1:
        """Ends the wait without a response, if the request waits."""
        timer = waiter.timer
        if timer is None:
            return 0
        if type(timer) is Timer:
            (<Timer>timer).cancel()
        else:
            timer.cancel()
        waiter.timer = None
        self.size -= 1
        return waiter.stop_watching()

    cdef int finish(self, Waiter waiter, bint timed_out) except -1:
        """Lets the request respond, unless it has timed out or lost its connection before."""
        if waiter.timer is not None:
            self.remove(waiter)
            waiter.end_wait(timed_out)
        return 0

    cdef bint notify(self, Watchers watchers, Change change, int64_t offset) except -1:
        """Tells the watches of a change. `watchers` may be None. True if `check_due` has work."""
        cdef Waiter waiter
        cdef Watch following, watch = None if watchers is None else watchers.first
        while watch is not None and (change != APPENDED or watch.wants_appends):
            following = watch.next
            waiter = watch.on_change(change, offset)
            if waiter is not None and not waiter.is_due:
                waiter.is_due = True
                push(self.due, waiter)
            watch = following
        return len(self.due) > 0

    cdef int check_due(self) except -1:
        """Lets the requests look at their changes, and completes each one that has waited enough."""
        cdef Waiter waiter
        cdef list due = self.due
        if not due:
            return 0
        self.due = take_spare(self.spares)
        # All are reset first, because one that stays due after an error is never listed again.
        for waiter in due:
            waiter.is_due = False
        for waiter in due:
            if waiter.timer is not None and waiter.is_satisfied():
                self.finish(waiter, False)
        return keep_spare(self.spares, due)

    def on_leader_change(self, topic_partition):
        """Completes the requests that wait for the partition. Their responses report the new state."""
        cdef Waiter waiter
        cdef Watch following, watch
        cdef list waiters = []
        self.check_due()  # These requests are earlier.
        cdef Watchers watchers = self.watchers.get(topic_partition)
        watch = None if watchers is None else watchers.first
        while watch is not None:
            following = watch.next
            waiters.append(watch.on_change(LEADER_CHANGED, -1))
            watch = following
        self.release(topic_partition)
        for waiter in waiters:
            if waiter is not None and waiter.timer is not None and not waiter.outlasts_leader():
                self.finish(waiter, False)

    def on_offset_reached(self, topic_partition, int64_t offset):
        """Completes the requests whose partitions have all reached their offsets."""
        self.notify(self.watchers.get(topic_partition), COMMITTED, offset)
        self.check_due()

    # --- requests that are written in Python (see PythonWaiter) ---

    def watch(self, request, *, long long timeout_ms):
        cdef PythonWaiter waiter = RecordsWaiter() if isinstance(self, FetchPurgatory) else PythonWaiter()
        cdef Watch watch
        self.forget(request)
        waiter.request, waiter.watches = request, []
        for topic_partition, value in request.partitions.items():
            watch = waiter.new_watch(value)
            watch.join(self.watchers_of(topic_partition))
            waiter.watches.append(watch)
        request.waiter = waiter
        self.begin(waiter, timeout_ms)

    def complete(self, request):
        self.forget(request)
        request.complete(False)

    def forget(self, request):
        """Removes the request without a response."""
        if request.waiter is not None:
            self.remove(request.waiter)


@cython.final
cdef class FetchPurgatory(Purgatory):
    """The requests that wait for records, and the fetch sessions that watch partitions."""

    def activate(self, topic_partition):
        """Makes the next fetch of each session find and read the partition."""
        self.notify(self.watchers.get(topic_partition), ALTERED, -1)
        self.release(topic_partition)
