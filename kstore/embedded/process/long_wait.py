"""Warns of a wait for the lock of another process, because that one may be stopped, as by Ctrl-Z."""

import logging
from collections.abc import Callable
from contextlib import suppress
from sys import is_finalizing
from time import monotonic

from kstore._native.system import calls
from kstore.embedded.process.green_threads import has_green_threads
from kstore.embedded.process.late_logging import AT_ONCE
from kstore.embedded.process.threads import start_thread
from kstore.errors import FrozenThreadError, ReentrantCallError
from kstore.log.dirs.dir_lock import describe_process

logger = logging.getLogger(__name__)

WARN_AFTER_S, REPEAT_S = 5.0, 60.0
# A longer time between two refusals ends a wait.
GAP_S = 3.0


class LongWait:
    """All threads that wait for one lock share it."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._began_s = self._refused_s = self._warns_s = float("-inf")
        self._progress = 0

    def on_refused(
        self, find_holder: Callable[[], int | None], progress: int, *, only_if_stopped: bool = False
    ) -> None:
        """Another `progress` than at the last refusal shows that the lock was free in between."""
        now_s = monotonic()
        if now_s - self._refused_s > GAP_S or progress != self._progress:
            self._began_s, self._warns_s = now_s, now_s + WARN_AFTER_S
        self._refused_s, self._progress = now_s, progress
        if now_s < self._warns_s:
            return
        if is_finalizing():  # The holder may be a frozen thread of this process.
            raise FrozenThreadError
        pid = find_holder()
        if pid is not None and calls.is_stopped(pid):
            advice = f"It is stopped, as by Ctrl-Z: resume it with `kill -CONT {pid}`, or end it with `kill -9 {pid}`"
        elif only_if_stopped:
            return
        else:
            advice = "The wait ends when that process continues or exits"
        self._warns_s = now_s + REPEAT_S
        _warn(self._name, now_s - self._began_s, describe_process(pid), advice)


def _warn(*facts: object) -> None:
    """A thread logs it, because the caller has locks, for which a handler that appends may be waiting."""

    def warn() -> None:
        with suppress(ReentrantCallError):
            logger.warning("%s: has waited %d s for %s, which has its lock. %s", *facts, extra=AT_ONCE)

    with suppress(RuntimeError):
        if not has_green_threads() and start_thread("kstore-warn", warn, lambda: None) is not None:
            return
    warn()
