"""Background work of the disk threads is paced by its CPU time."""

import asyncio
import time
from functools import partial

import pytest

from kstore.server.waiting import disk_threads
from kstore.server.waiting.disk_threads import (
    BACKGROUND_SHARE,
    BACKGROUND_THREADS,
    CATCH_UP_S,
    MAX_COST_S,
    BackgroundPace,
    DiskThreads,
    DiskWork,
)

COST_S = 0.001


def pace_after(cpu_s: float) -> BackgroundPace:
    pace = BackgroundPace()
    for _ in range(100):
        pace.on_done(cpu_s)
    return pace


def starts_in_a_second(pace: BackgroundPace) -> int:
    """After a long pause, and with timers that are late by up to a millisecond."""
    count = 0
    for millisecond in range(1000):
        now_s = 1000 + millisecond / 1000
        while now_s >= pace.next_start_s:
            pace.on_start(now_s)
            count += 1
    return count


@pytest.mark.parametrize("cpu_s", [0.0001, 0.001, MAX_COST_S])
def test_background_work_gets_its_share_of_a_core(cpu_s: float) -> None:
    assert starts_in_a_second(pace_after(cpu_s)) * cpu_s == pytest.approx(BACKGROUND_SHARE, rel=0.02)


def test_flush_of_a_large_segment_does_not_hold_up_the_others() -> None:
    assert starts_in_a_second(pace_after(5)) == starts_in_a_second(pace_after(MAX_COST_S))


def compute() -> None:
    end_s = time.thread_time() + COST_S
    while time.thread_time() < end_s:
        pass


def test_close_waits_for_paced_work() -> None:
    ended: list[BaseException | None] = []
    count = BACKGROUND_THREADS + 30

    async def run() -> float:
        threads = DiskThreads(asyncio.get_running_loop())
        for _ in range(BACKGROUND_THREADS):
            await threads.run(compute, is_urgent=False)
        began_s = time.monotonic()
        for _ in range(count):
            threads.submit(DiskWork(compute, ended.append), is_urgent=False)
        await threads.close()
        return time.monotonic() - began_s

    assert asyncio.run(run()) > 0.9 * (count - 1) * COST_S / BACKGROUND_SHARE - CATCH_UP_S
    assert ended == [None] * count


def test_urgent_work_does_not_wait_for_the_pace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_threads, "BACKGROUND_SHARE", 1e-9)
    order: list[str] = []

    async def run() -> None:
        threads = DiskThreads(asyncio.get_running_loop())
        for _ in range(2):
            await threads.run(compute, is_urgent=False)
        threads.submit(DiskWork(partial(order.append, "background"), lambda _error: None), is_urgent=False)
        await threads.run(partial(order.append, "urgent"))

    asyncio.run(run())
    assert order == ["urgent"]


def test_work_with_a_deadline_does_not_wait_for_the_pace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_threads, "BACKGROUND_SHARE", 1e-9)
    order: list[str] = []

    async def run() -> None:
        threads, done = DiskThreads(asyncio.get_running_loop()), asyncio.Semaphore(0)
        for _ in range(2):
            await threads.run(compute, is_urgent=False)
        threads.submit(DiskWork(partial(order.append, "paced"), lambda _error: None), is_urgent=False)
        for _ in range(2 * BACKGROUND_THREADS):
            work = DiskWork(partial(order.append, "deadline"), lambda _error: done.release())
            threads.submit(work, is_urgent=False, is_paced=False)
        for _ in range(2 * BACKGROUND_THREADS):
            await done.acquire()

    asyncio.run(run())
    assert order == 2 * BACKGROUND_THREADS * ["deadline"]
