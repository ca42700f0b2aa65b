"""Starts the writeback of each log directory, and lets writers wait for it (rule largest-writer-waits)."""

import asyncio
from collections.abc import Sequence
from functools import partial

from kstore._native.system import calls
from kstore.common.isolation import isolated
from kstore.log.storage.back_pressure import Resume
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.writeback import Writeback
from kstore.server.waiting.disk_threads import resolve

CHECK_S = 0.005


class HeldWriters:
    def __init__(self, loop: asyncio.AbstractEventLoop, log_dirs: Sequence[LogDir]) -> None:
        self._loop = loop
        self.writebacks: dict[LogDir, Writeback] = {}
        for log_dir in log_dirs:
            dirty_bytes = partial(calls.background_dirty_bytes, log_dir.path, directories=len(log_dirs))
            log_dir.writeback = self.writebacks[log_dir] = Writeback(dirty_bytes, log_dir.fail)
        self.holds = 0
        self._watched: set[Writeback] = set()

    @property
    def has_waiters(self) -> bool:
        return bool(self._watched)

    def hold(self, log_dir: LogDir, writer: object, resume: Resume) -> bool:
        """False if the writer may continue now. Otherwise `resume` is called later."""
        writeback = log_dir.writeback  # None after the deletion of a partition
        if writeback is None or not writeback.writers.must_wait(writer):
            return False
        self.holds += 1
        writeback.writers.hold(writer, resume)
        if writeback not in self._watched:
            self._watched.add(writeback)
            self._loop.call_later(CHECK_S, self._release, writeback)
        return True

    async def pay(self, log_dir: LogDir, writer: object, size: int) -> None:
        """Charges an append of a task, which waits if it has to."""
        resumed: asyncio.Future[None] = self._loop.create_future()
        if log_dir.charge(writer, size) and self.hold(log_dir, writer, partial(resolve, resumed, None)):
            await resumed

    def close(self) -> None:
        """Ends the writeback. All writers continue soon."""
        for writeback in self.writebacks.values():
            writeback.close()

    def _release(self, writeback: Writeback) -> None:
        for resume in writeback.release_writers():
            with isolated("resuming a writer"):
                resume()
        if writeback.writers.held_writers:
            self._loop.call_later(CHECK_S, self._release, writeback)
        else:
            self._watched.remove(writeback)
