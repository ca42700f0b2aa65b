"""The thread that writes the rounds of one journal. `round_writer_core.pyx` has the path of each round."""

import asyncio
import os
from contextlib import ExitStack
from threading import Thread

from kstore.log.journal.journal import Journal
from kstore.server.waiting.flusher_core import FlusherCore
from kstore.server.waiting.round_writer_core import RoundWriterCore


class RoundWriter(RoundWriterCore):
    def __init__(self, journal: Journal, flusher: FlusherCore, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(journal, flusher, loop)
        self._loop = loop
        self._is_running = False

    def start(self) -> None:
        """Starts the thread, unless it runs. Raises OSError, and RuntimeError if the system allows no further one."""
        if self._is_running:
            return
        with ExitStack() as pipes:
            self._order_reader, self._order_writer = _open_pipe(pipes)
            self._report_reader, self._report_writer = _open_pipe(pipes)
            os.set_blocking(self._report_reader, False)
            Thread(target=self._run, name="journal", daemon=True).start()
            pipes.pop_all()
        self._is_running = True
        # The broker's own loop has a shorter way to the callback (`network/event_loop.py`).
        getattr(self._loop, "add_polled_reader", self._loop.add_reader)(self._report_reader, self.on_report)

    def stop(self) -> None:
        """Lets the thread exit after its current round, which is never completed."""
        if self._is_running:
            self._is_running = False
            getattr(self._loop, "remove_polled_reader", self._loop.remove_reader)(self._report_reader)
            self._stop_thread()

    def _run(self) -> None:
        self._write_rounds()
        for descriptor in (self._order_reader, self._order_writer, self._report_reader, self._report_writer):
            os.close(descriptor)


def _open_pipe(undo: ExitStack) -> tuple[int, int]:
    ends = os.pipe()
    for descriptor in ends:
        undo.callback(os.close, descriptor)
    return ends
