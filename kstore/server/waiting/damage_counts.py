"""The counts of `server/healing`, which a broker loads only when it needs it, and the times of troubles with disks."""

from collections import deque
from typing import NamedTuple

from kstore.model import TopicPartition

KEPT_REPAIRS = 100


class Repair(NamedTuple):
    topic_partition: TopicPartition
    first_offset: int
    end_offset: int
    time_ms: int


class DamageCounts:
    """Damaged ranges and small files since the start. `completed_ms` is the end of each directory's last round."""

    def __init__(self) -> None:
        self.found = 0
        self.repaired = 0
        self.checked_bytes = 0
        self.completed_ms: dict[str, int] = {}
        self.last_repairs: deque[Repair] = deque(maxlen=KEPT_REPAIRS)
        # The last reason why the repair of a log waits.
        self.delays: dict[TopicPartition, str] = {}
        # Log directory -> the time since which it is full, or offline.
        self.full_ms: dict[str, int] = {}
        self.failed_ms: dict[str, int] = {}
