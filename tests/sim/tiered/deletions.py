"""Which records may be gone: those that DeleteRecords, retention or the end of tiering was allowed to delete."""

from collections import Counter
from typing import TYPE_CHECKING

from kstore._native.batches.batch import RecordBatch
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from tests.sim.loop import SimClock
from tests.sim.tiered.plan import SEGMENT_BYTES

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld

LARGEST_RECORD_BYTES = 300


class Deletions:
    def __init__(self, world: TieredWorld) -> None:
        self._world = world
        self._allowed: Counter[TopicPartition] = Counter()
        self._most_uncommitted: Counter[TopicPartition] = Counter()
        self._fastest_clock_ms = 0

    def allow(self, key: TopicPartition, offset: int) -> None:
        self._allowed[key] = max(self._allowed[key], offset)

    def note_log(self, log: PartitionLog) -> None:
        key = log.topic_partition
        self._most_uncommitted[key] = max(self._most_uncommitted[key], log.log_end_offset - log.high_watermark)

    def bound(self, key: TopicPartition) -> int:
        """All records from this offset on must exist."""
        self.allow(key, max(self._world.admin.asked_starts[key], self._by_size(key), self._by_age(key)))
        return self._allowed[key]

    def _by_size(self, key: TopicPartition) -> int:
        """Uncommitted records count for the limit too, and so does the rest of an object whose row was shortened."""
        if (limit := self._world.settings.get("retention.bytes")) is None:
            return 0
        size = SEGMENT_BYTES + LARGEST_RECORD_BYTES * self._most_uncommitted[key]
        for batch in reversed(self._world.judge.history_of(*key).committed):
            if size >= int(limit):
                return batch.last + 1
            size += len(batch.content)
        return 0

    def _by_age(self, key: TopicPartition) -> int:
        world = self._world
        if (limit := world.settings.get("retention.ms")) is None:
            return 0
        self._fastest_clock_ms = max(self._fastest_clock_ms, *(each.clock_offset_ms for each in world.processes))
        oldest_ms = SimClock.BASE_MS + 1000 * world.loop.now + self._fastest_clock_ms - int(limit)
        history, deleted = world.judge.history_of(*key), max(self._allowed[key], world.admin.asked_starts[key])
        kept = (each for each in history.committed if each.last >= deleted)
        return next((each.base for each in kept if RecordBatch(each.content).max_timestamp > oldest_ms), history.end)
