"""Stores the log starts that a DeleteRecords response or a follower's report waits for (rule start-before-response).

A log directory has one write at a time, for all partitions that wait. Starts that move meanwhile share the next one.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from kstore.clock import Clock
from kstore.common.isolation import log_failure
from kstore.log.dirs.background_work import LogStartsWork
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.log_dir import LogDir
from kstore.server.waiting.disk_threads import DiskThreads, DiskWork


class Waiter(NamedTuple):
    logs: list[PartitionLog]
    on_written: Callable[[LogDir], None]


class LogStarts:
    def __init__(self, logs: LogManager, threads: DiskThreads, clock: Clock) -> None:
        self._logs = logs
        self._threads = threads
        self._clock = clock
        # The directories with a write in progress, each with the callers that wait for the next one.
        self._waiting: dict[LogDir, list[Waiter]] = {}

    def store(self, logs: Iterable[PartitionLog], on_done: Callable[[], object]) -> None:
        """Calls `on_done` after one attempt for one or more logs. Their `stored_start_offset` shows the result."""
        left: defaultdict[LogDir, list[PartitionLog]] = defaultdict(list)
        for log in logs:
            left[log.log_dir].append(log)

        def on_written(log_dir: LogDir) -> None:
            del left[log_dir]
            if not left:
                on_done()

        for log_dir, its_logs in left.items():
            if log_dir in self._waiting:
                self._waiting[log_dir].append(Waiter(its_logs, on_written))
            else:
                self._write(log_dir, [Waiter(its_logs, on_written)])

    def _write(self, log_dir: LogDir, waiters: list[Waiter]) -> None:
        work = self._logs.begin_log_starts(log_dir, [log for each in waiters for log in each.logs])
        self._waiting[log_dir] = []
        self._threads.submit(DiskWork(work.run, partial(self._on_written, work, waiters)), is_urgent=True)

    def _on_written(self, work: LogStartsWork, waiters: list[Waiter], _failure: BaseException | None) -> None:
        work.complete(self._clock.now_ms())
        for each in waiters:
            try:
                each.on_written(work.log_dir)
            except Exception as error:
                log_failure(error, "%s: reporting log starts", work.log_dir.path)
        if waiting := self._waiting.pop(work.log_dir):
            self._write(work.log_dir, waiting)
