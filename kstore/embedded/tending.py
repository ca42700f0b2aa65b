"""The background work of a log or a store: flush.ms, retention, compaction, deletions, checkpoints.

One thread at a time does it: the background thread, or a thread of the program in `tend`. The work is a row of changes
(`Monitor.run_change`), whose slow parts run without the lock. Between two changes it may be left at any time.
"""

import logging
import weakref
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from kstore._native.monitor import Monitor
from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.compacting import Compacting
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.threads import is_exiting, is_in_exit_hook, is_in_signal_handler, join, start_thread
from kstore.embedded.process.wakeup import Wakeup
from kstore.errors import KstoreError, ReentrantCallError
from kstore.log.cleaner import deleted_head
from kstore.log.dirs.background_work import FlushWork, Work
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.log.cleaner.cleaner import CleaningWork

logger = logging.getLogger(__name__)
_rarely = RateLimitedLogger(logger, seconds=24 * 3600)


# Interval of the background work, which is the precision of flush.ms, retention and checkpoints.
MAINTENANCE_INTERVAL_S = 1.0


def _never() -> bool:
    return False


class Tending(Guard):
    """The part of a host that does the background work."""

    def __init__(self, name: str, logs: LogManager, clock: Clock) -> None:
        Guard.__init__(self, name)
        self.clock = clock
        self.logs = logs
        self.before_background_work: Callable[[], object] = lambda: None
        self._has_appended = False
        # True once `tend` or `close` has done retention. The files of deleted segments then go at the close.
        self._has_retained = False
        # Held during the work. It is taken before the lock of the host.
        self._tender = Monitor()
        # The compaction that is under way. The next `tend` continues with it if this one is interrupted.
        self._cleaning: CleaningWork | None = None
        # True once compaction is left to the closing thread. That must not wait for the background thread to finish one
        # and log the result, because a logging handler may close its log while it holds its lock.
        self._is_closing = False

    def forked(self) -> None:
        super().forked()
        self._tender.reset_lock()

    def tend(self, *, is_background: bool = False) -> None:
        """Does the work that is due. For a call of the program, retention and a search of the cleaner always are.

        Before the first append the background thread compacts only logs with a time limit, because the directory may be
        a broker's, whose `log.cleaner.*` are not known here.
        """
        self._tend(is_background=is_background, is_limited=is_background and not self._has_appended)

    def remove_late_records(self) -> None:
        """Removes the deleted records whose deadline has passed (section 7 of docs/reference/promises.md).

        This comes before `close`, because a short-lived program ends before its background thread gets that far.
        After an error, the next close tries again.
        """
        self._is_closing = True
        try:
            if self.run_step(self._call_if_open, self._has_late_records) and not is_in_signal_handler():
                self._tend(is_background=False, is_limited=True)
        except KstoreError:
            pass  # A storage error is logged where it happens.
        except OSError as error:
            logger.warning("%s: failed to remove deleted records before closing: %s", self.name, error)

    def _has_late_records(self) -> bool:
        if not self.logs.has_cleaner:
            return False
        now_ms = self.clock.now_ms()
        return any(self.logs.cleaner.has_late_records(log, now_ms) for log in self.logs.logs.values())

    def _should_background_leave(self) -> bool:
        return self._is_closing or is_exiting()

    def _tend(self, *, is_background: bool, is_limited: bool) -> None:
        def tend() -> None:
            self.check_space()
            if not is_background:
                self.call_change(self._begin_retention)
            self._do_due_work()
            self._clean_all(take, self._should_background_leave if is_background else _never)

        def take() -> CleaningWork | None:
            if not self.logs.has_cleaner:
                return None
            return self.logs.cleaner.take(self.clock.now_ms(), self.clock.monotonic_ms(), only_with_max_lag=is_limited)

        self.check()
        if not self.logs.has_cleaner and self.call_change(self._awaits_trim):
            self._try_to_add_cleaner()
        if is_background:
            self.before_background_work()
            # The tending thread may join this one, when its signal handler closes the host.
            self._tender.run_if_free(tend)
        else:
            self._as_tender(tend)

    def _awaits_trim(self) -> bool:
        return any(deleted_head.due_ms(log) != LONG_MAX for log in self.logs.logs.values())

    def _try_to_add_cleaner(self) -> None:
        """If the cleaner cannot be imported now, a later `tend` or the next `open` adds it."""
        if is_exiting() or is_in_exit_hook() or is_in_signal_handler():
            return
        try:
            self.add_cleaner()
        except (ImportError, OSError) as error:
            line = "%s: deleted records stay in the first segment, because the cleaner cannot be imported: %s"
            _rarely.log(self.name, logging.WARNING, line, self.name, error)

    def add_cleaner(self) -> None:
        """Gives a single log the cleaner that it was opened without."""

    def run_due_work(self) -> None:
        """Does the work that is due, without compaction, which may take long. This also starts the intervals."""
        self._as_tender(self._do_due_work)

    def _as_tender[Result](self, function: Callable[[], Result]) -> Result:
        self.check_not_in_step()
        return self.run_unlocked(self._tender.run_locked, function)

    def call_change[Result](self, function: Callable[[], Result]) -> Result:
        return self.run_change(self._call_if_open, function)

    def _call_if_open[Result](self, function: Callable[[], Result]) -> Result:
        self.check()
        return function()

    def check_space(self) -> None:
        self.call_change(self._check_space)

    def _check_space(self) -> None:
        """Finds out whether the disk is full. A single log has no metadata to write, so only XFS needs a reserve."""
        for check in self.logs.space_checks(keeps_reserve=False):
            check.run()
            check.complete()

    def due(self) -> Sequence[Work]:
        """The work that is due. The lock is held."""
        return self.logs.tick(self.clock.now_ms(), self.clock.monotonic_ms())

    def _on_flushed(self, log: PartitionLog) -> None:
        """Called after a flush. The lock is held."""

    def _do_due_work(self) -> None:
        while self.call_change(lambda: self._do(self.due())):
            pass

    def _do(self, work: Sequence[Work]) -> bool:
        """True if more work may be due."""
        for piece in work:
            self.run_unlocked(piece.run)
            piece.complete(self.clock.now_ms())
            if isinstance(piece, FlushWork) and piece.has_records:
                self._on_flushed(piece.log)
        return bool(work) or self.logs.has_pending_retention or self.logs.has_pending_flushes

    # --- retention ---

    def _begin_retention(self) -> None:
        self._has_retained = True
        if self.logs.has_cleaner:
            self.logs.cleaner.end_rest()
        self.logs.begin_retention(self.logs.logs.values())

    def retain_soon(self) -> None:
        """Lets the next background work do retention, without its interval."""
        self.call_change(self._begin_retention)

    def _retain_all(self) -> None:
        """Does retention for `close`. The lock is held."""
        self._begin_retention()
        while self.logs.has_pending_retention:
            self._do(self.logs.continue_retention(self.clock.now_ms()))

    # --- compaction ---

    def _compact(self, compacting: Compacting) -> None:
        self._clean_all(compacting.take)
        if (error := compacting.error) is not None:
            raise error
        self.call_change(lambda: self._do(compacting.finish()))

    def _clean_all(self, take: Callable[[], CleaningWork | None], should_leave: Callable[[], bool] = _never) -> None:
        while not should_leave() and (work := self.call_change(lambda: self._take_cleaning(take))) is not None:
            interrupt = self.call_change(self._clean_slice)
            if interrupt is not None:
                raise interrupt
            if work.pause_ms and not work.done:
                self.wait_until(lambda: self.refusal or should_leave(), work.pause_ms / 1000)

    def on_exit(self) -> None:
        self.notify_all()

    def _take_cleaning(self, take: Callable[[], CleaningWork | None]) -> CleaningWork | None:
        if self._cleaning is None:
            self._cleaning = take()
        return self._cleaning

    def _clean_slice(self) -> BaseException | None:
        """Returns an interrupt of the slice. It ends only this cleaning, because a slice does not change the log."""
        work = self._cleaning
        if work is None:
            return None
        try:
            self.run_unlocked(work.run)
        except BaseException as interrupt:
            self._drop_cleaning()
            return interrupt
        try:
            work.complete(self.clock.now_ms(), self.clock.monotonic_ms())
        except ReentrantCallError:
            raise
        except Exception as error:
            self.logs.cleaner.give_up(work, error)
            work.done = True
        if work.done:
            self._cleaning = None
        return None

    def _drop_cleaning(self) -> None:
        work, self._cleaning = self._cleaning, None
        if work is not None:
            self.logs.cleaner.let_go(work)

    def _end_cleaning(self) -> None:
        """Ends the compaction that is under way. The cleaner is stopped, so only the steps of a swap are left."""
        while self._cleaning is not None:
            if (interrupt := self._clean_slice()) is not None:
                raise interrupt


class Tended(Protocol):
    name: str
    refusal: str | None

    @property
    def is_interrupted(self) -> bool: ...
    def tend(self, *, is_background: bool = False) -> None: ...
    def on_exit(self) -> None:
        """Lets the background work that is under way end soon."""


class MaintenanceThread:
    """Does the background work of a host. It has only a weak reference, so an unused host can be deleted."""

    def __init__(self, host: Tended) -> None:
        self._host = weakref.ref(host)
        self._stopping = Wakeup()
        self._thread = start_thread("kstore-tend", self._run, self._on_exit)

    def _run(self) -> None:
        while not self._stopping.wait(MAINTENANCE_INTERVAL_S):
            host = self._host()
            if host is None or host.refusal is not None:
                return
            try:
                host.tend(is_background=True)
            except Exception:
                if host.refusal is None or host.is_interrupted:
                    logger.exception("%s: background work failed", host.name)
            del host

    def _on_exit(self) -> None:
        self._stopping.set()
        if (host := self._host()) is not None:
            host.on_exit()

    def stop(self) -> None:
        self._stopping.set()
        join(self._thread)
