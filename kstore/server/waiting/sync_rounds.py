"""Decides when the logs of one directory get their next round of syncs (`sync_round.py`).

The fewer bytes a sync has, the more of the disk's requests it wastes. So a round waits for the one before it. Where the
disk is the limit, it also waits briefly for the producers that this one has answered. In a directory that uses its
journal, a round begins at once.
"""

import asyncio
import logging
from contextlib import suppress
from functools import partial

from kstore._native.log.journal import MAX_ENTRY_BYTES
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.storage.disk_space import KIB
from kstore.server.waiting.disk_threads import DiskThreads
from kstore.server.waiting.flush_choice import LARGE_ROUND_BYTES, FlushChoice
from kstore.server.waiting.flusher import Flusher
from kstore.server.waiting.round_writer import RoundWriter
from kstore.server.waiting.round_writer_core import POSTPONE_WRITEBACK_MS
from kstore.server.waiting.sync_round import SyncRound

logger = logging.getLogger(__name__)

# The same change is logged only once in this time.
QUIET_S = 600
CHANGES = {True: "large rounds now go only into the segments", False: "all rounds go through the journal again"}
# While the directory writes once, a log with up to the first size joins the journal at once. So small producers do not
# wait for a round of syncs. A log that has only the second size when that round begins joins the journal too.
TINY_BYTES, SMALL_BYTES = 2 * KIB, 12 * KIB
# A sync with so many bytes uses the disk well.
FULL_BYTES = 96 * KIB
# A round waits for this share of the bytes that were in flight. It stops waiting after a step in which none have come.
GATHERED_SHARE = 0.95
WAIT_STEP_S, MAX_WAIT_STEPS = 0.003, 8


class SyncRounds:
    def __init__(self, writer: RoundWriter, flusher: Flusher, threads: DiskThreads) -> None:
        self._journal, self._flusher, self._threads = writer.journal, flusher, threads
        self._loop = asyncio.get_running_loop()
        self.choice = FlushChoice()
        self._rarely = RateLimitedLogger(logger, QUIET_S)
        self._is_scheduled = False
        # The rounds that are running, and all that have begun.
        self._running = self.count = 0
        # The bytes that the next round waits for, and the timer of that wait.
        self._wanted_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self._journal.on_unsynced = self._schedule
        writer.on_large_round, writer.large_round_bytes = self._on_journal_round, LARGE_ROUND_BYTES // 2

    def _on_journal_round(self, size: int, stored_size: int, in_flight_bytes: list[int], seconds: float) -> None:
        self.choice.on_journal_write(stored_size, seconds)
        self.choice.on_journal_round(size, in_flight_bytes, seconds, self._loop.time())
        self._follow_choice()

    def _follow_choice(self) -> None:
        journal, writes_once = self._journal, self.choice.writes_once
        limits = (TINY_BYTES, SMALL_BYTES) if writes_once else (MAX_ENTRY_BYTES, MAX_ENTRY_BYTES)
        if limits != (journal.max_offered_bytes, journal.max_entry_bytes):
            journal.max_offered_bytes, journal.max_entry_bytes = limits
            self._rarely.log(writes_once, logging.INFO, "%s: %s", journal.log_dir.path, CHANGES[writes_once])
        with suppress(OSError):  # The import of lz4 needs a descriptor. The next round tries it again.
            journal.compress_from(LARGE_ROUND_BYTES // 2 if self.choice.compresses else None)

    def _schedule(self) -> None:
        """Looks at the waiting logs after the current turn of the event loop, so that its requests share a round."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._start_if_due)

    def _start_if_due(self) -> None:
        self._is_scheduled = False
        if not (logs := len(self._journal.unsynced)) or (self._running and self.choice.writes_once):
            return
        if self._journal.unsynced_bytes >= min(self._wanted_bytes, logs * FULL_BYTES):
            self._end_wait()
            self._start()

    def _start(self) -> None:
        logs, size = self._journal.take_unsynced()
        if not (jobs := self._flusher.begin_syncs(logs)):
            self.choice.on_sync_round(0, 0, 0, self._loop.time())
            self._follow_choice()
            return
        if (writeback := self._journal.log_dir.writeback) is not None:
            writeback.postpone(POSTPONE_WRITEBACK_MS)
        self._running += 1
        self.count += 1
        on_synced = partial(self._on_synced, len(logs), size)
        SyncRound(self._flusher, self._threads, jobs, on_synced).start()

    def _on_synced(self, logs: int, size: int) -> None:
        self._running -= 1
        waiting_bytes = self._journal.unsynced_bytes
        in_flight_bytes = size + waiting_bytes
        self.choice.on_sync_round(max(logs, len(self._journal.unsynced)), size, in_flight_bytes, self._loop.time())
        self._follow_choice()
        self._end_wait()
        if self.choice.writes_once and in_flight_bytes >= LARGE_ROUND_BYTES:
            self._wanted_bytes = int(GATHERED_SHARE * in_flight_bytes)
            self._timer = self._loop.call_later(WAIT_STEP_S, self._on_wait_step, 1, waiting_bytes)
        self._schedule()

    def _on_wait_step(self, step: int, earlier_bytes: int) -> None:
        if step < MAX_WAIT_STEPS and (waiting_bytes := self._journal.unsynced_bytes) > earlier_bytes:
            self._timer = self._loop.call_later(WAIT_STEP_S, self._on_wait_step, step + 1, waiting_bytes)
        else:
            self._end_wait()
            self._start_if_due()

    def _end_wait(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._wanted_bytes, self._timer = 0, None
