"""Writes that arrive while an earlier one is being replicated or flushed, and then go into the log as one batch.

The followers could not fetch them much earlier, and one batch costs each replica little more than one of the writes
would (group commit; CoordinatorRuntime.java does the same with a timer).
"""

from itertools import chain

from kstore.coordinator.writes_core import Write
from kstore.log.config import LogConfig

LARGEST_BYTES = 64 * 1024
# More than the fields of a record need beside its key and value.
RECORD_OVERHEAD_BYTES = 32
BATCH_OVERHEAD_BYTES = 128


class SharedBatch:
    """Its writes have one timeout. A write at or after `closes_ms` needs another batch, so that none loses or gains
    more than a tenth of its own timeout."""

    __slots__ = ("_deadline_ms", "_room", "_timeout_ms", "closes_ms", "writes")

    def __init__(self, config: LogConfig, timeout_ms: int, monotonic_ms: int) -> None:
        # A write must not fail because of the others. Half of the limit leaves room for a codec that adds bytes.
        limit = min(LARGEST_BYTES, config.max_message_bytes // 2, config.segment_bytes // 2)
        self._room = limit - BATCH_OVERHEAD_BYTES
        self._timeout_ms = timeout_ms
        self._deadline_ms = monotonic_ms + timeout_ms
        self.closes_ms = monotonic_ms + timeout_ms // 10
        self.writes: list[Write] = []

    def timeout_left_ms(self, monotonic_ms: int) -> int:
        if monotonic_ms < self.closes_ms:
            return self._timeout_ms  # Timers of equal length are cheaper.
        return max(self._timeout_ms // 10, self._deadline_ms - monotonic_ms)

    def add(self, write: Write) -> bool:
        """False if the batch has no room for the write."""
        size = sum(map(len, filter(None, chain.from_iterable(write.records))))
        room = self._room - size - RECORD_OVERHEAD_BYTES * len(write.records)
        if room < 0:
            return False
        self._room = room
        self.writes.append(write)
        return True

    def refuse(self) -> None:
        for write in self.writes:
            write.refuse()
