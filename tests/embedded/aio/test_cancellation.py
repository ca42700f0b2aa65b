"""Programs that use all async classes, cancelled at their N-th suspension, for every N."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import count

import pytest

import kstore
from kstore.embedded.paths.memory_directory import discard, memory_directory


class Cancelled:
    """Awaits a coroutine, and cancels the task at the suspension with this number."""

    def __init__(self, coroutine, number):
        self._coroutine, self.left = coroutine, number

    def __await__(self):
        resume = partial(self._coroutine.send, None)
        while True:
            try:
                awaited = resume()
            except StopIteration:
                return
            self.left -= 1
            if self.left == 0:
                asyncio.current_task().cancel()
            try:
                resume = partial(self._coroutine.send, (yield awaited))
            except asyncio.CancelledError as error:
                resume = partial(self._coroutine.throw, error)


class Program:
    """It keeps all its objects, so that no garbage collection frees a lock."""

    def __init__(self, path):
        self.path, self.kept, self.appended, self.done = path, [], [], []

    async def log(self, **options):
        async with kstore.AsyncLog.open(self.path, wait_s=10, background=False, **options) as log:
            await self._write(log)
            await self._read(log)

    async def shared_log(self):
        await self.log(shared=True)

    async def store(self):
        async with kstore.AsyncLogStore.open(self.path, background=False) as store:
            self.kept.append(store)
            await store.create("log")
            await self._write(store.log("log"))
            async with kstore.AsyncLogStore.open(self.path, readonly=True) as reading:
                await self._read(reading.log("log"))

    async def _write(self, log):
        self.kept.append(log)
        self.appended.append(await log.append("one", key="key"))
        async with log.batch(linger_ms=60_000) as batch:
            batch.append("two")
            self.appended.append(1)
        await log.flush()

    async def _read(self, log):
        cursor = log.cursor(path=f"{self.path}/reader")
        for iterator in (log.read(), log.follow(0), cursor.follow()):
            assert [(await next_of(iterator)).offset for _ in range(2)] == [0, 1]
        await cursor.commit()
        assert await next_of(await (await log.table()).items()) == (b"key", b"one")
        async with log.queue(path=f"{self.path}/jobs") as queue:
            self.kept.append(jobs := queue.follow())
            for offset in range(2):
                async with await next_of(jobs) as job:
                    assert (job.offset, job.delivery_count) == (offset, 1)
                    await job.renew()
                    self.done.append(offset)
                    if offset:
                        await job.accept()

    def check(self):
        """The directory is free, no record is lost, and exactly the jobs that are not done are available."""
        with kstore.LogStore.open(self.path, background=False) as store:
            store.create("log", exist_ok=True)
            stored = [record.offset for record in store.log("log")]
            assert stored[: len(self.appended)] == self.appended
            with store.log("log").queue(path=f"{self.path}/jobs") as queue:
                assert self.done + [job.offset for job in list(queue)] == stored


async def next_of(iterator):
    """Goes on after a cancellation, like a program with a timeout."""
    try:
        return await anext(iterator)
    except asyncio.CancelledError:
        asyncio.current_task().uncancel()
        return await anext(iterator)


@pytest.mark.extended
@pytest.mark.parametrize("is_pool_full", [pytest.param(False, marks=pytest.mark.slow), True])
@pytest.mark.parametrize("use", [Program.log, Program.shared_log, Program.store])
def test_cancellation_at_any_suspension_leaves_nothing_behind(use, is_pool_full, request):
    request.addfinalizer(partial(discard, root := memory_directory()))

    async def run(number):
        loop, ended, program = asyncio.get_running_loop(), threading.Event(), Program(f"{root}/{number}")
        if is_pool_full:
            loop.set_default_executor(ThreadPoolExecutor(1))
            loop.run_in_executor(None, ended.wait)
        try:
            with suppress(asyncio.CancelledError):
                await (cancelled := Cancelled(use(program), number))
            program.check()
        finally:
            ended.set()
        return cancelled.left > 0

    assert next(number for number in count(1) if asyncio.run(run(number))) > 10


def test_waiting_tasks_open_in_their_order(request):
    request.addfinalizer(partial(discard, root := memory_directory()))

    async def add():
        async with kstore.AsyncLog.open(root, wait_s=None, background=False) as log:
            return await log.append("job")

    async def run():
        return await asyncio.gather(*(add() for _ in range(12)))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("kstore.embedded.process.waiting_line.RARE_RETRY_S", 600)
        assert asyncio.run(run()) == list(range(12))


def test_close_waits_for_earlier_acceptances(writer):
    async def run():
        queue = kstore.AsyncLog(writer).queue("jobs", flush=True)
        await asyncio.gather(*[job.accept() async for job in queue], queue.close())

    writer.extend(["job"] * 40)
    asyncio.run(run())
    assert writer.queue("jobs").offset == 40
