"""Recurring jobs: each has a key, whose latest record is its next run.

Once the queue has started that run, any worker appends the following one with a conditional put, so only one of them
succeeds. The worker that takes the run does so at once, and the others check it while they ask for jobs. So the next
run does not depend on how a run ends, or on the survival of the worker that has taken it.

The queue's file notes the offset of each run. If retention deletes a waiting one during a long pause, the queue
therefore knows that no other job is lost, and the series appends that run again.
"""

import logging
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic
from typing import Protocol
from zlib import crc32

from kstore._native.batches.record import Record
from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.encoder import NOT_BEFORE, bytes_of
from kstore.embedded.queues.counting import not_before_ms
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.table import Table
from kstore.errors import KafkaStorageError, KstoreError, OffsetConflictError

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)

KEY_PREFIX = "kstore.every."
# A worker that always finds a job looks so often for runs that other workers have started.
CHECK_S = 0.1


@dataclass
class RecurringJob:
    key: bytes
    period_ms: int
    value: bytes
    # The time of the last run that this worker knows. Nothing has to be checked before then.
    due_ms: int = 0
    # The offset of that run, or None if the log has to be asked for it.
    offset: int | None = None

    @property
    def series(self) -> int:
        return crc32(self.key) >> 1

    def is_waiting(self, now_ms: int) -> bool:
        """False if the run is due, or so far ahead that a wrong clock or a longer period must have set its time."""
        return now_ms < self.due_ms <= now_ms + 2 * self.period_ms


class Runs(Protocol):
    """The queue that hands out the runs."""

    def _started(self, offsets: Iterable[int]) -> set[int]: ...
    def _note_run(self, offset: int, series: int) -> None: ...
    def _has_missed_run(self, series: int) -> bool: ...
    def discard(self, *jobs: int) -> None: ...


class RecurringJobs:
    """Threads may share it, because the conditional put decides each race."""

    def __init__(self, source: Source, clock: Clock) -> None:
        self._source = source
        self._clock = clock
        self.jobs: dict[bytes | None, RecurringJob] = {}
        self._next_check_s = 0.0
        self._table: Table | None = None

    def forked(self) -> None:
        self._table = None

    def add(self, name: str, period_ms: int, value: bytes, runs: Runs) -> None:
        """Raises ValueError, and the errors of `Table.put`."""
        if self._source.leader_epoch() is None:
            raise ValueError(f"every() needs a log that is open for writing, but {self._source.path} is read-only")
        if 0 <= (retention_ms := self._source.retention_ms()) < period_ms:
            raise ValueError(f"retention_ms={retention_ms} would delete the next run within a period of {period_ms} ms")
        job = RecurringJob(bytes_of("name", KEY_PREFIX + name) or b"", period_ms, value)
        try:
            self._schedule(job, runs, is_new=True)
        except KafkaStorageError as error:
            self._warn(job, error)
        self.jobs[job.key] = job

    def on_take(self, record: Record | None, runs: Runs) -> None:
        """`record` is the job that the worker has got. A later call tries again after an error, because a full disk
        must not stop the workers that free it."""
        if record is None or monotonic() >= self._next_check_s:
            self._next_check_s = monotonic() + CHECK_S
            jobs = self._outdated(runs)
        elif (own := self.jobs.get(record.key)) is not None:
            jobs = [own]
        else:
            return
        for job in jobs:
            try:
                self._schedule(job, runs)
            except (KstoreError, OSError, ValueError) as error:
                self._warn(job, error)

    def _outdated(self, runs: Runs) -> list[RecurringJob]:
        """The series that may need a next run."""
        now_ms = self._clock.now_ms()
        due = [job for job in list(self.jobs.values()) if not job.is_waiting(now_ms)]
        known = [job.offset for job in due if job.offset is not None and job.due_ms <= now_ms]
        waiting: set[int] = set()
        with suppress(KstoreError, OSError):  # `_schedule` meets the error too.
            waiting = set(known) - runs._started(known) if known else waiting
        return [job for job in due if job.offset not in waiting]

    def _warn(self, job: RecurringJob, error: Exception) -> None:
        job.due_ms, job.offset = 0, None
        line, path = "%s: the next run of %s is not appended yet: %s", self._source.path
        _rarely.log((path, job.key), logging.WARNING, line, path, job.key.decode(), error)

    def _schedule(self, job: RecurringJob, runs: Runs, *, is_new: bool = False) -> None:
        if (table := self._table) is None:
            table = self._table = Table(self._source)
        latest = table.latest(job.key)
        now_ms = int(self._clock.now_ms())
        job.due_ms, job.offset = (0, None) if latest is None else (not_before_ms(latest), latest.offset)
        if latest is not None and job.due_ms > now_ms and not job.is_waiting(now_ms):
            with suppress(ValueError):  # Another worker was faster.
                runs.discard(latest.offset)
        if latest is not None and not runs._started([latest.offset]):
            runs._note_run(latest.offset, job.series)
            return
        is_missed = latest is None and runs._has_missed_run(job.series)
        due_ms = (now_ms // job.period_ms + (not is_missed)) * job.period_ms
        # That run was discarded, or the clock was set back since it began. A series that begins again needs it.
        if due_ms == job.due_ms and not is_new:
            due_ms += job.period_ms
        job.due_ms, job.offset = 0, None
        with suppress(OffsetConflictError):  # Another worker was faster.
            offset = table.put(job.key, job.value, replaces=latest, headers={NOT_BEFORE: str(due_ms)})
            runs._note_run(offset, job.series)
            job.due_ms, job.offset = due_ms, offset
