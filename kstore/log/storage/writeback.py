"""Writes the appended records of one log directory to the disk evenly, in a thread (rule even-writeback).

Linux alone collects dirty pages, and then writes all at once. An append then waits for locked pages and for the
journal, behind a full queue of the disk. Here the queue has one short step at a time. This makes nothing durable.
"""

import logging
import time
from collections import OrderedDict, deque
from collections.abc import Callable
from contextlib import suppress
from threading import Condition, Lock, Thread

from kstore._native.log.fields import PIECE_BYTES, WritebackCore
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.writeback import MAX_STEP_FILES, write_back
from kstore.isolation import isolated
from kstore.log.storage.back_pressure import BackPressure, Resume

logger = logging.getLogger(__name__)

# The thread wakes up for this much, or after the pause. It ends after a pause without work.
WAKE_BYTES = 1 << 20
PAUSE_S = 1.0
# The backlog stays below this part of the amount at which the kernel begins to write.
BACKLOG_PART = 0.75
MIN_BACKLOG_BYTES = 16 << 20
LIMIT_CHECK_S = 10.0
WAIT_ROUNDS = 3


class StepSize:
    """The bytes of one step: as few as keep the disk busy.

    The disk idles for one latency between two steps, so a step takes several. A tiny step measures that latency from
    time to time. It includes the queue of other readers and writers, so they cannot push this one aside.
    """

    PROBE_BYTES = 64 << 10
    PROBE_EACH = 16
    LATENCIES_PER_STEP = 8
    MIN_NS = 4_000_000
    MIN_BYTES, MAX_BYTES = 256 << 10, 32 << 20

    def __init__(self) -> None:
        self._bytes = self.MIN_BYTES
        self._latencies_ns: deque[int] = deque(maxlen=8)
        self._steps = 0

    @property
    def next_bytes(self) -> int:
        return self._bytes if self._steps % self.PROBE_EACH else self.PROBE_BYTES

    def on_step(self, size: int, duration_ns: int) -> None:
        if not size:
            return
        if self._steps % self.PROBE_EACH == 0:
            self._latencies_ns.append(duration_ns)
        elif size == self._bytes:
            latency_ns = sorted(self._latencies_ns)[len(self._latencies_ns) // 4]
            fitting = size * max(self.MIN_NS, self.LATENCIES_PER_STEP * latency_ns) // max(1, duration_ns)
            fitting = min(fitting, size * 5 // 4, self.MAX_BYTES)
            self._bytes = max(self.MIN_BYTES, fitting - fitting % self.PROBE_BYTES)
        self._steps += 1


class Writeback(WritebackCore):
    """`backlog_bytes` wait for the thread. The disk `is_congested` while they exceed `limit_bytes`, and appends are
    then charged to `writers`. Any thread may call the methods, except for `release_writers`."""

    def __init__(self, dirty_bytes: Callable[[], int], on_error: Callable[[str, OSError], object]) -> None:
        """`dirty_bytes` returns the kernel's limit. `on_error` gets a lost write, before any flush of its file ends."""
        self.writers = BackPressure()
        self.backlog_bytes = 0
        self.limit_bytes = MIN_BACKLOG_BYTES
        self._dirty_bytes = dirty_bytes
        self._on_error = on_error
        self._limit_due_s = 0.0
        self._lock = Lock()
        self._has_work, self._has_progress = Condition(self._lock), Condition(self._lock)
        # The unwritten positions of each file. The files take turns.
        self._queue: OrderedDict[FileRecords, range] = OrderedDict()
        # Files that a thread waits for. They get every second step, so that they cannot starve the others.
        self._awaited: list[FileRecords] = []
        self._is_turn_of_awaited = False
        self._step_size = StepSize()
        self._step_lock = Lock()
        # Bytes that were taken from the queue since the last `release_writers`.
        self._progress = 0
        self._has_thread = self._is_closed = False

    def add(self, file: object, start: int, end: int) -> None:
        """Queues the pieces that an append has completed. The last page stays, because the next append needs it."""
        start, end = start - start % PIECE_BYTES, end - end % PIECE_BYTES
        with self._lock:
            if start == end or self._is_closed or not isinstance(file, FileRecords):
                return
            queued = self._queue.get(file)
            self._set(file, range(min(start, queued.start) if queued else start, end))
            if not self._has_thread:
                self._start_thread()
            elif self.backlog_bytes >= WAKE_BYTES:
                self._has_work.notify()

    def wait_for(self, file: object, *, leave_bytes: int = 0) -> None:
        """Waits until the queued pieces of a file are on their way, so that its fsync does not write all at once.

        Further rounds wait for the pieces that were appended meanwhile.
        """
        if not isinstance(file, FileRecords):
            return
        with self._lock:
            self._awaited.append(file)
            for _ in range(WAIT_ROUNDS):
                if len(queued := self._queue.get(file, range(0))) <= leave_bytes:
                    break
                self._has_work.notify()
                while queued[-1] - leave_bytes in self._queue.get(file, ()):
                    self._has_progress.wait()
            self._awaited.remove(file)

    def forget(self, file: object) -> None:
        """Drops the pieces of a deleted file."""
        with self._lock:
            if isinstance(file, FileRecords) and file in self._queue:
                self._set(file, range(0))
                self._has_progress.notify_all()

    def wait_for_errors(self) -> None:
        """Waits until `on_error` has the errors that an fsync through a new descriptor may have missed."""
        with self._step_lock:
            pass

    def release_writers(self) -> list[Resume]:
        with self._lock:
            written, self._progress = self._progress, 0
        if self.backlog_bytes < self.limit_bytes // 2:
            return self.writers.release_all()
        return self.writers.release(written=written, room=self.limit_bytes - self.backlog_bytes)

    def close(self) -> None:
        """Leaves all pages to the kernel and the flushes. Does not wait for the running step."""
        with self._lock:
            self._is_closed = True
            self._clear()

    # --- with the lock ---

    def _set(self, file: FileRecords, positions: range) -> None:
        self.backlog_bytes += len(positions) - len(self._queue.get(file, ()))
        self.is_congested = self.backlog_bytes > self.limit_bytes
        if positions:
            self._queue[file] = positions
        else:
            del self._queue[file]

    def _clear(self) -> None:
        for file in list(self._queue):
            self._set(file, range(0))
        self._has_work.notify()
        self._has_progress.notify_all()

    def _start_thread(self) -> None:
        with suppress(RuntimeError):  # the system allows no further thread
            Thread(target=self._run, name="writeback", daemon=True).start()
            self._has_thread = True
        if not self._has_thread:
            self._clear()

    def _take(self, size: int) -> list[tuple[FileRecords, range]]:
        step: list[tuple[FileRecords, range]] = []
        self._is_turn_of_awaited = not self._is_turn_of_awaited
        first = self._awaited if self._is_turn_of_awaited else []
        while size and self._queue and len(step) < MAX_STEP_FILES:
            file = next(filter(self._queue.__contains__, first), None) or next(iter(self._queue))
            self._queue.move_to_end(file)
            queued = self._queue[file]
            needed = range(0) if file.is_closed else range(max(queued.start, file.flushed_bytes), queued.stop)
            self._set(file, needed[size:])
            self._progress += len(queued) - len(needed[size:])
            if needed:
                step.append((file, needed[:size]))
                size -= len(needed[:size])
        self._has_progress.notify_all()
        return step

    # --- in the thread ---

    def _run(self) -> None:
        while self._wait_for_work():
            while self._queue:
                with isolated("writing back records"):
                    self._write_step()

    def _wait_for_work(self) -> bool:
        with self._lock:
            if self.backlog_bytes < WAKE_BYTES and not (self._is_closed or (self._awaited and self._queue)):
                self._has_work.wait(PAUSE_S)
            self._has_thread = bool(self._queue or self._awaited) and not self._is_closed
            return self._has_thread

    def _write_step(self) -> None:
        if time.monotonic() >= self._limit_due_s:
            self._limit_due_s = time.monotonic() + LIMIT_CHECK_S
            self.limit_bytes = max(MIN_BACKLOG_BYTES, int(BACKLOG_PART * self._dirty_bytes()))
        # Each step has a new lock, because a flush might never get one that is taken again at once.
        self._step_lock = Lock()
        with self._step_lock:
            with self._lock:
                step = self._take(self._step_size.next_bytes)
            try:
                duration_ns = write_back(step, self._step_lock)
            except NotImplementedError as error:
                logger.info("the kernel alone writes back records: %s", error)
                self.close()
            except OSError as error:
                self._on_error("writing back records", error)
                self.close()
            else:
                self._step_size.on_step(sum(len(positions) for _, positions in step), duration_ns)
