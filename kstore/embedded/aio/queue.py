"""Queues for asyncio. Each call runs in a thread, because it may wait for another process or for the disk."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from time import monotonic
from types import TracebackType
from typing import Self
from weakref import WeakValueDictionary

from kstore.common.times import Duration, seconds_of
from kstore.embedded.aio.threads import Pool, Threads, readers
from kstore.embedded.aio.waiting import deadline_after
from kstore.embedded.message import Data
from kstore.embedded.process.closing import close_all
from kstore.embedded.queues.counting import DelayedJob, QueueCounts
from kstore.embedded.queues.queue import POLL_S, FailedJob, Job, JobRecord, Queue

# Calls that wait for an fsync at the same time share it.
CALLING_THREADS = 8


class AsyncJob(JobRecord):
    """A `Job` for asyncio. If the task is cancelled inside `async with job:`, the job is released.

    If you have called `AsyncQueue.stop` before, such a cancellation does not use up a delivery.
    """

    __slots__ = ("_job", "_queue", "_threads")

    def __init__(self, job: Job, queue: AsyncQueue) -> None:
        self._job, self._queue, self._threads = job, queue, queue._threads
        self.record, self.delivery_count = job.record, job.delivery_count

    async def accept(self) -> None:
        """Marks the job as done."""
        await self._threads.run_to_end(self._job.accept)

    async def release(self, *, delay_s: Duration | None = None, error: BaseException | str | None = None) -> None:
        """Returns the job to the queue for a retry, like `Job.release`."""
        await self._threads.run_to_end(partial(self._job.release, delay_s=delay_s, error=error))

    async def reject(self, error: BaseException | str | None = None) -> None:
        """Marks the job as failed, without a retry, like `Job.reject`."""
        await self._threads.run_to_end(partial(self._job.reject, error))

    async def renew(self) -> None:
        """Restarts the job's `lock_s` timeout, like `Job.renew`."""
        await self._threads.run(self._job.renew)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if isinstance(error, asyncio.CancelledError) and self._queue._queue._is_stopped:
            await self._threads.run_to_end(self._job._take_back)
        else:
            await self._threads.run_to_end(partial(self._job.__exit__, kind, error, trace))


class JobIterator(AsyncIterator[AsyncJob]):
    """An asynchronous generator would end at a cancellation or an error."""

    def __init__(self, take: Callable[[], Awaitable[AsyncJob | None]]) -> None:
        self._take = take
        self._has_ended = False

    async def __anext__(self) -> AsyncJob:
        if self._has_ended or (job := await self._take()) is None:
            self._has_ended = True
            raise StopAsyncIteration
        return job

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._has_ended = True


