"""The clocks of the system. Every request reads them, so they cost no Python call."""

from posix.time cimport CLOCK_MONOTONIC, CLOCK_REALTIME


cdef class SystemClock:
    def now_ms(self):
        return milliseconds(CLOCK_REALTIME)

    def monotonic_ms(self):
        return milliseconds(CLOCK_MONOTONIC)
