cimport cython

from kstore._native.log.journal cimport JournalCore
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.connections.connection cimport Connection
from kstore.server.durations cimport Durations
from kstore.server.waiting.effects_core cimport EffectsCore

cdef enum:
    # An idempotent producer has at most this many requests in flight.
    PRODUCER_WINDOW = 5


@cython.final
cdef class FlushRequest:
    # Partition -> the offset below which it has to be durable.
    cdef dict end_offsets
    cdef object on_done
    # For followers, it gets each partition with its error or None, as soon as that is known. It is None for leaders.
    cdef object on_each
    # True if the segments themselves have to be synced, and the journal is not enough.
    cdef bint is_direct
    cdef Py_ssize_t remaining
    cdef dict errors
    # A shared wait has a pair (end offsets, on_done) for each request, and the journal whose next round they need.
    cdef list sharers
    cdef JournalCore journal


cdef class FlusherCore:
    cdef public object _loop, _clock, _threads
    cdef public EffectsCore _effects
    cdef public Durations durations
    cdef public dict _running, _held, _idle, _syncing
    # Moving average of the time that a thread needs for one flush.
    cdef public long long _flush_ns
    # The last connection that got a response after a flush while its window was full, or None.
    # `round_writer_core.pyx` uses it.
    cdef Connection refilling
    # The shared wait that takes further requests, or None.
    cdef FlushRequest shared

    cdef bint start(self, dict end_offsets, object on_done, object on_each, bint is_direct) except -1
    cdef bint add(self, FlushRequest request, object partitions) except -1
    cdef JournalCore common_journal(self, dict end_offsets)
    cdef bint share(self, JournalCore journal, dict end_offsets, object on_done) except -1
    cdef FlushRequest close_shared(self, JournalCore journal)
    cdef int dissolve(self, FlushRequest shared) except -1
    cdef int advance(self, FlushRequest request, PartitionCore partition, list jobs, bint may_join) except -1
    cdef bint is_durable(self, FlushRequest request, PartitionCore partition) except -1
    cdef int wait(self, FlushRequest request, PartitionCore partition, list jobs, bint may_join) except -1
    cdef int submit(self, list jobs) except -1
    cdef list take_waiters(self, list logs)
    cpdef int _resume(self, list logs) except -1
    cpdef int on_flushed(self, list jobs, object failure) except -1
    cpdef int _continue(self, list waiters, list ended) except -1
    cdef list advance_all(self, list waiters, list ended, bint may_join)
    cdef int end_all(self, list ended) except -1
