"""Recurring jobs: each has a key, whose latest record is its next run.

Once the queue has started that run, any worker appends the following one with a conditional put, so only one of them
succeeds. Workers check this whenever they ask for a job. So the next run does not depend on how a run ends, or on the
survival of the worker that has taken it.
"""

import logging
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.encoder import NOT_BEFORE
from kstore.embedded.queues.counting import not_before_ms
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.table import Table
from kstore.errors import KafkaStorageError, KstoreError, OffsetConflictError

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)

KEY_PREFIX = "kstore.every."


@dataclass
class RecurringJob:
    key: str
    period_ms: int
    value: bytes
    # The time of the last run that this worker knows. Nothing has to be checked before then.
    due_ms: int = 0

    def is_waiting(self, now_ms: int) -> bool:
        """False if the run is due, or so far ahead that a wrong clock or a longer period must have set its time."""
        return now_ms < self.due_ms <= now_ms + 2 * self.period_ms


class Runs(Protocol):
    """The queue that hands out the runs."""

    def _has_started(self, offset: int) -> bool: ...
    def discard(self, *jobs: int) -> None: ...


class RecurringJobs:
    """Threads may share it, because the conditional put decides each race."""

    def __init__(self, source: Source, clock: Clock) -> None:
        self._source = source
        self._clock = clock
        self.jobs: dict[str, RecurringJob] = {}
        self._table: Table | None = None

    def forked(self) -> None:
        self._table = None

    def add(self, name: str, period_ms: int, value: bytes, runs: Runs) -> None:
        """Raises ValueError, and the errors of `Table.put`."""
        if self._source.leader_epoch() is None:
            raise ValueError(f"every() needs a log that is open for writing, but {self._source.path} is read-only")
        if 0 <= (retention_ms := self._source.retention_ms()) < period_ms:
            raise ValueError(f"retention_ms={retention_ms} would delete the next run within a period of {period_ms} ms")
        job = RecurringJob(KEY_PREFIX + name, period_ms, value)
        try:
            self._schedule(job, runs)
        except KafkaStorageError as error:
            self._warn(job, error)
        self.jobs[name] = job

    def schedule_due(self, runs: Runs) -> None:
        """The next call tries again after an error, because a full disk must not stop the workers that free it."""
        now_ms = self._clock.now_ms()
        for job in list(self.jobs.values()):
            if not job.is_waiting(now_ms):
                try:
                    self._schedule(job, runs)
                except (KstoreError, OSError, ValueError) as error:
                    self._warn(job, error)

    def _warn(self, job: RecurringJob, error: Exception) -> None:
        job.due_ms = 0
        line = "%s: the next run of %s is not appended yet: %s"
        _rarely.log((self._source.path, job.key), logging.WARNING, line, self._source.path, job.key, error)

    def _schedule(self, job: RecurringJob, runs: Runs) -> None:
        if (table := self._table) is None:
            table = self._table = Table(self._source)
        latest = table.latest(job.key)
        now_ms = int(self._clock.now_ms())
        job.due_ms = 0 if latest is None else not_before_ms(latest)
        if latest is not None and job.due_ms > now_ms and not job.is_waiting(now_ms):
            with suppress(ValueError):  # Another worker was faster.
                runs.discard(latest.offset)
        if latest is None or runs._has_started(latest.offset):
            due_ms = (now_ms // job.period_ms + 1) * job.period_ms
            if due_ms == job.due_ms:  # That run was discarded, or the clock was set back since it began.
                due_ms += job.period_ms
            with suppress(OffsetConflictError):  # Another worker was faster.
                table.put(job.key, job.value, replaces=latest, headers={NOT_BEFORE: str(due_ms)})
            job.due_ms = 0
