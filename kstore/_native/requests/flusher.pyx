"""The flushes that responses wait for. `server/waiting/flusher.py` explains the fields, and has the rare steps."""

cimport cython
from libc.errno cimport EINTR
from libc.stdint cimport int64_t

from kstore._native.durations cimport Durations
from kstore._native.log.flush cimport FlushJobCore, Scope
from kstore._native.log.journal cimport JournalCore, Round
from kstore._native.log.log cimport LogCore
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.requests.effects cimport EffectsCore
from kstore._native.system_clock cimport now_ns

import time

from kstore._native.storage.writeback import start_writeback
from kstore.errors import NotLeaderOrFollowerError
from kstore.isolation import log_failure

cdef enum:
    # One thread runs as many flushes as take about this long, because passing one to a thread costs as much CPU as a
    # flush.
    GROUP_NS = 5_000_000


@cython.final
cdef class FlushRequest:
    """The partitions that one caller waits for."""

    cdef object end_offsets
    cdef object on_done
    cdef bint is_leader
    # True if the segments themselves have to be synced, and the journal is not enough.
    cdef bint is_direct
    cdef Py_ssize_t remaining
    cdef dict errors


@cython.final
cdef class FlushGroup:
    """The pairs (log, job) that one thread runs, as work for DiskThreads."""

    cdef FlusherCore flusher
    cdef list jobs

    def run(self):
        # The size of later groups depends on this clock, which the simulator controls.
        cdef long long started = time.monotonic_ns(), before
        if len(self.jobs) > 1:
            start_writeback([records for _, job in self.jobs for records in (<FlushJobCore>job).records])
        for _, job in self.jobs:
            before = now_ns()
            job.run()
            self.flusher.durations.observe(now_ns() - before)
        cdef long long each_ns = (<long long>time.monotonic_ns() - started) // len(self.jobs)
        self.flusher._flush_ns = (3 * self.flusher._flush_ns + each_ns) // 4

    def on_done(self, failure):
        self.flusher.on_flushed(self.jobs, failure)


@cython.final
cdef class RoundWork:
    """A round of a journal, as work for DiskThreads."""

    cdef FlusherCore flusher
    cdef Round round

    def run(self):
        cdef int64_t before = now_ns()
        self.round.write()
        self.flusher.durations.observe(now_ns() - before)

    def on_done(self, failure):
        self.flusher.on_round(self.round, failure)


cdef class FlusherCore:
    cdef public object _loop, _clock, _threads
    cdef public EffectsCore _effects
    cdef public Durations durations
    cdef public dict _running, _held, _idle, _syncing
    cdef public list journals
    # Moving average of the time that a thread needs for one flush.
    cdef public long long _flush_ns

    def __cinit__(self):
        self._flush_ns = GROUP_NS
        self.journals = []

    def is_syncing(self, log):
        return log in self._syncing

    def flush_all(self, end_offsets, on_done, *, bint is_leader=True, bint is_direct=False):
        """Calls `on_done` when each log is durable below its offset, or has failed.

        The errors are KafkaStorageError, and NotLeaderOrFollowerError if a leader's log is deleted or truncated.
        """
        cdef FlushRequest request = FlushRequest.__new__(FlushRequest)
        request.end_offsets = end_offsets
        request.on_done = on_done
        request.is_leader, request.is_direct = is_leader, is_direct
        request.remaining = len(end_offsets)
        request.errors = {}
        cdef list jobs = []
        for partition in end_offsets:
            self.advance(request, partition, jobs)
        self.submit(jobs)
        if not request.remaining:
            self._loop.call_soon(self._continue, [], [request])

    cdef int advance(self, FlushRequest request, PartitionCore partition, list jobs) except -1:
        """Ends the wait for one partition, or lets it wait for a flush. A new flush is added to `jobs`."""
        # Look up the log in each round, because the partition may move to another log meanwhile.
        cdef LogCore log = partition.log
        cdef int64_t end_offset = request.end_offsets[partition]
        cdef int64_t durable_offset = log.recovery_point if request.is_direct else log.durable_end()
        cdef JournalCore journal = None if request.is_direct else log.log_dir.journal
        try:
            if durable_offset >= (end_offset if request.is_leader else min(end_offset, log.log_end_offset)):
                self._effects.deliver(partition.on_flush())
                request.remaining -= 1
                return 0
            if request.is_leader and (partition.leader is None or log.log_end_offset < end_offset):
                raise NotLeaderOrFollowerError(f"{partition.topic_partition} was lost before it was flushed")
            waiters = self._held.get(log, self._running.get(log))
            if waiters is None:
                if journal is None or not journal.offer(log):
                    jobs.append((log, <FlushJobCore?>log.begin_flush(Scope.RECORDS)))
                waiters = self._running[log] = []
            waiters.append((request, partition))
        except Exception as error:
            request.errors[partition] = self._kafka_error(log, error)
            request.remaining -= 1
        return 0

    cdef int submit(self, list jobs) except -1:
        cdef FlushGroup group
        cdef Py_ssize_t first = 0, size = max(1, GROUP_NS // max(self._flush_ns, 1))
        while first < len(jobs):
            group = FlushGroup.__new__(FlushGroup)
            group.flusher = self
            group.jobs = jobs[first : first + size]
            self._threads.submit(group, is_urgent=True)
            first += size
        for journal in self.journals:
            self.start_round(<JournalCore?>journal)
        return 0

    cdef int start_round(self, JournalCore journal) except -1:
        cdef RoundWork work
        cdef list refused = []
        cdef Round round = journal.take_round(refused)
        if round is not None:
            work = RoundWork.__new__(RoundWork)
            work.flusher, work.round = self, round
            self._threads.submit(work, is_urgent=True)
        if refused:
            self._loop.call_soon(self._resume, refused)
        return 0

    cdef int on_round(self, Round round, object failure) except -1:
        if failure is not None:
            round.status = -EINTR  # The round was not written, through no fault of the disk.
        round.complete()
        return self._resume(round.logs())

    cpdef int _resume(self, list logs) except -1:
        """Ends the flushes of these logs, and continues their requests."""
        cdef list waiters = []
        for log in logs:
            waiters += self._running.pop(log)
            if log in self._idle:
                self._idle.pop(log).set()
        return self._continue(waiters, [])

    cdef int on_flushed(self, list jobs, object failure) except -1:
        cdef FlushRequest request
        cdef list waiters = [], ended = []
        now_ms = self._clock.now_ms()
        for log, job in jobs:
            try:
                if failure is not None:
                    raise self._exception_of(failure)
                job.complete(now_ms)
            except Exception as error:
                for request, partition in self._running.pop(log):
                    request.errors[partition] = self._kafka_error(log, error)
                    request.remaining -= 1
                    if not request.remaining:
                        ended.append(request)
            else:
                waiters += self._running.pop(log)
            if log in self._idle:
                self._idle.pop(log).set()
        return self._continue(waiters, ended)

    cpdef int _continue(self, list waiters, list ended) except -1:
        """Starts the next flushes for `waiters`, and then calls the callbacks of all requests that have ended."""
        cdef FlushRequest request
        cdef list jobs = []
        for request, partition in waiters:
            self.advance(request, partition, jobs)
            if not request.remaining:
                ended.append(request)
        self.submit(jobs)
        for request in ended:
            try:
                request.on_done(request.errors)
            except Exception as error:
                log_failure(error, "responding after a flush")
        self._effects.end_turn()
        return 0
