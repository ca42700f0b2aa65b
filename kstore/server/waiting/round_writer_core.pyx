"""Passes the rounds of one journal to a thread and back. That thread never takes the GIL.

A byte in one pipe wakes the thread, and a byte in another one wakes the event loop. `round_writer.py`
starts and stops the thread.

librdkafka sends one partition in each request, so its rate is the number of requests that a round serves. If a round
began with the first of its five requests, the others would take the next one. So after responses to a full window, the
next round waits briefly until the producer has filled that window again.
"""

from cpython.object cimport PyObject
from libc.errno cimport EINTR, errno
from libc.stdint cimport int64_t
from posix.unistd cimport read, write

from kstore._native.log.journal cimport JournalCore, Round
from kstore._native.system_clock cimport now_ns
from kstore.server.connections.connection cimport Connection
from kstore.server.waiting.flusher_core cimport PRODUCER_WINDOW, FlusherCore, FlushRequest

cdef enum:
    STOP = 0
    WRITE = 1

cdef enum:
    # Rounds are this large when the disk's bytes are the limit, and not its latency.
    LARGE_ROUND = 128 * 1024
    # The longest wait for a producer's window, after a small round.
    REFILL_MS = 1

cpdef enum:
    # The segments leave the disk to the rounds for this time after a large one. So the journal absorbs a burst.
    POSTPONE_WRITEBACK_MS = 50


cdef class RoundWriterCore:
    cdef readonly JournalCore journal
    cdef FlusherCore flusher
    cdef object call_soon, call_later
    # The connection whose window the next round waits for, or None, and the timer that ends the wait.
    cdef Connection refilling
    cdef object refill_timer
    cdef bint is_scheduled
    # The wait that the requests of the current round share, or None.
    cdef FlushRequest shared
    # The round of the thread, borrowed from `journal.round`, and the time that it took.
    cdef PyObject *round
    cdef int64_t duration_ns
    # For each round from this size on, it gets the two sizes, the bytes in flight for each log, and the seconds.
    cdef public object on_large_round
    cdef public int64_t large_round_bytes
    # The ends of the two pipes: the thread reads orders and writes reports.
    cdef public int _order_reader, _order_writer, _report_reader, _report_writer

    def __init__(self, JournalCore journal not None, FlusherCore flusher not None, loop):
        self.journal, self.flusher, self.call_soon, self.call_later = journal, flusher, loop.call_soon, loop.call_later
        journal.on_waiting = self.schedule

    def schedule(self):
        """Starts the next round after the current turn of the event loop, so that all its requests share the round."""
        if not self.is_scheduled and self.journal.round is None:
            self.is_scheduled = True
            self.call_soon(self.start_round)

    def start_round(self):
        cdef list refused = []
        self.is_scheduled = False
        if self.refilling is not None:
            if len(self.refilling.pending) < PRODUCER_WINDOW:
                return
            self.refilling = None
            self.refill_timer.cancel()
        if self.journal.round is not None:
            return
        self.shared = self.flusher.close_shared(self.journal)
        cdef Round round = self.journal.take_round(refused)
        if round is not None:
            self._hand_over(round)
            if round.size > LARGE_ROUND and self.journal.log_dir.writeback is not None:
                self.journal.log_dir.writeback.postpone(POSTPONE_WRITEBACK_MS)
        if refused:
            self.flusher._resume(refused)
        if round is None:
            self.end_sharing()

    cdef int end_sharing(self) except -1:
        cdef FlushRequest shared = self.shared
        self.shared = None
        return 0 if shared is None else self.flusher.dissolve(shared)

    def end_refill(self):
        self.refilling = None
        self.schedule()

    cpdef int _hand_over(self, Round round) except -1:
        """The simulator replaces this method, and calls `finish_round` afterwards."""
        self.round = <PyObject *>round
        return send(self._order_writer, WRITE)

    def on_report(self):
        cdef char report
        if read(self._report_reader, &report, 1) == 1:
            self.finish_round()

    cpdef int finish_round(self) except -1:
        cdef Round round = self.journal.round
        self.flusher.durations.observe(self.duration_ns)
        self.flusher.refilling = None
        in_flight_bytes = round.in_flight_bytes() if round.size >= self.large_round_bytes else None
        try:
            round.complete()
            if in_flight_bytes is not None and round.status >= 0:
                self.on_large_round(round.size, round.stored_size, in_flight_bytes, self.duration_ns / 1e9)
        finally:
            self.flusher._resume(round.logs())
            self.end_sharing()
        if self.flusher.refilling is not None and round.size <= LARGE_ROUND:
            self.refilling = self.flusher.refilling
            self.refill_timer = self.call_later(REFILL_MS / 1000.0, self.end_refill)
        self.flusher.refilling = None
        if self.journal.has_waiters():
            self.schedule()
        return 0

    def _stop_thread(self):
        send(self._order_writer, STOP)

    def _write_rounds(self):
        """Runs in the thread until `_stop_thread`."""
        cdef int64_t began_ns
        with nogil:
            while receive(self._order_reader) == WRITE:
                began_ns = now_ns()
                (<Round>self.round).write_entries()
                (<Round>self.round).sync_file()
                self.duration_ns = now_ns() - began_ns
                send(self._report_writer, WRITE)


cdef int send(int fd, char message) noexcept nogil:
    """It cannot fail, because a pipe has at most two bytes, and its other end is open."""
    while write(fd, &message, 1) < 0 and errno == EINTR:
        pass
    return 0


cdef char receive(int fd) noexcept nogil:
    cdef char message = STOP
    while read(fd, &message, 1) < 0 and errno == EINTR:
        pass
    return message
