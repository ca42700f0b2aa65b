"""The flushes that responses wait for. `flusher.py` explains the fields, and has the rare steps."""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.log.flush cimport FlushJobCore, Scope
from kstore._native.log.journal cimport JournalCore
from kstore._native.log.log cimport LogCore
from kstore._native.system_clock cimport now_ns
from kstore.replica.partition_core cimport PartitionCore

import time

from kstore._native.storage.writeback import start_writeback
from kstore.common.isolation import log_failure
from kstore.errors import NotLeaderOrFollowerError

cdef enum:
    # One thread runs as many flushes as take about this long, because passing one to a thread costs as much CPU as a
    # flush.
    GROUP_NS = 5_000_000


@cython.final
cdef class FlushRequest:
    """The partitions that one caller waits for."""


@cython.final
cdef class FlushGroup:
    """The pairs (log, job) that one thread runs, as work for DiskThreads."""

    cdef FlusherCore flusher
    cdef list jobs
    # True if no acknowledgement waits for them. They then write in steps, between which the journal's rounds fit.
    cdef bint is_even

    def run(self):
        if self.is_even:
            for _, job in self.jobs:
                job.run_evenly()
            return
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


cdef FlushGroup new_group(FlusherCore flusher, list jobs, bint is_even):
    cdef FlushGroup group = FlushGroup.__new__(FlushGroup)
    group.flusher, group.jobs, group.is_even = flusher, jobs, is_even
    return group


cdef class FlusherCore:
    def __cinit__(self):
        self._flush_ns = GROUP_NS

    def is_syncing(self, log):
        return log in self._syncing

    def flush_all(self, dict end_offsets not None, on_done, *, on_each=None, bint is_direct=False):
        """Calls `on_done` when each log is durable below its offset, or has failed. Only followers pass `on_each`.

        The errors are KafkaStorageError, and NotLeaderOrFollowerError if a leader's log is deleted or truncated.
        """
        self.start(end_offsets, on_done, on_each, is_direct)

    cdef bint start(self, dict end_offsets, object on_done, object on_each, bint is_direct) except -1:
        """True if it has begun a direct flush. The wait of a follower also ends when its records are truncated."""
        cdef FlushRequest request = FlushRequest.__new__(FlushRequest)
        request.end_offsets, request.on_done, request.on_each = end_offsets, on_done, on_each
        request.is_direct, request.remaining, request.errors = is_direct, len(end_offsets), {}
        cdef list jobs = []
        for partition in end_offsets:
            self.advance(request, <PartitionCore?>partition, jobs)
        self.submit(jobs)
        if not request.remaining:
            self._loop.call_soon(self._continue, [], [request])
        return len(jobs) > 0

    cdef int advance(self, FlushRequest request, PartitionCore partition, list jobs) except -1:
        """Ends the wait for one partition, or lets it wait for a flush. A new flush is added to `jobs`."""
        try:
            if not self.is_durable(request, partition):
                return self.wait(request, partition, jobs)
            if partition.leader is not None and partition.leader.raise_high_watermark(partition.leader.own_end()):
                self._effects.on_commit(partition)
        except Exception as error:
            return end_wait(request, partition, self._kafka_error(partition.log, error))
        return end_wait(request, partition, None)

    cdef bint is_durable(self, FlushRequest request, PartitionCore partition) except -1:
        # Look up the log each time, because the partition may move to another log meanwhile.
        cdef LogCore log = partition.log
        cdef int64_t end_offset = request.end_offsets[partition]
        cdef int64_t durable_offset = log.recovery_point if request.is_direct else log.durable_end()
        if request.on_each is not None:
            return durable_offset >= min(end_offset, log.log_end_offset)
        if durable_offset < end_offset and (partition.leader is None or log.log_end_offset < end_offset):
            raise NotLeaderOrFollowerError(f"{partition.topic_partition} was lost before it was flushed")
        return durable_offset >= end_offset

    cdef int wait(self, FlushRequest request, PartitionCore partition, list jobs) except -1:
        cdef LogCore log = partition.log
        cdef JournalCore journal = None if request.is_direct else <JournalCore>log.log_dir.journal
        cdef list waiters = self._held.get(log) if self._held else None
        if waiters is None:
            waiters = self._running.get(log)
        if waiters is None:
            if journal is None or not journal.offer(log, not self._running and len(request.end_offsets) == 1):
                jobs.append((log, <FlushJobCore?>log.begin_flush(Scope.RECORDS)))
            waiters = self._running[log] = []
        waiters.append((request, partition))
        return 0

    cdef int submit(self, list jobs) except -1:
        cdef LogCore log
        cdef list urgent = []
        for log, job in jobs:
            # Only a follower that has just caught up lacks committed records on its disk, and they may be many.
            if log.durable_end() < log.high_watermark:
                self._threads.submit(new_group(self, [(log, job)], True), is_urgent=False, is_paced=False)
            else:
                urgent.append((log, job))
        cdef Py_ssize_t first = 0, size = max(1, GROUP_NS // max(self._flush_ns, 1))
        while first < len(urgent):
            self._threads.submit(new_group(self, urgent[first : first + size], False), is_urgent=True)
            first += size
        return 0

    cpdef int _resume(self, list logs) except -1:
        """Ends the flushes of these logs, and continues their requests."""
        cdef list waiters = []
        for log in logs:
            waiters += self._running.pop(log)
            if self._idle and log in self._idle:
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
                    end_wait(request, partition, self._kafka_error(log, error))
                    if not request.remaining:
                        ended.append(request)
            else:
                waiters += self._running.pop(log)
            if self._idle and log in self._idle:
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


cdef int end_wait(FlushRequest request, PartitionCore partition, object error) except -1:
    request.remaining -= 1
    if error is not None:
        request.errors[partition] = error
    if request.on_each is not None:
        try:
            request.on_each(partition, error)
        except Exception as failure:
            log_failure(failure, "%s: fetching after a flush", partition.topic_partition)
    return 0
