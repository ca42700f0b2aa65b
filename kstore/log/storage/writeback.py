"""Writes the appended records of one log directory to the disk evenly, in a thread (rule even-writeback).

Linux alone collects dirty pages, and then writes all at once. An append then waits for locked pages and for the
journal, behind a full queue of the disk. Here the queue has one short step at a time. This makes nothing durable.

The steps are in `_native/storage/writeback.pyx`. The thread returns to Python once in each period.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import pairwise
from threading import Thread
from typing import override

from kstore._native.storage.writeback import PIECE_BYTES, WritebackCore
from kstore.common.isolation import isolated
from kstore.log.storage.back_pressure import BackPressure, Resume
from kstore.model import LONG_MAX

logger = logging.getLogger(__name__)

# The thread wakes up for this much, or for the next period.
WAKE_BYTES = 1 << 20
PERIOD_S = 1.0
# A fast disk keeps the pieces of so many periods. The thread ends after as many without a new piece.
KEPT_PERIODS = 5
# The kept backlog stays below this part of the limit, so that it holds no writer back.
KEPT_PART = 0.25
# The backlog stays below this part of the amount at which the kernel begins to write.
BACKLOG_PART = 0.75
MIN_BACKLOG_BYTES = 16 << 20
LIMIT_CHECK_S = 10.0
# Short steps keep up with the load if the disk completes so many in a period.
SHORT_STEPS_PER_PERIOD = 25


def count_steady_bytes(added: Sequence[int]) -> int:
    """The bytes that the load of the quietest period adds in all periods. `added` has a running total for each.

    They reduce the kept backlog. Otherwise a heavy load would keep it full, and the kernel would write it all at once
    each time that the files have been dirty for `vm.dirty_expire_centisecs`.
    """
    return len(added) * min(later - earlier for earlier, later in pairwise(added))


class Writeback(WritebackCore):
    """Appends to a congested disk are charged to `writers`. Only the owner of the logs calls `release_writers`."""

    def __init__(self, dirty_bytes: Callable[[], int], on_error: Callable[[str, OSError], object]) -> None:
        """`dirty_bytes` returns the kernel's limit. `on_error` gets a lost write, before any flush of its file ends."""
        self.writers = BackPressure()
        self.limit_bytes = MIN_BACKLOG_BYTES
        # True beside a journal. Its rounds wait behind a step, and responses wait for the rounds.
        self.has_short_steps = False
        self._dirty_bytes = dirty_bytes
        self._on_error = on_error
        self._limit_due_s = 0.0
        # `removed_bytes` at the last `release_writers`.
        self._credited_bytes = 0

    def release_writers(self) -> list[Resume]:
        removed_bytes, backlog_bytes = self.removed_bytes, self.backlog_bytes
        written, self._credited_bytes = removed_bytes - self._credited_bytes, removed_bytes
        if backlog_bytes < self.limit_bytes // 2:
            return self.writers.release_all()
        return self.writers.release(written=written, room=self.limit_bytes - backlog_bytes)

    @override
    def _start_thread(self) -> bool:
        try:
            Thread(target=self._run, name="writeback", daemon=True).start()
        except RuntimeError:  # the system allows no further thread
            return False
        return True

    # --- in the thread ---

    def _run(self) -> None:
        # `added_bytes` at the start of each of the last periods.
        added = deque(KEPT_PERIODS * [self.removed_bytes], maxlen=KEPT_PERIODS)
        while not self.should_thread_end(is_idle=added[0] == self.added_bytes):
            with isolated("reading the limit of dirty pages"):
                self._update_limit()
            with isolated("writing back records"):
                self.write_for(
                    PERIOD_S,
                    old_bytes=added[0],
                    steady_bytes=count_steady_bytes(added),
                    max_kept_bytes=int(KEPT_PART * self.limit_bytes),
                    wake_bytes=WAKE_BYTES,
                    max_step_bytes=self.max_step_bytes(added[-1] - added[-2]),
                )
            added.append(self.added_bytes)

    def max_step_bytes(self, period_bytes: int) -> int:
        """The limit of a step, after a period that has added `period_bytes`."""
        if not self.has_short_steps or self.is_congested:
            return LONG_MAX
        return PIECE_BYTES * max(1, period_bytes // SHORT_STEPS_PER_PERIOD // PIECE_BYTES)

    def _update_limit(self) -> None:
        if time.monotonic() >= self._limit_due_s:
            self._limit_due_s = time.monotonic() + LIMIT_CHECK_S
            self.limit_bytes = max(MIN_BACKLOG_BYTES, int(BACKLOG_PART * self._dirty_bytes()))

    @override
    def _on_lost_page(self, error: OSError) -> None:
        self._on_error("writing back records", error)

    @override
    def _on_missing_call(self, error: OSError) -> None:
        logger.info("the kernel alone writes back records: sync_file_range of %s: %s", error.filename, error.strerror)
