"""Computes the next results of an iterator on other cores, while its reader uses the current one.

A thread ends as soon as it finds no job, so an iterator that is abandoned keeps no thread. The reader does every job
that no thread has begun. So the iterator also works without threads: under gevent, at the exit, and after a fork.
"""

import os
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from sys import is_finalizing

from kstore.embedded.process.green_threads import has_green_threads
from kstore.embedded.process.threads import start_thread

# With fewer jobs a thread would run out of work while the reader does a job itself.
JOBS_PER_CORE = 2


class Job[Result]:
    """`work` must have no side effects, because it is repeated if it fails or if its thread is lost."""

    def __init__(self, work: Callable[[], Result], *, is_parallel: bool) -> None:
        self.work = work
        # False for work that mostly holds the GIL, which a thread would only make slower.
        self.is_parallel = is_parallel
        self.results: list[Result] = []
        self._pid = os.getpid()
        self._running = threading.Lock()

    def run_ahead(self) -> None:
        with self._running, suppress(Exception):  # The reader gets the error when it repeats the work.
            if not self.results:
                self.results.append(self.work())

    def finish(self) -> Result:
        if self._pid == os.getpid() and not is_finalizing():
            self.run_ahead()
        return self.results[0] if self.results else self.work()


class WorkAhead[Result]:
    def __init__(self, name: str, cores: int) -> None:
        self._name = name
        self._max_threads = 0 if has_green_threads() else cores - 1
        self._threads: list[threading.Thread] = []
        # The jobs whose results the reader has not got, and those of them that wait for a thread.
        self._jobs: deque[Job[Result]] = deque()
        self._waiting: deque[Job[Result]] = deque()

    def results(self, jobs: Iterator[Job[Result]]) -> Generator[Result]:
        """Yields the results in order. Only the reader advances `jobs`, whose error comes after the earlier results."""
        try:
            while True:
                try:
                    job = next(jobs, None)
                except Exception:
                    yield from self._finish_all_but(0)
                    raise
                if job is None:
                    break
                self._jobs.append(job)
                is_shared = job.is_parallel and self._max_threads > 0
                if is_shared:
                    self._share(job)
                yield from self._finish_all_but(JOBS_PER_CORE * (self._max_threads + 1) if is_shared else 0)
            yield from self._finish_all_but(0)
        finally:
            self._waiting.clear()

    def _share(self, job: Job[Result]) -> None:
        self._waiting.append(job)
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        if len(self._threads) < min(self._max_threads, len(self._jobs) - 1):
            with suppress(RuntimeError):  # The system allows no more threads.
                if thread := start_thread(self._name, self._run_all, self._waiting.clear):
                    self._threads.append(thread)

    def _finish_all_but(self, count: int) -> Iterator[Result]:
        while len(self._jobs) > count:
            job = self._jobs.popleft()
            while not job.results and self._run_one():
                pass
            yield job.finish()

    def _run_all(self) -> None:
        while self._run_one():
            pass

    def _run_one(self) -> bool:
        """False if no job is waiting."""
        try:
            job = self._waiting.popleft()
        except IndexError:
            return False
        job.run_ahead()
        return True
