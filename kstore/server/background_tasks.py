"""The periodic tasks of a broker, with their intervals. The back end adds its own.

Each task is a method that decides on the event loop and uses threads only for disk work. A task that still runs when it
is due again is not started twice. A failed task is logged once, and runs again at its next time.
"""

import asyncio
import contextlib
import logging
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, TypeGuard

from kstore.common.isolation import isolated
from kstore.log.cleaner.cleaner import CleaningWork
from kstore.log.dirs.background_work import FlushWork, RetentionWork, Work
from kstore.log.dirs.space_check import SpaceCheck
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import LONG_MAX
from kstore.server.context import Context
from kstore.server.lazy_threads import LazyThreads
from kstore.server.metadata.backend import Periodic
from kstore.server.network.listener import SWEEP_MS, Listeners
from kstore.server.time_slices import TimeSlices
from kstore.server.waiting.disk_threads import DiskWork, resolve

if TYPE_CHECKING:
    from kstore.server.healing.healer import Healer
    from kstore.server.healing.scrub import Scrub
    from kstore.server.healing.settings import ScrubSettings

log = logging.getLogger(__name__)

LOG_TICK_MS = 500
EARLY_LOG_TICK_S = 0.05
SPACE_CHECK_MS = 500
# A directory without changes is measured only in one of so many checks, because each one wakes a thread.
IDLE_SPACE_CHECKS = 10
MOST_CLEANERS = 64
# Checkpoints and deletions that are completed in one turn of the event loop.
WORK_AT_ONCE = 256
CLEANER_CHECK_MS = 500
# Tasks wake at multiples of this time. A wake-up with cold caches costs more than most tasks, so they share one.
BEAT_MS = 250
SCRUB_RETRY_S = 60
# Beside a busy journal, background flushes pause for so many times as long as they have taken.
FLUSH_PAUSE_FACTOR, MAX_FLUSH_PAUSE_S = 3, 0.15
# After such a pause only so many begin at once, because a round waits behind their requests.
FLUSHES_BESIDE_JOURNAL = 4


def pause_ms(now_ms: float, interval_ms: int) -> float:
    """The time to the beat that is nearest to the end of the interval."""
    return interval_ms if interval_ms < BEAT_MS else round((now_ms + interval_ms) / BEAT_MS) * BEAT_MS - now_ms


def flushes_records(work: Work) -> TypeGuard[FlushWork]:
    return isinstance(work, FlushWork) and work.has_records


def has_deadline(work: Work) -> bool:
    """True for the flush of a log with `flush.ms`, which must not fall behind however many such logs there are."""
    return flushes_records(work) and work.log.config.flush_ms != LONG_MAX


def can_wait(work: Work) -> bool:
    """True for a flush that only shortens the next recovery."""
    if flushes_records(work):
        return not has_deadline(work) and not work.job.sealed
    return isinstance(work, FlushWork) and work.job.is_only_for_epochs


def space_checks(context: Context) -> list[SpaceCheck]:
    """The checks of `log.dirs` and of `metadata.log.dir`."""
    return [*context.replicas.logs.space_checks(), *context.backend.space_checks()]


