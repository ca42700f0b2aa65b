"""Writes pages of segments to the disk without an fsync. That makes nothing durable (rule even-writeback).

An append queues its pieces without Python, and the thread makes its steps without the GIL. `log/storage/writeback.py`
has the thread, and sets its limits.
"""

import os

from libc.errno cimport EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE
from libc.stdint cimport INT64_MAX, int64_t

from kstore._native.libkstore cimport ks_file_write_back
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.writeback_queue cimport QueuedFile, Range
from kstore._native.system_clock cimport now_ns

cdef object step_hook = None


def set_step_hook(hook):
    """For tests: the thread calls `hook` before each step, with pairs of a path and a range of positions.

    If it returns an errno, the step fails with that. None removes the hook.
    """
    global step_hook
    step_hook = hook


def start_writeback(list files):
    """Starts to write the changed pages of each open FileRecords before its fsync, so that the disk works on all
    at once. Skips other objects, and leaves errors to the fsync."""
    cdef FileHandle handle
    for file in files:
        if not isinstance(file, FileRecords):
            continue
        handle = (<FileRecords>file)._handle
        if handle is not None:
            with nogil:
                ks_file_write_back(handle.fd, 0, 0, False)


cdef class WritebackCore:
    """`backlog_bytes` wait for the thread. The disk `is_congested` while they exceed `limit_bytes`.

    Any thread may call the methods. They skip a file that is no FileRecords, as in the simulator.
    """

    def __cinit__(self):
        self.queue = WritebackQueue()
        self.pace = Pace()

    @property
    def is_congested(self):
        return self.queue.is_congested

    @is_congested.setter
    def is_congested(self, bint is_congested):
        self.queue.is_congested = is_congested

    @property
    def limit_bytes(self):
        return self.queue.limit_bytes

    @limit_bytes.setter
    def limit_bytes(self, int64_t limit_bytes):
        self.queue.set_limit(limit_bytes)

    @property
    def backlog_bytes(self):
        return self.queue.backlog_bytes

    @property
    def added_bytes(self):
        """All bytes that have ever entered the backlog."""
        return self.queue.added_bytes

    @property
    def removed_bytes(self):
        """All bytes that have ever left the backlog."""
        return self.queue.count_removed_bytes()

    cpdef int add(self, object file, int64_t start, int64_t end) except -1:
        """Queues the pieces that an append has completed. The last page stays, because the next append needs it."""
        start, end = start - start % PIECE_BYTES, end - end % PIECE_BYTES
        if start == end or self.queue.is_closed or not isinstance(file, FileRecords):
            return 0
        cdef FileRecords records = <FileRecords> file
        if records.queued is None:
            records.queued = QueuedFile(self.queue)
        if records._handle is None or records.queued.queue is not self.queue:
            return 0
        records._handle.queued, records.queued.path = records.queued, records.path
        self.queue.add(records.queued, records._handle.fd, max(start, records.flushed_bytes), end)
        if not self.has_thread:
            self.has_thread = True
            if not self._start_thread():
                self.queue.clear()
                self.should_thread_end(is_idle=True)
        return 0

    cpdef void postpone(self, int64_t milliseconds) noexcept:
        """Leaves the disk to other writes for this time, unless a flush waits or half of the limit is reached."""
        self.postponed_until_ns = now_ns() + milliseconds * 1_000_000

    def wait_for(self, file, *, int64_t leave_bytes=0):
        """Waits until the queued pieces of a file are on their way, so that its fsync does not write all at once."""
        cdef QueuedFile queued = queued_file(file)
        if queued is not None:
            with nogil:
                queued.queue.wait_for(&queued.pieces, leave_bytes)

    def forget(self, file):
        """Drops the pieces of a deleted file."""
        cdef QueuedFile queued = queued_file(file)
        if queued is not None:
            queued.drop_before(INT64_MAX)

    def wait_for_errors(self):
        """Waits until the errors are reported that an fsync through a new descriptor may have missed."""
        with nogil:
            self.queue.wait_for_step(self.queue.begun_steps)

    def close(self):
        """Leaves all pages to the kernel and the flushes. Does not wait for the running step."""
        self.queue.is_closed = True
        self.queue.clear()

    # --- in the thread ---

    def write_for(
        self,
        double seconds,
        *,
        int64_t old_bytes,
        int64_t steady_bytes,
        int64_t max_kept_bytes,
        int64_t wake_bytes,
        int64_t max_step_bytes,
    ):
        """Makes steps and sleeps for so long, or until `close`.

        A fast disk keeps a backlog of up to `max_kept_bytes`, less `steady_bytes`. The first `old_bytes` of
        `added_bytes` must leave it in any case. The thread wakes up for `wake_bytes` above the kept backlog.
        """
        cdef Step step
        cdef int64_t kept_bytes, due_bytes, wake_ns, end_ns = now_ns() + <int64_t> (seconds * 1e9)
        step.count = 0
        try:
            with nogil:
                while not self.queue.is_closed and now_ns() < end_ns:
                    kept_bytes = max(0, min(self.pace.kept_bytes(), max_kept_bytes) - steady_bytes)
                    due_bytes, wake_ns = old_bytes, end_ns
                    if now_ns() < self.postponed_until_ns:
                        kept_bytes, due_bytes = self.queue.limit_bytes // 2, 0
                        wake_ns = min(end_ns, self.postponed_until_ns)
                    if self.queue.begin_step(&step, min(self.pace.next_bytes(), max_step_bytes), due_bytes, kept_bytes):
                        self.write_step(&step)
                        self.queue.end_step(&step)
                    else:
                        self.queue.sleep(kept_bytes + wake_bytes, max(0, wake_ns - now_ns()))
        finally:
            with nogil:
                self.queue.end_step(&step)

    def should_thread_end(self, *, bint is_idle):
        """True after `close`, or if an idle thread has no backlog. The next piece then starts a new thread."""
        self.queue.release_idle_files()
        self.has_thread = bool(self.queue.files) or not (is_idle or self.queue.is_closed)
        return not self.has_thread

    cdef int write_step(self, Step *step) except -1 nogil:
        cdef int64_t began_ns = now_ns(), injected = 0
        if step_hook is not None:
            with gil:
                injected = call_hook(step)
        cdef int64_t status = injected if is_call_missing(injected) else start_ranges(step)
        if status < 0:
            with gil:
                self.close()
                self._on_missing_call(error_of(&step.ranges[0], status))
            return 0
        cdef Range *lost = wait_for_ranges(step, injected)
        if lost != NULL:
            with gil:
                try:
                    self._on_lost_page(error_of(lost, lost.pieces.status))
                finally:
                    self.close()
        self.pace.on_step(step.size, now_ns() - began_ns)
        return 0


