"""The timer behind the metric of a blocked event loop. The poller runs it, so that it needs no turn of the loop."""

cimport cython

from kstore.server.durations cimport Durations

cdef enum:
    BUSY_INTERVAL_NS = 20_000_000
    IDLE_INTERVAL_NS = 500_000_000
    # The loop is busy if it has used this much CPU time in an idle interval.
    BUSY_CPU_NS = 10_000_000


@cython.final
cdef class LoopTimer:
    """Records how late a timer runs. That is the time for which a request of that moment would have waited."""

    def __init__(self, Durations delays not None, long long now_ns, cpu_clock):
        """`cpu_clock` returns the CPU time of the loop's thread in nanoseconds."""
        self.delays, self.cpu_clock = delays, cpu_clock
        self.interval_ns = IDLE_INTERVAL_NS
        self.due_ns = self.checked_ns = now_ns
        self.cpu_ns = cpu_clock()
        self.on_due(now_ns)

    cpdef int on_due(self, long long now_ns) except -1:
        cdef long long cpu_ns
        self.delays.observe(now_ns - self.due_ns)
        if self.interval_ns == IDLE_INTERVAL_NS or now_ns - self.checked_ns >= IDLE_INTERVAL_NS:
            cpu_ns = self.cpu_clock()
            self.interval_ns = BUSY_INTERVAL_NS if cpu_ns - self.cpu_ns >= BUSY_CPU_NS else IDLE_INTERVAL_NS
            self.checked_ns, self.cpu_ns = now_ns, cpu_ns
        self.due_ns = now_ns + self.interval_ns
        return 0