class Tasks:
    def __init__(self, context: Context, listeners: Listeners, stop: Callable[[str], None]) -> None:
        """Prepares the tasks without starting them. `stop(reason)` is called when there is nothing left to serve."""
        self._context = context
        self._listeners = listeners
        self._stop = stop
        self._running: list[asyncio.Task[None]] = []
        # As many threads as there are cleanings, which log.cleaner.threads bounds; flushes have others.
        self._cleaners = LazyThreads("cleaner", MOST_CLEANERS)
        self._asleep: dict[asyncio.Task[None], None] = {}
        self._cleanings: set[asyncio.Task[None]] = set()
        # Logs whose retention has to read from the disk. Flushes do not wait for them.
        self._retentions: dict[PartitionLog, RetentionWork] = {}
        self._retaining: asyncio.Task[None] | None = None
        # Runs the flushes and syncs that one tick does not begin. The next tick does not wait for it.
        self._flushing: asyncio.Task[None] | None = None
        self._healer: Healer | None = None
        self._scrubs: list[Scrub] = []
        self._stopped = asyncio.Event()
        self._stopping = False
        self._space_checks = 0

    def start(self) -> None:
        context = self._context
        wanted: list[Periodic] = [
            (SWEEP_MS, self.sweep_connections),
            (LOG_TICK_MS, self.keep_up_with_logs),
            (SPACE_CHECK_MS, self.check_space),
        ]
        if context.config.log_cleaner_enable:  # this key cannot change at run time
            wanted.append((CLEANER_CHECK_MS, self.clean_logs))
        if context.tiering is not None:
            context.tiering.start()
            wanted.append((BEAT_MS, context.tiering.tend))
        if context.certificates is not None:
            wanted.append((context.certificates.CHECK_MS, context.certificates.check))
        for keeper in context.journals.keepers.values():
            context.start_task(keeper.tend())
            wanted.append((keeper.CHECK_MS, keeper.tend))
        wanted += context.backend.periodic_tasks()
        self._running = [context.loop.create_task(self._repeat(*each)) for each in wanted]

    async def stop(self) -> None:
        """Stops all tasks and waits for them, including their work in threads."""
        self._stopping = True
        self._stopped.set()
        self._context.replicas.logs.cleaner.stop()
        for task in self._asleep:
            task.cancel()
        if self._healer is not None:
            await self._healer.workers.stop()
        await asyncio.gather(*self._running, return_exceptions=True)
        await asyncio.gather(*self._cleanings, return_exceptions=True)
        await self._finish_rest()
        self._cleaners.shutdown()

    @property
    def healer(self) -> Healer:
        if self._healer is None:
            from kstore.server.healing.healer import Healer  # not needed at the start

            self._healer = Healer(self._context)
        return self._healer

    def start_scrubs(self, settings: ScrubSettings, *, at_once: bool = False) -> None:
        """Starts the scrub of each directory, unless it runs. With `at_once` each begins a round."""
        try:
            from kstore.server.healing.scrub import Scrub  # not needed at the start

            healer = self.healer
        except (ImportError, OSError) as error:  # An import needs a descriptor.
            log.warning("cannot start the scrub, trying again in %s s: %s", SCRUB_RETRY_S, error)
            asyncio.get_running_loop().call_later(SCRUB_RETRY_S, partial(self.start_scrubs, settings, at_once=at_once))
            return
        if not self._scrubs and not self._stopping:
            self._scrubs = [Scrub(self._context, healer, each, settings) for each in self._context.replicas.logs.dirs]
            for scrub in self._scrubs:
                healer.workers.start(scrub.run())
        for scrub in self._scrubs if at_once else ():
            scrub.start_now()

    async def sweep_connections(self) -> None:
        self._listeners.sweep()
        self._context.fetch_sessions.sweep(self._context.clock.monotonic_ms())

    async def keep_up_with_logs(self) -> None:
        """Tends the logs, and repeats that at short intervals while producers outrun a size limit."""
        await self.tend_logs()
        while self._context.replicas.logs.early_ticks and not self._stopping:
            await sleep(EARLY_LOG_TICK_S)
            await self.tend_logs()

    async def tend_logs(self) -> None:
        """Runs the flushes, checkpoints, retention and deletions that are due, and takes the partitions of failed
        directories offline."""
        replicas, clock = self._context.replicas, self._context.clock
        self._check_settings()
        due = replicas.logs.tick(clock.now_ms(), clock.monotonic_ms())
        slices = TimeSlices()
        # Flushes and syncs run at the same time. Other work keeps its order, because the checkpoints have one.
        syncs: list[Work] = [work for work in due if isinstance(work, FlushWork)]
        others = [work for work in due if not isinstance(work, FlushWork | RetentionWork)]
        running = self._start_work([*([others[:WORK_AT_ONCE]] if others else []), *([work] for work in syncs)])
        if replicas.logs.has_pending_flushes and self._flushing is None:
            self._flushing = self._context.loop.create_task(self._flush_rest())
        while replicas.logs.has_pending_retention and not self._stopping:
            await slices.give_way()
            self._check_settings()
            due += replicas.logs.continue_retention(clock.now_ms())
        self._retentions.update((work.log, work) for work in due if isinstance(work, RetentionWork))
        if self._retentions and self._retaining is None:
            self._retaining = self._context.loop.create_task(self._retain())
        await running
        for first in range(WORK_AT_ONCE, len(others), WORK_AT_ONCE):
            await self._start_work([others[first : first + WORK_AT_ONCE]])
        if self._stopping:
            return
        for path, topic_partitions in replicas.logs.take_failed_dirs().items():
            self._context.damage.failed_ms[path] = self._context.clock.now_ms()
            self._context.effects.deliver(replicas.take_offline(topic_partitions, f"log directory {path} has failed"))
            self._context.backend.on_log_dir_failure()
        for log_dir in replicas.logs.live_dirs:
            if log_dir.to_check:
                self.healer.check_requested(log_dir)
        self._context.log_dir_moves.resume()
        self._context.effects.end_turn()
        if not replicas.logs.live_dirs:
            self._stop("every log directory has failed")

    def _check_settings(self) -> None:
        """To be called right before each step that applies retention, because the process may have been paused."""
        self._context.replicas.logs.hold_retention(not self._context.backend.has_current_settings)

    async def check_space(self) -> None:
        """Finds disks that are full or have space again. It is a task of its own, because flushes may take long."""
        context = self._context
        has_space_again = False
        self._space_checks += 1
        for check in space_checks(context):
            if not check.is_urgent and self._space_checks % IDLE_SPACE_CHECKS:
                continue
            # Not one of the disk threads, because the watchdog would take the check for a waiting client.
            await context.loop.run_in_executor(None, check.run)
            has_space_again |= check.complete()
        full = [each.path for each in context.replicas.logs.dirs if each.space.is_full]
        context.damage.full_ms = {path: context.damage.full_ms.get(path, context.clock.now_ms()) for path in full}
        await context.backend.on_space_checked(has_space_again=has_space_again)

    async def run_work(self, work: list[Work]) -> None:
        await self._start_work([work])

    def _start_work(self, groups: list[list[Work]]) -> asyncio.Future[None]:
        """Runs each group in a disk thread, after all work that requests wait for. The future ends with the last."""
        done: asyncio.Future[None] = self._context.loop.create_future()
        remaining = len(groups)

        def complete(finished: list[Work], _error: BaseException | None) -> None:
            nonlocal remaining
            for work in finished:
                with isolated("completing %s", type(work).__name__):
                    work.complete(self._context.clock.now_ms())
                    if flushes_records(work):
                        self._tell_of_flush(work)
            remaining -= 1
            if not remaining:
                resolve(done, None)

        for group in groups:
            finished: list[Work] = []
            work = DiskWork(partial(self._run_group, group, finished), partial(complete, finished))
            self._context.disk_threads.submit(work, is_urgent=False, is_paced=not any(map(has_deadline, group)))
        if not groups:
            done.set_result(None)
        return done

    def _run_group(self, group: list[Work], finished: list[Work]) -> None:
        """Runs in a thread, and adds the work that has run to `finished`."""
        for work in group:
            # The next start finds what is left to delete. A flush has taken files from its log, so it has to run.
            if self._stopping and not flushes_records(work):
                continue
            with isolated("running %s", type(work).__name__):
                if flushes_records(work):
                    self._context.flusher.run_measured(work)
                else:
                    work.run()
                finished.append(work)

    async def _retain(self) -> None:
        """Runs the retention of the waiting logs, one after the other."""
        try:
            while self._retentions and not self._stopping:
                work = self._retentions.pop(next(iter(self._retentions)))
                with isolated("%s: retention", work.log.topic_partition):
                    await self._context.loop.run_in_executor(self._context.cold_reads, work.run)
                    work.complete(self._context.clock.now_ms())
        finally:
            self._retaining = None

    async def _flush_rest(self) -> None:
        """Runs the flushes and syncs that are due, as fast as the disk takes them beside the journals."""
        logs, slices, has_paused = self._context.replicas.logs, TimeSlices(), False
        try:
            while logs.has_pending_flushes and not self._stopping:
                if due := logs.continue_flushes(FLUSHES_BESIDE_JOURNAL if has_paused else None):
                    has_paused = await self._flush_beside_journals(due)
                else:
                    await slices.give_way()
        finally:
            self._flushing = None

    async def _flush_beside_journals(self, due: list[Work]) -> bool:
        """Leaves most of the time to the rounds that clients wait for. True if it has paused for them.

        Otherwise the minute's flush of thousands of logs takes all requests of a cloud volume, and fills the file
        system's own journal, which blocks each append.
        """
        journals, loop = self._context.journals, self._context.loop
        log_dirs = {work.log.log_dir for work in due if isinstance(work, FlushWork)}
        rounds, began_s = journals.count_rounds(log_dirs), loop.time()
        await self._start_work([[work] for work in due])
        if pauses := journals.count_rounds(log_dirs) != rounds and all(map(can_wait, due)):
            await sleep(min(FLUSH_PAUSE_FACTOR * (loop.time() - began_s), MAX_FLUSH_PAUSE_S))
        return pauses

    async def _finish_rest(self) -> None:
        """Waits for the retention and the flushes that run beside the ticks."""
        while tasks := [task for task in (self._retaining, self._flushing) if task is not None and not task.done()]:
            await asyncio.gather(*tasks, return_exceptions=True)

    def _tell_of_flush(self, work: FlushWork) -> None:
        """Advances the high watermark after a background flush, because `flush.messages` may have held it back."""
        partition = self._context.replicas.partitions.get(work.log.topic_partition)
        if partition is not None:
            self._context.effects.deliver(partition.on_flush())

    async def do_all_that_is_due(self) -> None:
        """Runs all due work on logs and waits for its end. For callers that have moved the clock."""
        await self.tend_logs()
        if self._context.tiering is not None:
            await self._context.tiering.run_all_rounds()
            await self.tend_logs()
        await self._finish_rest()
        await self._context.journals.retire_all()
        while True:
            await self.clean_logs()
            await self._context.backend.answer_cleaner()
            await self.clean_logs()
            if not self._cleanings:
                return
            await asyncio.wait(self._cleanings)  # Unlike `gather` it always yields, so ended tasks leave the set.

    async def clean_logs(self) -> None:
        """Starts as many cleanings as allowed. They run beside the other tasks."""
        cleaner, clock = self._context.replicas.logs.cleaner, self._context.clock
        while (work := cleaner.take(clock.now_ms(), clock.monotonic_ms())) is not None:
            self._start_cleaning(work)

    async def clean_now(self, cleaned: PartitionLog, take: Callable[[], CleaningWork | None]) -> None:
        """Runs the cleanings that `take` returns, each when no other cleaning of the log is in progress."""
        in_progress = self._context.replicas.logs.cleaner.in_progress
        while True:
            if cleaned in in_progress:
                await asyncio.wait(self._cleanings, return_when=asyncio.FIRST_COMPLETED)
            elif (work := take()) is not None:
                self._start_cleaning(work)
            else:
                return

    def _start_cleaning(self, work: CleaningWork) -> None:
        task = self._context.loop.create_task(self._clean(work))
        self._cleanings.add(task)
        task.add_done_callback(self._cleanings.discard)

    async def _clean(self, work: CleaningWork) -> None:
        """Compacts one log slice by slice, with pauses that keep to the configured I/O rate."""
        try:
            while not work.done:
                await self._context.loop.run_in_executor(self._cleaners, work.run)
                self._check_settings()
                work.complete(self._context.clock.now_ms(), self._context.clock.monotonic_ms())
                if work.pause_ms and not work.done:
                    with contextlib.suppress(asyncio.TimeoutError):
                        await asyncio.wait_for(self._stopped.wait(), work.pause_ms / 1000)
        except Exception as error:
            self._context.replicas.logs.cleaner.give_up(work, error)
        await self.clean_logs()

    async def _repeat(self, interval_ms: int, task: Callable[[], Awaitable[None]]) -> None:
        this = asyncio.current_task()
        assert this is not None
        said = ""
        while not self._stopping:
            self._asleep[this] = None
            await sleep(pause_ms(self._context.loop.time() * 1000, interval_ms) / 1000)
            self._asleep.pop(this, None)
            try:
                await task()
                said = ""
            except Exception as error:
                if repr(error) != said:  # log a repeated error only once
                    said = repr(error)
                    log.exception("%s failed", task.__name__)
