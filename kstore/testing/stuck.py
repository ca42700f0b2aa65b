"""Turns a hang of a broker in the test's own process into an error. A mock of `threading.Thread` can cause one."""

import sys
from collections.abc import Callable

from kstore._native.signals import uninterrupted
from kstore.errors import ClosedError
from kstore.testing.child.threads import Flag, start_thread

# A call is stuck if a single wait takes this long. On a busy machine, all its waits together may take longer.
STUCK_AFTER_S = 15.0
CHECKS = 15


class Watchdog:
    """Runs calls in another thread, so that the caller can give up."""

    def __init__(self) -> None:
        self._stuck: dict[str, Flag] = {}

    def run(self, name: str, call: Callable[[], object]) -> None:
        """Raises the error of `call`, or ClosedError. It fails at once while an earlier call of this name is stuck."""
        __tracebackhide__ = True
        earlier = self._stuck.get(name)
        if (earlier is not None and not earlier.is_set) or not uninterrupted(self._run, name, call):
            raise ClosedError(
                f"{name}() has made no progress for {STUCK_AFTER_S:g} s. The broker runs in the test's own process,"
                " where a mock of threads, clocks or asyncio may have broken it. With process=True, it runs in a child"
                " process, which mocks do not reach"
            )

    def _run(self, name: str, call: Callable[[], object]) -> bool:
        errors: list[BaseException] = []
        ended = Flag()

        def run() -> None:
            try:
                call()
            except BaseException as error:
                errors.append(error)
            ended.set()

        try:
            thread_id = start_thread(run)
        except RuntimeError:  # Python is exiting, or the system refuses a thread
            call()
            return True
        frame, checks = None, 0
        while not ended.wait(STUCK_AFTER_S / CHECKS):
            earlier, frame = frame, sys._current_frames().get(thread_id)
            checks = checks + 1 if frame is earlier else 0
            if checks == CHECKS:
                self._stuck[name] = ended
                return False
        if errors:
            raise errors.pop()
        return True
