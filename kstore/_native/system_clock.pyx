"""The clocks of the system. Every request reads them, so they cost no Python call."""

cimport cython
from posix.time cimport CLOCK_REALTIME


def monotonic_s():
    """As `time.monotonic`, which a user's test may have frozen."""
    return now_ns() / 1e9


cdef class SystemClock:
    def now_ms(self):
        return milliseconds(CLOCK_REALTIME)

    def monotonic_ms(self):
        return milliseconds(KS_MONOTONIC)


@cython.final
cdef class LoopTime:
    """`loop.time()` for native code. It needs no call for the broker's own loop."""

    def __init__(self, loop):
        self.time = None if loop.time is monotonic_s else loop.time