cdef QueuedFile queued_file(object file):
    return (<FileRecords> file).queued if isinstance(file, FileRecords) else None


cdef inline bint is_call_missing(int64_t status) noexcept nogil:
    return -status in (EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE)


cdef int64_t start_ranges(Step *step) noexcept nogil:
    """Returns the status of a call that the system lacks, or 0."""
    cdef int64_t status
    cdef int number
    for number in range(step.count):
        # After another error the pages are still dirty, or the wait reports their loss.
        status = ks_file_write_back(
            step.ranges[number].fd, step.ranges[number].position, step.ranges[number].size, False
        )
        if is_call_missing(status):
            return status
    return 0


cdef Range *wait_for_ranges(Step *step, int64_t injected) noexcept nogil:
    """Sets the status of each file that has lost a page, and returns the first such range, or NULL."""
    cdef Range *each
    cdef Range *lost = NULL
    cdef int64_t status
    cdef int number
    # The last one usually ends last, so the thread sleeps only once.
    for number in range(step.count - 1, -1, -1):
        each = &step.ranges[number]
        status = ks_file_write_back(each.fd, each.position, each.size, True) or injected
        if status < 0:
            each.pieces.status, lost = status, each
    return lost


cdef str path_of(Range *written):
    return (<QueuedFile> written.pieces.owner).path


cdef object error_of(Range *written, int64_t status):
    return OSError(-status, os.strerror(-status), path_of(written))


cdef int64_t call_hook(Step *step) except 1:
    cdef Range *each
    hook, ranges = step_hook, []
    for each in step.ranges[:step.count]:
        ranges.append((path_of(each), range(each.position, each.position + each.size)))
    return 0 if hook is None else -(hook(ranges) or 0)
