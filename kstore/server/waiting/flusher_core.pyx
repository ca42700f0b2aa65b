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
    """The partitions that one caller waits for, or the sharers of one round."""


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


cdef FlushRequest new_request(dict end_offsets, object on_done):
    cdef FlushRequest request = FlushRequest.__new__(FlushRequest)
    request.end_offsets, request.on_done, request.errors = end_offsets, on_done, {}
    return request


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
        cdef JournalCore journal = self.common_journal(end_offsets) if on_each is None and not is_direct else None
        if journal is not None:
            return self.share(journal, end_offsets, on_done)
        cdef FlushRequest request = new_request(end_offsets, on_done)
        request.on_each, request.is_direct = on_each, is_direct
        return self.add(request, end_offsets)

    cdef bint add(self, FlushRequest request, object partitions) except -1:
        cdef list jobs = []
        request.remaining += len(partitions)
        for partition in partitions:
            self.advance(request, <PartitionCore?>partition, jobs, may_join=True)
        self.submit(jobs)
        if not request.remaining:
            self._loop.call_soon(self._continue, [], [request])
        return len(jobs) > 0

    # --- the wait that the requests of one round share (rule shared-wait) ---

    cdef JournalCore common_journal(self, dict end_offsets):
        """The journal whose next round is all that the partitions lack. None if they cannot join the shared wait."""
        cdef JournalCore journal = None if self.shared is None else self.shared.journal
        cdef PartitionCore partition
        cdef int64_t end_offset
        if self._held or not end_offsets or (self.shared is not None and self.shared.errors):
            return None
        for partition, end_offset in end_offsets.items():
            if journal is None:
                journal = <JournalCore>partition.log.log_dir.journal
            if journal is None or not journal.takes(partition.log) or partition.log.durable_end() >= end_offset:
                return None
        return journal

    cdef bint share(self, JournalCore journal, dict end_offsets, object on_done) except -1:
        if self.shared is None:
            self.shared = new_request({}, None)
            self.shared.journal, self.shared.sharers = journal, []
        cdef FlushRequest shared = self.shared
        cdef list added = None
        shared.sharers.append((end_offsets, on_done))
        for partition, end_offset in end_offsets.items():
            if (known := shared.end_offsets.get(partition)) is None:
                added = added or []
                added.append(partition)
            if known is None or <int64_t>known < <int64_t>end_offset:
                shared.end_offsets[partition] = end_offset
        return added is not None and self.add(shared, added)

    cdef FlushRequest close_shared(self, JournalCore journal):
        """The journal takes a round, so later requests need another wait. `dissolve` has to follow after the round."""
        cdef FlushRequest shared = self.shared
        if shared is None or shared.journal is not journal:
            return None
        self.shared = None
        return shared

    cdef int dissolve(self, FlushRequest shared) except -1:
        """If the round has not ended the wait, each request waits alone, so that no other one's flush holds it."""
        cdef FlushRequest request
        cdef dict end_offsets
        sharers, shared.sharers = shared.sharers, []
        for end_offsets, on_done in sharers:
            request = new_request(end_offsets, on_done)
            request.errors = errors_of(end_offsets, shared.errors)
            self.add(request, [each for each in end_offsets if each not in request.errors])
        return 0

    # --- the steps of a wait ---

    cdef int advance(self, FlushRequest request, PartitionCore partition, list jobs, bint may_join) except -1:
        """Ends the wait for one partition, or lets it wait for a flush. That is a round if it `may_join` one, and
        otherwise a new job in `jobs`."""
        try:
            if not self.is_durable(request, partition):
                return self.wait(request, partition, jobs, may_join)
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

    cdef int wait(self, FlushRequest request, PartitionCore partition, list jobs, bint may_join) except -1:
        cdef LogCore log = partition.log
        cdef JournalCore journal = <JournalCore>log.log_dir.journal if may_join and not request.is_direct else None
        cdef list waiters = self._held.get(log) if self._held else None
        if waiters is None:
            waiters = self._running.get(log)
        if waiters is None:
            if journal is None or not journal.offer(log, not self._running and len(request.end_offsets) == 1):
                jobs.append((log, <FlushJobCore?>log.begin_flush(Scope.RECORDS)))
            waiters = self._running[log] = []
        elif journal is not None and journal.unsynced:
            journal.on_unsynced()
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
        return self._continue(self.take_waiters(logs), [])

    def begin_syncs(self, list logs not None):
        """Returns a pair (log, job) for each of these waiting logs that still needs one. `on_flushed` has to follow."""
        cdef list ended = [], jobs = self.advance_all(self.take_waiters(logs), ended, may_join=False)
        self.end_all(ended)
        return jobs

    cdef list take_waiters(self, list logs):
        cdef list waiters = []
        for log in logs:
            waiters += self._running.pop(log)
            if self._idle and log in self._idle:
                self._idle.pop(log).set()
        return waiters

    cpdef int on_flushed(self, list jobs, object failure) except -1:
        """Completes these pairs (log, job). `failure` is the exception of the thread that has run them, or None."""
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
        self.submit(self.advance_all(waiters, ended, may_join=True))
        return self.end_all(ended)

    cdef list advance_all(self, list waiters, list ended, bint may_join):
        """Returns the new jobs, and adds the requests that need none any more to `ended`."""
        cdef FlushRequest request
        cdef list jobs = []
        for request, partition in waiters:
            self.advance(request, partition, jobs, may_join)
            if not request.remaining:
                ended.append(request)
        return jobs

    cdef int end_all(self, list ended) except -1:
        cdef FlushRequest request
        for request in ended:
            if request.sharers is None:
                report(request.on_done, request.errors)
            elif not request.remaining:  # Otherwise another request has joined since.
                if self.shared is request:
                    self.shared = None
                sharers, request.sharers = request.sharers, []
                for end_offsets, on_done in sharers:
                    report(on_done, errors_of(end_offsets, request.errors))
        self._effects.end_turn()
        return 0


cdef inline dict errors_of(dict end_offsets, dict errors):
    return {each: errors[each] for each in end_offsets if each in errors} if errors else {}


cdef int report(object on_done, dict errors) except -1:
    try:
        on_done(errors)
    except Exception as error:
        log_failure(error, "responding after a flush")
    return 0


cdef int end_wait(FlushRequest request, PartitionCore partition, object error) except -1:
    request.remaining -= 1
    if request.sharers is not None:
        del request.end_offsets[partition]  # A request that joins later has to wait for it again.
    if error is not None:
        request.errors[partition] = error
    if request.on_each is not None:
        try:
            request.on_each(partition, error)
        except Exception as failure:
            log_failure(failure, "%s: fetching after a flush", partition.topic_partition)
    return 0
