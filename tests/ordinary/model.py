"""The records that a log must have, and those that its settings have allowed it to remove."""

from typing import NamedTuple

from tests.ordinary.program import CURSOR, QUEUE

HOUR_MS = 3_600_000
# One of the values of each option is drawn for each start.
OPTIONS = {
    "cleanup_policy": ["delete", "delete", "compact", "compact", "compact,delete"],
    "segment_bytes": [450, 450, 900, 20_000],
    "segment_ms": [HOUR_MS, 16 * HOUR_MS],
    "segment_index_bytes": [36, 120, 1 << 20],
    "index_interval_bytes": [0, 150, 4096],
    "max_message_bytes": [450, 1 << 20],
    "retention_ms": [-1, -1, -1, 2 * HOUR_MS],
    "retention_bytes": [-1] * 7 + [2500],
    "delete_retention_ms": [0, 24 * HOUR_MS],
    "min_cleanable_dirty_ratio": [0.01, 0.5],
    "min_compaction_lag_ms": [0, 0, 0, HOUR_MS],
    "file_delete_delay_ms": [0, 60_000],
    "flush_messages": [1, 2**63 - 1, 2**63 - 1],
    "preallocate": [False, False, True],
    "compression_type": ["producer", "producer", "uncompressed", "lz4"],
    "message_timestamp_type": ["CreateTime", "LogAppendTime"],
}
NOT_IN_SHARED_LOGS = ("preallocate", "segment_index_bytes")


class Settings(NamedTuple):
    options: dict
    compression: str
    background: bool
    deletes_finished: bool

    @classmethod
    def draw(cls, random, kind):
        names = [name for name in OPTIONS if kind != "shared" or name not in NOT_IN_SHARED_LOGS]
        options = {name: random.choice(OPTIONS[name]) for name in names}
        may_delete = kind in ("single", "shared") and "delete" in options["cleanup_policy"]
        compression = random.choice(["none", "none", "gzip", "snappy", "zstd"])
        return cls(options, compression, random.random() < 0.3, may_delete and random.random() < 0.5)

    def has_policy(self, policy):
        return policy in self.options["cleanup_policy"]


class Model:
    def __init__(self):
        # offset -> (key, value), in order
        self.records = {}
        self.times_ms = {}
        self.batches = []
        self.compactable = set()
        self.end_offset = 0
        # The log starts somewhere from the first of these offsets to the second.
        self.deleted_offset = self.deletable_offset = 0
        self.positions = {QUEUE: 0, CURSOR: 0}

    def append(self, batch, now_ms):
        offsets = range(self.end_offset, self.end_offset + len(batch))
        self.records.update(zip(offsets, batch, strict=True))
        self.times_ms.update(dict.fromkeys(offsets, now_ms))
        self.batches.append(offsets)
        self.end_offset = offsets.stop
        return offsets

    def delete_before(self, offset):
        self.deleted_offset = max(self.deleted_offset, offset)
        self.deletable_offset = max(self.deletable_offset, offset)

    def truncate(self, offset, end_offset):
        """A truncation removes a whole batch, unless compaction has already removed it."""
        assert next((batch.start for batch in self.batches if offset in batch), offset) <= end_offset <= offset
        self.end_offset = end_offset
        self.records = {each: record for each, record in self.records.items() if each < end_offset}
        self.batches = [batch[: end_offset - batch.start] for batch in self.batches if batch.start < end_offset]
        self.compactable &= self.records.keys()
        self.deletable_offset = min(self.deletable_offset, end_offset)
        self.positions = {name: min(position, end_offset) for name, position in self.positions.items()}

    def finish(self, reader, offsets, *, is_at_end):
        position = self.positions[reader]
        assert offsets == sorted({each for each in offsets if each >= position}), f"{reader} repeats records"
        self.positions[reader] = max(offsets, default=position - 1) + 1
        passed = range(max(position, self.deletable_offset), self.end_offset if is_at_end else self.positions[reader])
        assert set(passed) - self.compactable <= set(offsets), f"{reader} skips records"

    @property
    def finished_offset(self):
        unfinished = range(max(min(self.positions.values()), self.deletable_offset), self.end_offset)
        return self._first_needed(unfinished)

    def _first_needed(self, offsets):
        return min(set(offsets) - self.compactable, default=self.end_offset)

    def allow_removals(self, settings, now_ms):
        """Notes the records that these settings may remove from now on."""
        if settings.has_policy("compact"):
            latest = {key: offset for offset, (key, _) in self.records.items()}
            self.compactable |= {at for at, (key, value) in self.records.items() if latest[key] != at or value is None}
        limits = [self.finished_offset if settings.deletes_finished else self.deletable_offset]
        if settings.has_policy("delete") and (retention_ms := settings.options["retention_ms"]) >= 0:
            limits.append(self._first_needed(at for at in self.records if now_ms - self.times_ms[at] <= retention_ms))
        if settings.has_policy("delete") and settings.options["retention_bytes"] >= 0:
            limits.append(self.end_offset - 1)
        self.deletable_offset = max(limits)

    def check(self, content):
        assert content.end_offset == self.end_offset, f"the log ends at {content.end_offset}, not {self.end_offset}"
        assert self.deleted_offset <= content.start_offset, f"deleted records are back from {content.start_offset} on"
        assert content.start_offset <= self.deletable_offset, f"the records before {content.start_offset} are lost"
        assert content.records.items() <= self.records.items(), "records have changed"
        lost = set(range(content.start_offset, self.end_offset)) - content.records.keys() - self.compactable
        assert not lost, f"records are lost: {sorted(lost)}"
