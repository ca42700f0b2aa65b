"""The counters that each produce and fetch updates. `topic_stats.py` has them by topic."""

cimport cython


@cython.final
cdef class TopicTraffic:
    """The traffic of one topic."""
