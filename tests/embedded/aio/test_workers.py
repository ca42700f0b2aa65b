"""Worker tasks while they are idle, and when they are shut down."""

import asyncio
from contextlib import nullcontext, suppress

import pytest

import kstore
from kstore.embedded.aio import waiting
from kstore.embedded.readonly import changes
from tests.embedded.logs import fill, open_log
from tests.embedded.programs import run_program


async def hang(queue, has_job):
    async with await queue.take():
        has_job.set()
        await asyncio.Event().wait()


async def hang_without_block(queue, has_job):
    job = await queue.take()
    has_job.set()
    await asyncio.Event().wait()
    await job.accept()


async def hang_in_child_task(queue, has_job):
    async with asyncio.TaskGroup() as group:
        group.create_task(hang(queue, has_job))


@pytest.mark.parametrize("worker", [hang, hang_without_block, hang_in_child_task])
@pytest.mark.parametrize("way", ["cancel and wait", "cancel", "leave it to asyncio.run"])
def test_job_that_is_cancelled_after_stop_keeps_its_delivery(writer, worker, way):
    async def deploy():
        async with kstore.AsyncLog(writer).queue("jobs", max_deliveries=1, retry_delay_s=60) as queue:
            task = asyncio.create_task(worker(queue, has_job := asyncio.Event()))
            await has_job.wait()
            queue.stop()
            if way.startswith("cancel"):
                task.cancel()
            if way.endswith("wait"):
                await asyncio.wait([task])

    fill(writer, 1)
    for _ in range(2):
        asyncio.run(deploy())
    assert writer.queue("jobs").take(timeout_s=0).delivery_count == 1


def test_timeout_after_stop_uses_up_a_delivery(writer):
    async def run():
        async with kstore.AsyncLog(writer).queue("jobs") as queue:
            with suppress(TimeoutError):
                async with await queue.take(), asyncio.timeout(0):
                    queue.stop()
                    await asyncio.Event().wait()

    fill(writer, 1)
    asyncio.run(run())
    assert writer.queue("jobs").take(timeout_s=0).delivery_count == 2


def test_only_one_idle_task_watches_the_log(writer):
    async def run():
        async def watch(offset):
            watching.append(offset)
            waits.put_nowait(len(watching))
            try:
                await log.wait(offset)
            finally:
                watching.pop()

        log, watching, waits = kstore.AsyncLog(writer), [], asyncio.Queue()
        async with log.queue("jobs") as queue:
            queue._wait_for_offset = watch
            tasks = [asyncio.create_task(queue.take()) for _ in range(5)]
            assert [await waits.get() for _ in range(2)] == [1, 1]
            assert await queue.take(timeout_s=0.01) is None
            tasks.pop(0).cancel()
            fill(writer, 3)
            jobs = [await task for task in tasks[:3]]
            queue.stop()
            return [job.offset for job in jobs], await tasks[3]

    assert asyncio.run(run()) == ([0, 1, 2], None)


@pytest.mark.parametrize("is_watched", [True, False])
def test_wait_in_a_quiet_log_skips_the_short_pauses_if_inotify_works(tmp_path, monkeypatch, is_watched):
    async def pause(_signal, timeout_s):
        """Takes no time. A record arrives after the pauses of one idle wait of a worker."""
        pauses_s.append(timeout_s)
        if sum(pauses_s) >= changes.LONGEST_PAUSE_S:
            log.append("job")

    pauses_s = []
    monkeypatch.setattr(waiting.Signal, "wait", pause)
    monkeypatch.setattr(waiting.changes, "waking", lambda *_: nullcontext(is_watched))
    with open_log(tmp_path, shared=True) as log:
        log._source._news_s -= 1
        asyncio.run(kstore.AsyncLog(log).wait(0))
    assert len(pauses_s) == (1 if is_watched else 7)


OUTLIVING_THREAD = """
import asyncio, sys, threading, kstore

async def work():
    threading.main_thread().join()
    async with kstore.AsyncLog.open(sys.argv[1]) as log, log.queue("jobs") as queue:
        await log.append("job")
        async for job in queue:
            async with job:
                print(job.value)

threading.Thread(target=asyncio.run, args=(work(),)).start()
"""


@pytest.mark.parametrize("first_line", ["", "from kstore import AsyncLog"])
def test_worker_in_a_thread_outlives_the_main_thread(tmp_path, first_line):
    assert run_program(first_line + OUTLIVING_THREAD, tmp_path).stdout == "b'job'\n"
