"""The logs that one kind of background work has to look at, so that it never visits idle logs (rule work-when-due).

A log gets onto the agenda when it changes (`LogCore.note_change`). It stays there until the work postpones it, so a
failed look is repeated. A postponed log returns at its next change, or at the time that the work has named.
"""

from collections.abc import Iterable, Mapping

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX, TopicPartition

# The wall clock counts as set if it has moved this far against the monotonic clock. All logs are then due, because the
# times to which they were postponed no longer hold.
CLOCK_STEP_MS = 500


class Agenda:
    """It belongs to the thread that owns the logs. It keeps only their names, so it keeps no deleted log alive."""

    __slots__ = ("_clock_offset_ms", "_dirs", "_due", "_earliest_ms", "_logs", "_postponed", "_watched")

    def __init__(self, logs: Mapping[TopicPartition, PartitionLog], dirs: Iterable[LogDir]) -> None:
        """`dirs` are the directories of all logs. The agenda reads both arguments again at each call."""
        self._logs = logs
        self._dirs = dirs
        self._watched: set[LogDir] = set()
        self._due: dict[TopicPartition, None] = {}
        # The wall-clock times of the postponed logs that have one. None of them is before `_earliest_ms`.
        self._postponed: dict[TopicPartition, int] = {}
        self._earliest_ms = LONG_MAX
        self._clock_offset_ms: int | None = None

    def due_logs(self, now_ms: int, monotonic_ms: int) -> list[PartitionLog]:
        """The logs to look at now. The first call returns all."""
        return self.due_and_gone(now_ms, monotonic_ms)[0]

    def due_and_gone(self, now_ms: int, monotonic_ms: int) -> tuple[list[PartitionLog], list[TopicPartition]]:
        """As `due_logs`, and also the partitions that were deleted or taken offline since the last call."""
        self._collect(now_ms, monotonic_ms)
        logs, gone = [], []
        for key in self._due:
            if (log := self._logs.get(key)) is not None:
                logs.append(log)
            else:
                gone.append(key)
        for key in gone:
            del self._due[key]
            self._postponed.pop(key, None)
        return logs, gone

    def _collect(self, now_ms: int, monotonic_ms: int) -> None:
        for log_dir in self._dirs:
            if log_dir not in self._watched:
                log_dir.change_readers.append(self._due)
                self._watched.add(log_dir)
            log_dir.collect_changes()
        offset_ms = now_ms - monotonic_ms
        if self._clock_offset_ms is None or abs(offset_ms - self._clock_offset_ms) > CLOCK_STEP_MS:
            self._due.update(dict.fromkeys(self._logs))
            self._clock_offset_ms = offset_ms
        if now_ms >= self._earliest_ms:
            for key in [key for key, until_ms in self._postponed.items() if until_ms <= now_ms]:
                self._due[key] = None
                del self._postponed[key]
            self._earliest_ms = min(self._postponed.values(), default=LONG_MAX)

    def postpone(self, log: PartitionLog, until_ms: int = LONG_MAX) -> None:
        """Takes a log off the agenda until it changes, or until that wall-clock time."""
        key = log.topic_partition
        if self._logs.get(key) is not log:
            return  # Another log has its name now.
        self._due.pop(key, None)
        if until_ms < LONG_MAX:
            self._postponed[key] = until_ms
            self._earliest_ms = min(self._earliest_ms, until_ms)
        elif self._postponed:
            self._postponed.pop(key, None)

    def keep_only(self, logs: Iterable[PartitionLog]) -> None:
        """Takes all other logs off the agenda until they change. To be called right after `due_logs`."""
        kept = dict.fromkeys(log.topic_partition for log in logs)
        self._due.clear()
        self._due.update(kept)
