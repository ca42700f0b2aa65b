"""Queues for asyncio. Each call runs in a thread, because it may wait for another process or for the disk."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from time import monotonic
from types import TracebackType
from typing import Self

from kstore.embedded.aio.threads import Result, in_thread
from kstore.embedded.aio.waiting import deadline_after
from kstore.embedded.queues.queue import POLL_S, FailedJob, Job, JobRecord, Queue
from kstore.times import Duration, seconds_of


async def _despite_cancellation(future: "asyncio.Future[Result]") -> None:
    while not future.done():
        with suppress(asyncio.CancelledError):
            await asyncio.wait([future])


class AsyncJob(JobRecord):
    """A `Job` with `await` and `async with`. A cancellation within the block releases it."""

    __slots__ = ("_job",)

    def __init__(self, job: Job) -> None:
        self._job = job
        self.record, self.delivery_count = job.record, job.delivery_count

    async def accept(self) -> None:
        """The job is done."""
        await in_thread(self._job.accept)

    async def release(self, *, delay_s: Duration | None = None) -> None:
        """The job returns, like after `Job.release`."""
        await in_thread(self._job.release, delay_s=delay_s)

    async def reject(self) -> None:
        """The job fails without another delivery."""
        await in_thread(self._job.reject)

    async def renew(self) -> None:
        """Starts the time of `lock_s` again."""
        await in_thread(self._job.renew)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await asyncio.shield(in_thread(self._job.__exit__, kind, error, trace))


class AsyncQueue:
    """A `Queue` with `await` and `async for`, which any number of tasks share. Created by `AsyncLog.queue`."""

    def __init__(self, queue: Queue, wait_for_offset: Callable[[int], Awaitable[None]]) -> None:
        self._queue = queue
        self._wait_for_offset = wait_for_offset
        self.path = queue.path

    def __repr__(self) -> str:
        return f"<AsyncQueue of {self._queue!r}>"

    async def offset(self) -> int:
        """The queue needs no record below this offset."""
        return await in_thread(lambda: self._queue.offset)

    async def take(self, *, timeout_s: Duration | None = None) -> AsyncJob | None:
        """Waits for a job, like `Queue.take`. A cancelled call takes none."""
        deadline = deadline_after(seconds_of("timeout_s", timeout_s))
        while True:
            end_offset, job = await self._look_in_thread()
            if job is not None:
                return AsyncJob(job)
            if (left_s := deadline - monotonic()) <= 0:
                return None
            with suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, POLL_S)):
                    await self._wait_for_offset(end_offset)

    async def _look_in_thread(self) -> tuple[int, Job | None]:
        looking = asyncio.get_running_loop().run_in_executor(None, self._look)
        try:
            return await asyncio.shield(looking)
        except asyncio.CancelledError:
            await _despite_cancellation(looking)
            if looking.exception() is None and (job := looking.result()[1]) is not None:
                await _despite_cancellation(looking.get_loop().run_in_executor(None, job._take_back))
            raise

    def _look(self) -> tuple[int, Job | None]:
        return self._queue._log._bounds()[1], self._queue._take_now()

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return self.follow(timeout_s=0)

    async def follow(self, *, timeout_s: Duration | None = None) -> AsyncIterator[AsyncJob]:
        """Takes jobs and waits for more. It ends after `timeout_s` without one."""
        while (job := await self.take(timeout_s=timeout_s)) is not None:
            yield job

    async def failed(self) -> list[FailedJob]:
        """The jobs that were rejected or have used up their deliveries."""
        return await in_thread(self._queue.failed)

    async def put_back(self, *jobs: FailedJob | int) -> None:
        """Makes failed jobs available, like `Queue.put_back`."""
        await in_thread(self._queue.put_back, *jobs)

    async def discard(self, *jobs: FailedJob | int) -> None:
        """Removes jobs from the list of failed ones."""
        await in_thread(self._queue.discard, *jobs)

    async def skip_deleted(self) -> None:
        """Gives up the jobs below the start of the log."""
        await in_thread(self._queue.skip_deleted)

    async def reset(self, offset: int | None = None) -> None:
        """Makes all records from `offset` on new jobs, like `Queue.reset`."""
        await in_thread(self._queue.reset, offset)

    async def flush(self) -> None:
        """Makes the earlier calls survive a crash of the machine."""
        await in_thread(self._queue.flush)

    async def close(self) -> None:
        """The jobs that have not ended return to the queue."""
        await in_thread(self._queue.close)

    async def __aenter__(self) -> Self:
        await in_thread(self._queue._open)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