class AsyncQueue:
    """A `Queue` for asyncio. Created by `AsyncLog.queue`. Any number of tasks can share it."""

    def __init__(self, queue: Queue, wait_for_offset: Callable[[int], Awaitable[None]]) -> None:
        self._queue = queue
        self._wait_for_offset = wait_for_offset
        self.path = queue.path
        """The file in which the queue stores the state of its jobs."""
        # Takes have a thread of their own, so that idle tasks do not delay a renewal.
        self._taker, self._threads = Threads(Pool("take", 1)), Threads(Pool("queue", CALLING_THREADS))
        # The idle tasks of each loop wait in a line. Only the first one watches the log and polls the queue.
        self._lines: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakValueDictionary()
        # The jobs that the program holds, by offset. `stop` keeps them for `close`, even if their tasks end first.
        self._jobs: WeakValueDictionary[int, Job] = WeakValueDictionary()
        self._jobs_at_stop: list[Job] = []

    def __repr__(self) -> str:
        return f"<AsyncQueue of {self._queue!r}>"

    async def offset(self) -> int:
        """Returns the offset below which the queue needs no records, like `Queue.offset`."""
        return await self._threads.run(lambda: self._queue.offset)

    async def take(self, *, timeout_s: Duration | None = None) -> AsyncJob | None:
        """Waits for a job and returns it, like `Queue.take`. If the call is cancelled, it takes no job."""
        deadline = deadline_after(seconds_of("timeout_s", timeout_s))
        end_offset, job = await self._look_in_thread()
        if job is None and not self._is_over(deadline):
            job = await self._wait_in_line(end_offset, deadline)
        if job is None:
            return None
        self._jobs[job.offset] = job
        return AsyncJob(job, self)

    def _is_over(self, deadline: float) -> bool:
        return monotonic() >= deadline or self._queue._is_stopped

    async def _wait_in_line(self, end_offset: int, deadline: float) -> Job | None:
        line = self._lines.setdefault(asyncio.get_running_loop(), asyncio.Lock())
        is_first = not line.locked()
        try:
            async with asyncio.timeout(None if deadline == float("inf") else deadline - monotonic()):
                await line.acquire()
        except TimeoutError:
            return (await self._look_in_thread())[1]
        try:
            # The task before this one may have left more jobs, or have seen a `stop` or an error.
            end_offset, job = (end_offset, None) if is_first else await self._look_in_thread()
            while job is None and not self._is_over(deadline):
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(deadline - monotonic(), POLL_S)):
                        await self._wait_for_offset(end_offset)
                end_offset, job = await self._look_in_thread()
            return job
        finally:
            line.release()

    async def _look_in_thread(self) -> tuple[int, Job | None]:
        return await self._taker.run_to_end(self._look, lambda found: found[1]._take_back() if found[1] else None)

    def _look(self) -> tuple[int, Job | None]:
        return self._queue._source.bounds()[1], self._queue._take_now()

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return self.follow(timeout_s=0)

    def follow(self, *, timeout_s: Duration | None = None) -> AsyncIterator[AsyncJob]:
        """Iterates over the jobs, and waits when none is available. It stops if no job arrives for `timeout_s`.

        If a wait is cancelled, you can keep using the iterator.
        """
        return JobIterator(partial(self.take, timeout_s=seconds_of("timeout_s", timeout_s)))

    async def every(self, name: str, period_s: Duration, value: Data = None) -> None:
        """Makes a job recur, like `Queue.every`."""
        await self._threads.run(self._queue.every, name, period_s, value)

    def stop(self) -> None:
        """Ends all loops over this queue object once their running jobs are finished, like `Queue.stop`."""
        self._queue.stop()
        self._jobs_at_stop += self._running_jobs()

    def _running_jobs(self) -> list[Job]:
        held = (each() for each in self._jobs.valuerefs())  # This list is safe in any thread.
        return [job for job in held if job is not None and not job._lease.has_ended]

    async def counts(self) -> QueueCounts:
        """Counts the waiting, running, delayed and failed jobs, like `Queue.counts`."""
        return await readers.run(self._queue.counts)

    async def delayed(self) -> list[DelayedJob]:
        """Returns the jobs that are waiting for their `not_before` time or for a retry, like `Queue.delayed`."""
        return await readers.run(self._queue.delayed)

    async def failed(self) -> list[FailedJob]:
        """Returns the jobs that were rejected or have used up their deliveries, like `Queue.failed`."""
        return await readers.run(self._queue.failed)

    async def put_back(self, *jobs: FailedJob | int) -> None:
        """Returns failed jobs to the queue, like `Queue.put_back`."""
        await self._threads.run(self._queue.put_back, *jobs)

    async def discard(self, *jobs: FailedJob | DelayedJob | int) -> None:
        """Gives up failed, delayed or damaged jobs, like `Queue.discard`."""
        await self._threads.run(self._queue.discard, *jobs)

    async def skip_deleted(self) -> None:
        """Gives up the jobs whose records were deleted from the start of the log, like `Queue.skip_deleted`."""
        await self._threads.run(self._queue.skip_deleted)

    async def reset(self, offset: int | None = None) -> None:
        """Turns all records from `offset` on into new jobs, like `Queue.reset`."""
        await self._threads.run(self._queue.reset, offset)

    async def flush(self) -> None:
        """Makes all earlier changes durable, like `Queue.flush`."""
        await self._threads.run(self._queue.flush)

    async def close(self) -> None:
        """Closes this queue object. Unfinished jobs that it has handed out return to the queue. If you have called
        `stop` before, this does not use up a delivery.
        """
        jobs = {*self._jobs_at_stop, *self._running_jobs()} if self._queue._is_stopped else set()
        await self._threads.close_after(partial(close_all, [*(job._take_back for job in jobs), self._queue.close]))

    async def __aenter__(self) -> Self:
        await self._threads.run_to_end(self._queue._open)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
