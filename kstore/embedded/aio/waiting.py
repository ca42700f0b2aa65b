"""Waits for new records without a thread. A cancelled wait leaves nothing behind."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from time import monotonic

from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.readonly.changes import changes, pauses_s
from kstore.embedded.readonly.polling import PolledSource


class Signal:
    """Any thread can wake the task that has created it."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._woken = self._loop.create_future()

    def wake(self) -> None:
        with suppress(RuntimeError):  # the loop is closed, so nothing waits
            self._loop.call_soon_threadsafe(self._set)

    def _set(self) -> None:
        if not self._woken.done():
            self._woken.set_result(None)

    async def wait(self, timeout_s: float) -> None:
        await asyncio.wait([self._woken], timeout=None if timeout_s == float("inf") else timeout_s)
        if self._woken.done():
            self._woken = self._loop.create_future()


def deadline_after(timeout_s: float | None) -> float:
    return float("inf") if timeout_s is None else monotonic() + timeout_s


async def wait_in_log(source: PartitionSource, is_visible: Callable[[], bool], timeout_s: float | None) -> bool:
    """False after `timeout_s`. Raises ClosedError, UnknownTopicOrPartitionError."""
    deadline = deadline_after(timeout_s)
    while not source.host.call_locked(is_visible):
        if (left_s := deadline - monotonic()) <= 0:
            return False
        signal = Signal()
        forget = source.host.watch(source.partition, is_visible, signal.wake)
        try:
            source.host.check()  # from now on, closing it wakes the task
            await signal.wait(left_s)
        finally:
            forget()
        source.host.read(source.partition, source.bounds()[1], 0, wait=True)  # raises if the topic was deleted
    return True


async def wait_in_files(source: PolledSource, has_news: Callable[[], Awaitable[bool]], timeout_s: float | None) -> bool:
    """False after `timeout_s`."""
    deadline, pauses = deadline_after(timeout_s), pauses_s()
    while True:
        signal = Signal()
        with changes.waking(source.path, signal.wake) as is_watched:
            if await has_news():
                source.note_news()
                return True
            if (left_s := deadline - monotonic()) <= 0:
                return False
            await signal.wait(min(left_s, source.pause_s(pauses, is_watched)))
