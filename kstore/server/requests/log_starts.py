"""Stores the log starts that a DeleteRecords response or a follower's report waits for (rule start-before-response).

A log directory has one write at a time, for all its partitions. Starts that move meanwhile share the next one.
"""

from collections.abc import Callable, Iterable
from functools import partial

from kstore.clock import Clock
from kstore.isolation import isolated
from kstore.log.dirs.background_work import LogStartsWork
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.log_dir import LogDir
from kstore.server.requests.disk_threads import DiskThreads, DiskWork

OnWritten = Callable[[LogDir], None]


class LogStarts:
    def __init__(self, logs: LogManager, threads: DiskThreads, clock: Clock) -> None:
        self._logs = logs
        self._threads = threads
        self._clock = clock
        # The directories with a write at work, each with the callbacks that wait for the next one.
        self._waiting: dict[LogDir, list[OnWritten]] = {}

    def store(self, logs: Iterable[PartitionLog], on_done: Callable[[], object]) -> None:
        """Calls `on_done` after one attempt for one or more logs. Their `stored_start_offset` shows the result."""
        left = dict.fromkeys(log.log_dir for log in logs)

        def on_written(log_dir: LogDir) -> None:
            del left[log_dir]
            if not left:
                on_done()

        for log_dir in left:
            if log_dir in self._waiting:
                self._waiting[log_dir].append(on_written)
            else:
                self._write(log_dir, [on_written])

    def _write(self, log_dir: LogDir, callbacks: list[OnWritten]) -> None:
        work = self._logs.begin_log_starts(log_dir)
        self._waiting[log_dir] = []
        self._threads.submit(DiskWork(work.run, partial(self._on_written, work, callbacks)), is_urgent=True)

    def _on_written(self, work: LogStartsWork, callbacks: list[OnWritten], _failure: BaseException | None) -> None:
        work.complete(self._clock.now_ms())
        for callback in callbacks:
            with isolated("%s: reporting log starts", work.log_dir.path):
                callback(work.log_dir)
        if waiting := self._waiting.pop(work.log_dir):
            self._write(work.log_dir, waiting)
