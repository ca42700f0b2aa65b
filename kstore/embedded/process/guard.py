"""Refuses the use of closed objects, and of objects that were opened before a fork.

A forked child has the parent's objects, but not its threads or its directory locks. Its writes would mix with those of
the parent. Therefore such objects raise ForkedError in the child, and closing them there only closes the files.
"""

import logging
import os
import threading
from collections.abc import Callable
from typing import NoReturn, override
from weakref import WeakSet

from kstore._native.monitor import Monitor, after_fork, notice_fork
from kstore.embedded.process.threads import is_this_thread_awaited_by
from kstore.errors import ClosedError, ForkedError

_guards: WeakSet[Guard] = WeakSet()


class Guard(Monitor):
    """Refuses the use of an object after its close, after a fork, and after an interrupted change."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.refusal = None
        self.is_forked = False
        self._error_type = ClosedError
        _guards.add(self)

    def refuse(self) -> NoReturn:
        raise self._error_type(self.refusal)

    def check(self) -> None:
        """Raises ClosedError, or ForkedError in a child of the process that opened it."""
        notice_fork()
        if self.refusal is not None:
            self.refuse()

    def closed(self) -> None:
        """Refuses further use, and wakes the waiting threads."""
        if not self.is_forked:
            self.refusal = f"{self.name} is closed"
        self.notify_all()

    @override
    def run_to_end(self, function: Callable[[], object]) -> None:
        """A thread that the close waits for leaves the call to a new thread, because it would wait for itself."""
        if not self.is_forked and is_this_thread_awaited_by(self):
            threading.Thread(target=self._run_and_log, args=(function,), name="kstore-close", daemon=False).start()
        else:
            super().run_to_end(function)

    def _run_and_log(self, function: Callable[[], object]) -> None:
        try:
            self.run_to_end(function)
        except Exception:
            logging.getLogger(__name__).exception("%s: close failed", self.name)

    def forked(self) -> None:
        """Refuses further use in a forked child."""
        self.reset_lock()
        self.is_forked = True
        if self.refusal is None:
            self._error_type = ForkedError
            self.refusal = (
                f"{self.name} was opened by process {os.getppid()}, from which this one, {os.getpid()}, was forked:"
                " open it after the fork, in only one of the two"
            )


def _after_fork() -> None:
    for guard in list(_guards):
        guard.forked()


after_fork(_after_fork)
