"""The model of one partition that grows old: its table, and the time by which each record must be in no file.

The deadlines are those of docs/reference/promises.md. They leave out the intervals of the background work, so a
test lets that work settle before it calls `check_deadlines`.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from kstore._native.batches.batch import iter_batches
from kstore.log.config import LogConfig
from kstore.model import LONG_MAX

MINUTE = 60_000
HOUR = 60 * MINUTE
DAY = 24 * HOUR
NEVER = LONG_MAX

Table = dict[bytes, bytes]


@dataclass(slots=True)
class Written:
    key: bytes
    value: bytes | None
    timestamp_ms: int
    is_committed: bool = False
    deadline_ms: int = NEVER
    reason: str = ""
    # For a tombstone: the time by which a cleaning has to pass it.
    cleaned_by_ms: int = NEVER

    def must_go(self, deadline_ms: int, reason: str) -> None:
        if deadline_ms < self.deadline_ms:
            self.deadline_ms, self.reason = deadline_ms, reason


class Model:
    def __init__(self, config: LogConfig) -> None:
        self.config = config
        self.records: dict[int, Written] = {}
        self.deleted_before = self._checked_start = 0
        # Producer id -> the offsets of its open transaction.
        self.open: dict[int, list[int]] = {}
        self._latest: dict[bytes, int] = {}
        self._lag_ms = config.max_compaction_lag_ms + config.min_compaction_lag_ms if config.compact else NEVER
        self._retention_ms = config.retention_ms if config.delete and config.retention_ms >= 0 else NEVER

    def append(self, offset: int, key: bytes, value: bytes | None, now_ms: int, producer_id: int | None = None) -> None:
        """Offsets must increase. With `producer_id` the record belongs to a transaction."""
        record = self.records[offset] = Written(key, value, now_ms)
        record.must_go(now_ms + self._retention_ms + self.config.segment_ms, "expired")
        if producer_id is None:
            self._commit(offset, now_ms)
        else:
            self.open.setdefault(producer_id, []).append(offset)

    def end_transaction(self, producer_id: int, now_ms: int, *, commit: bool) -> None:
        for offset in self.open.pop(producer_id, ()):
            if commit:
                self._commit(offset, now_ms)
            else:
                self.records[offset].must_go(now_ms + self._lag_ms, "aborted")

    def _commit(self, offset: int, now_ms: int) -> None:
        record = self.records[offset]
        record.is_committed = True
        if record.value is None:
            record.cleaned_by_ms = now_ms + self._lag_ms
        older, self._latest[record.key] = sorted((offset, self._latest.get(record.key, -1)))
        if older >= 0:
            self.records[older].must_go(now_ms + self._lag_ms, "overwritten")

    def delete_before(self, offset: int, now_ms: int) -> None:
        for each in range(self.deleted_before, offset):
            if each in self.records:
                self.records[each].must_go(now_ms + self.config.segment_ms, "below the log start")
        self.deleted_before = max(self.deleted_before, offset)

    def table(self, start_offset: int = 0, end_offset: int = LONG_MAX, *, known_from: int = 0) -> Table:
        """The table of a `read_committed` reader of these offsets, without open transactions below `known_from`."""
        end_offset = min([end_offset, *(offsets[0] for offsets in self.open.values() if offsets[-1] >= known_from)])
        return table_of(
            (record.key, record.value)
            for offset, record in self.records.items()
            if record.is_committed and start_offset <= offset < end_offset
        )

    def check_start(self, start_offset: int, now_ms: int, size: int = LONG_MAX) -> None:
        """No deletion is undone, and retention has taken no record that is young and live."""
        assert start_offset >= self.deleted_before, f"the deletion before {self.deleted_before} is undone"
        checked, self._checked_start = self._checked_start, start_offset
        if self.config.delete and 0 <= self.config.retention_bytes <= (LONG_MAX if self.config.compact else size):
            return
        for offset in self._latest.values() if self.config.compact else self.records:
            record = self.records[offset]
            if max(checked, self.deleted_before) <= offset < start_offset and record.value is not None:
                assert now_ms - record.timestamp_ms > self._retention_ms, f"offset {offset} was deleted early"

    def check_nothing_left_early(self, stored_offsets: set[int], start_offset: int, now_ms: int) -> None:
        """Each record stays for the minimum lag, and the last tombstone of a key for `delete.retention.ms` more."""
        for offset, record in self.records.items():
            if offset >= start_offset and offset not in stored_offsets:
                is_last = self._latest.get(record.key) == offset
                least_ms = self.config.min_compaction_lag_ms + is_last * self.config.delete_retention_ms
                assert self.config.compact, f"offset {offset} is lost"
                assert now_ms - record.timestamp_ms >= least_ms, f"offset {offset} was compacted early"

    def check_expired(self, stored_offsets: Iterable[int], due_ms: int) -> None:
        """Retention waits for no transaction and no reader."""
        oldest_ms = due_ms - self._retention_ms - self.config.segment_ms
        assert not [offset for offset in stored_offsets if self.records[offset].timestamp_ms < oldest_ms]

    def check_deadlines(self, stored_offsets: Iterable[int], due_ms: int, now_ms: int) -> None:
        """The background work has run from `due_ms` to `now_ms`, with no open transaction and no absent replica.

        The delay of a tombstone begins with such a call, because virtual time jumps over the moment of its cleaning.
        """
        for offset in stored_offsets:
            record = self.records[offset]
            late_ms = due_ms - record.deadline_ms
            assert late_ms <= 0, f"a file has offset {offset} ({record.reason}), {late_ms / HOUR:.1f} hours too long"
            if record.cleaned_by_ms < due_ms:
                record.must_go(now_ms + 2 * self.config.delete_retention_ms, "tombstone")


def table_of(records: Iterable[tuple[bytes, bytes | None]]) -> Table:
    return {key: value for key, value in dict(records).items() if value is not None}


def offsets_in(content: bytes) -> list[int]:
    """The offsets of the records in a `.log` file with any suffix, without transaction markers."""
    size = 0
    while length := int.from_bytes(content[size + 8 : size + 12]):  # A flushed segment may end with zeros.
        size += 12 + length
    batches = iter_batches(content[:size], allow_partial_tail=True)
    return [record.offset for batch in batches if not batch.is_control for record in batch.records()]
