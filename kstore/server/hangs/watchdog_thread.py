"""A thread with a second event loop, which runs while the broker's loop is stuck. The simulator replaces it."""

import asyncio
import logging
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress

from kstore._native.system import calls

log = logging.getLogger(__name__)

MAX_LINES = 100


class WatchdogThread:
    """Is created, started and stopped on the broker's event loop."""

    def __init__(self) -> None:
        self._broker_loop = asyncio.get_running_loop()
        self._broker_thread = threading.current_thread()
        # Log lines that wait for the broker's loop.
        self._lines: dict[logging.LogRecord, None] = {}
        self._cpu_clock = calls.cpu_clock_of(threading.get_ident())
        self._runner = asyncio.Runner(loop_factory=asyncio.SelectorEventLoop)
        self._thread = threading.Thread(target=self._serve, name="watchdog", daemon=True)
        self._has_ended = asyncio.Event()

    def loop_cpu_ns(self) -> int:
        """The CPU time of the broker's event loop."""
        return time.clock_gettime_ns(self._cpu_clock)

    def start(self, run: Callable[[], Coroutine[object, None, None]]) -> None:
        # A filter runs before the handler takes its lock, which a thread on a hung disk may hold.
        for handler in logging.getLogger().handlers:
            handler.addFilter(self._may_write)
        self._task = self._runner.get_loop().create_task(run())
        try:
            self._thread.start()
        except RuntimeError as error:
            log.warning("cannot start the watchdog thread, so a hung disk is not noticed: %s", error)

    async def stop(self) -> None:
        if self._thread.is_alive():
            self._task.get_loop().call_soon_threadsafe(self._task.cancel)
            await self._has_ended.wait()
        for handler in logging.getLogger().handlers:
            handler.removeFilter(self._may_write)

    def _may_write(self, record: logging.LogRecord) -> bool:
        """True if the calling thread may write this log line itself.

        The watchdog and ZooKeeper's client must not block on a hung disk. So their lines are handed to the broker's
        event loop, which writes them.
        """
        thread = threading.current_thread()
        if thread is self._broker_thread or not (thread is self._thread or record.name.startswith("kazoo")):
            return True
        if len(self._lines) < MAX_LINES and record not in self._lines:
            self._lines[record] = None
            self._broker_loop.call_soon_threadsafe(self._write, record)
        return False

    def _write(self, record: logging.LogRecord) -> None:
        logging.getLogger().handle(record)
        del self._lines[record]

    def _serve(self) -> None:
        try:
            with self._runner, suppress(asyncio.CancelledError):
                self._runner.get_loop().run_until_complete(self._task)
        finally:
            self._broker_loop.call_soon_threadsafe(self._has_ended.set)
