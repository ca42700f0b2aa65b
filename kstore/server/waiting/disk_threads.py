"""The threads that wait for fsyncs in place of the event loop. docs/internals/disks.md lists the exceptions.

Work that an append or a response waits for is urgent. It starts before all other work, and has threads that the other
work cannot occupy. A network disk takes about as long for 16 simultaneous fsyncs as for one.

Other work is paced by its CPU time (`BackgroundPace`), unless it has a deadline. On a fast disk its threads hardly
wait, so 16 of them would take the cores and the GIL from the event loop for seconds, for example after thousands of
partitions were created.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from kstore.clock import Clock
from kstore.common.isolation import log_failure
from kstore.log.dirs.background_work import Work
from kstore.server.lazy_threads import LazyThreads

THREADS = 32
BACKGROUND_THREADS = 16
# The share of one core that background work may use.
BACKGROUND_SHARE = 0.5
# A piece of work counts with at most this CPU time. A longer one writes many pages, and needs no GIL meanwhile.
MAX_COST_S = 0.004
# The weight of the latest piece in the expected cost.
COST_WEIGHT = 0.25
# Starts may catch up by this time, because timers are late.
CATCH_UP_S = 0.002


def resolve[Result](future: asyncio.Future[Result], result: Result) -> None:
    if not future.done():
        future.set_result(result)


class ThreadWork(Protocol):
    """`run` is called in a thread, and then `on_done` on the event loop, with the exception of `run` if any."""

    @property
    def run(self) -> Callable[[], object]: ...
    @property
    def on_done(self) -> Callable[[BaseException | None], object]: ...


class DiskWork(NamedTuple):
    """ThreadWork made of two functions."""

    run: Callable[[], object]
    on_done: Callable[[BaseException | None], object]


class BackgroundPace:
    """Spreads the starts of background work. The longer a piece waits for the disk, the more run at the same time."""

    def __init__(self) -> None:
        self.next_start_s = 0.0
        self._cost_s = 0.0

    def on_start(self, now_s: float) -> None:
        self.next_start_s = max(self.next_start_s, now_s - CATCH_UP_S) + self._cost_s / BACKGROUND_SHARE

    def on_done(self, cpu_s: float) -> None:
        self._cost_s += COST_WEIGHT * (min(cpu_s, MAX_COST_S) - self._cost_s)


class DiskThreads:
    """Only the event loop calls the methods. A thread is started when all others are busy."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        # The broker's own loop has a shorter way back for urgent work (`network/event_loop.py`).
        self._hand_back_urgent = getattr(loop, "complete_threadsafe", loop.call_soon_threadsafe)
        self._threads = LazyThreads("disk", THREADS)
        self._urgent: deque[ThreadWork] = deque()
        self._background: deque[ThreadWork] = deque()
        # Background work with a deadline, which goes first and ignores the pace.
        self._unpaced: deque[ThreadWork] = deque()
        self._running = 0
        self._running_in_background = 0
        self._pace = BackgroundPace()
        self._pause: asyncio.TimerHandle | None = None
        self._idle: asyncio.Event | None = None
        self._is_closed = False

    @property
    def has_urgent_work(self) -> bool:
        """Any thread may ask."""
        return self._running > self._running_in_background

    @property
    def is_exhausted(self) -> bool:
        """True if urgent work would wait for a thread. Any thread may ask."""
        return self._running >= THREADS

    def submit(self, work: ThreadWork, *, is_urgent: bool, is_paced: bool = True) -> None:
        if self._is_closed:
            self._loop.call_soon(work.on_done, asyncio.CancelledError())
            return
        (self._urgent if is_urgent else self._background if is_paced else self._unpaced).append(work)
        self._start()

    async def run(self, function: Callable[[], object], *, is_urgent: bool = True, is_paced: bool = True) -> None:
        """Calls `function` in a thread, and raises its exception."""
        done: asyncio.Future[BaseException | None] = self._loop.create_future()
        self.submit(DiskWork(function, partial(resolve, done)), is_urgent=is_urgent, is_paced=is_paced)
        if (error := await done) is not None:
            raise error

    async def run_in_order(self, pieces: Sequence[Work], clock: Clock) -> None:
        """Runs and completes work of the logs that a request waits for."""
        for piece in pieces:
            await self.run(piece.run)
            piece.complete(clock.now_ms())

    async def close(self) -> None:
        """Waits for all work, because a file must not be closed during its fsync."""
        while self._running or self._background:
            self._idle = asyncio.Event()
            await self._idle.wait()
        self._is_closed = True
        self._threads.close()

    def _start(self) -> None:
        while self._running < THREADS:
            if self._urgent:
                work, is_background = self._urgent.popleft(), False
            elif self._running_in_background >= BACKGROUND_THREADS:
                return
            elif self._unpaced:
                work, is_background = self._unpaced.popleft(), True
            elif self._background and self._take_start():
                work, is_background = self._background.popleft(), True
            else:
                return
            self._running += 1
            self._running_in_background += is_background
            self._hand_over(work, is_background)

    def _take_start(self) -> bool:
        """True if the pace allows a start of background work now. Otherwise `_start` is called when it does."""
        now_s = self._loop.time()
        if now_s >= self._pace.next_start_s:
            self._pace.on_start(now_s)
            return True
        if self._pause is None:
            self._pause = self._loop.call_at(self._pace.next_start_s, self._end_pause)
        return False

    def _end_pause(self) -> None:
        self._pause = None
        self._start()

    def _hand_over(self, work: ThreadWork, is_background: bool) -> None:
        """The simulator replaces this method."""
        self._threads.start(partial(self._run, work, is_background))

    def _run(self, work: ThreadWork, is_background: bool) -> None:
        """Runs in a thread. Reading its CPU time is a system call, so urgent work is not timed."""
        failure, began_s = None, time.thread_time() if is_background else 0
        try:
            work.run()
        except BaseException as error:
            failure = error
        cpu_s = time.thread_time() - began_s if is_background else 0
        hand_back = self._loop.call_soon_threadsafe if is_background else self._hand_back_urgent
        try:
            hand_back(partial(self._on_done, work, is_background, failure, cpu_s))
        except RuntimeError:
            return  # The loop is closed, because the broker was stopped without waiting for its work.

    def _on_done(self, work: ThreadWork, is_background: bool, failure: BaseException | None, cpu_s: float = 0) -> None:
        if is_background:
            self._pace.on_done(cpu_s)
        self._running -= 1
        self._running_in_background -= is_background
        try:
            work.on_done(failure)
        except Exception as error:
            log_failure(error, "completing work of a disk thread")
        if self._urgent or self._background or self._unpaced:
            self._start()
        if self._idle is not None and not self._running:
            self._idle.set()
