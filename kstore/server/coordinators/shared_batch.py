"""Writes that arrive while an earlier one is being replicated or flushed, and then go into the log as one batch.

The followers could not fetch them much earlier, and one batch costs each replica little more than one of the writes
would (group commit; CoordinatorRuntime.java does the same with a timer).
"""

from kstore.coordinator.writes import Write
from kstore.log.config import LogConfig

LARGEST_BYTES = 64 * 1024
# More than the fields of a record need beside its key and value.
RECORD_OVERHEAD = 32
BATCH_OVERHEAD = 128


class SharedBatch:
    """`since_ms` is the time of the first write. Its timeout counts from then."""

    __slots__ = ("_room", "since_ms", "writes")

    def __init__(self, config: LogConfig, monotonic_ms: int) -> None:
        # A write must not fail because of the others. Half of the limit leaves room for a codec that adds bytes.
        self._room = min(LARGEST_BYTES, config.max_message_bytes // 2, config.segment_bytes // 2) - BATCH_OVERHEAD
        self.since_ms = monotonic_ms
        self.writes: list[Write] = []

    def add(self, write: Write) -> bool:
        """False if the batch has no room for the write."""
        room = self._room
        for key, value in write.records:
            room -= RECORD_OVERHEAD + len(key) + len(value or b"")
        if room < 0:
            return False
        self._room = room
        self.writes.append(write)
        return True

    def refuse(self) -> None:
        for write in self.writes:
            write.refuse()
