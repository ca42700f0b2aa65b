"""Thread pools on a system that refuses more threads."""

import asyncio
import sys
import threading

import pytest

from kstore.server.lazy_threads import LazyThreads
from kstore.server.waiting.disk_threads import THREADS, DiskThreads
from tests.judge.java import wait_until


def refuse_threads(monkeypatch):
    def refuse(_thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)


def test_work_waits_for_a_busy_thread_if_no_other_starts(monkeypatch, caplog):
    threads, release = LazyThreads("test", 4), threading.Event()
    threads.submit(release.wait, 30)
    refuse_threads(monkeypatch)
    waiting = [threads.submit(threading.current_thread) for _ in range(3)]
    release.set()
    assert {future.result(30).name for future in waiting} == {"test_0"}
    assert caplog.text.count("cannot start a test thread") == 1
    threads.close()


def test_disk_work_ends_if_no_thread_starts(monkeypatch):
    async def work():
        threads, done = DiskThreads(asyncio.get_running_loop()), []
        await asyncio.gather(*(threads.run(lambda: done.append(1)) for _ in range(2 * THREADS)))
        with pytest.raises(ZeroDivisionError):
            await threads.run(lambda: 1 / 0)
        await threads.close()
        return len(done)

    refuse_threads(monkeypatch)
    assert asyncio.run(asyncio.wait_for(work(), 30)) == 2 * THREADS


def test_close_cancels_queued_and_later_work():
    threads, release, done = LazyThreads("test", 1), threading.Event(), []
    threads.submit(release.wait, 30)
    queued, ended = threads.submit(done.append, 1), threading.Event()
    queued.add_done_callback(lambda _: ended.set())
    threads.close()
    release.set()
    assert ended.wait(30)
    assert queued.cancelled()
    assert threads.submit(done.append, 2).cancelled()
    assert done == []


def test_thread_that_has_waited_least_gets_the_work():
    threads, together = LazyThreads("test", 4), threading.Barrier(4)
    for future in [threads.submit(together.wait, 30) for _ in range(4)]:
        future.result(30)
    names = set()
    for _ in range(8):
        wait_until(lambda: len(threads._queue._bells) == 4, timeout=30, what="four waiting threads")
        names.add(threads.submit(threading.current_thread).result(30).name)
    assert len(names) == 1
    threads.close()


def test_no_work_waits_while_a_thread_is_free():
    """Each round needs all threads at once, and begins while some of them are still on their way to sleep."""
    threads, together = LazyThreads("test", 4), threading.Barrier(4)
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        for _ in range(300):
            for future in [threads.submit(together.wait, 30) for _ in range(4)]:
                future.result(30)
    finally:
        sys.setswitchinterval(interval_s)
        threads.close()


def test_close_ends_all_threads():
    threads, together = LazyThreads("test", 4), threading.Barrier(4)
    futures = [threads.submit(lambda: (together.wait(30), threading.current_thread())) for _ in range(4)]
    started = [future.result(30)[1] for future in futures]
    threads.close()
    wait_until(lambda: not any(thread.is_alive() for thread in started), timeout=30, what="the end of the threads")
