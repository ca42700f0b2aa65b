"""Checks that the entries of a segment's indexes are right, while the segment's batches are read.

An entry of the offset index has the position of a batch and the last offset that was appended with it, which may be in
a later batch (LogSegment.append). After compaction the offset may be within the last batch. An entry of the time index
has an offset in the first batch with exactly that max timestamp. Entries of both increase. A wrong index makes readers
miss records. It can be deleted, because the next start rebuilds it.
"""

import os
from collections.abc import Iterator

from kstore._native.batches.batch import RecordBatch
from kstore.cli.logs.checks.findings import Findings
from kstore.cli.logs.small_files import OFFSET_ENTRY, TIME_ENTRY, index_entries
from kstore.errors import CorruptRecordError

REBUILD = "delete the file while no broker runs, the next start rebuilds it"


class IndexCheck:
    """Checks one index. The base class reads the entries one ahead and checks that they increase."""

    entry = OFFSET_ENTRY
    code = "index"

    def __init__(self, path: str, label: str, base_offset: int, findings: Findings) -> None:
        self.label = label
        self.findings = findings
        self.base_offset = base_offset
        # Read the index only up to its current size. Entries that a broker adds during the check would point behind the
        # part of the segment that is read.
        size = os.stat(path).st_size
        self._entries: Iterator[tuple[int, ...]] = index_entries(path, self.entry, size)
        self._previous: tuple[int, ...] | None = None
        self.pending: tuple[int, int] | None = None
        self.advance()

    def advance(self) -> None:
        """Sets `pending` to the next entry that increases."""
        self.pending = None
        try:
            for fields in self._entries:
                if self._previous is not None and not all(map(int.__gt__, fields, self._previous)):
                    self.damaged(f"entry {self.describe(fields)} is not above {self.describe(self._previous)}")
                    continue
                self._previous = fields
                self.pending = fields[0], fields[1]
                self.findings.checked["index entries"] += 1
                return
        except CorruptRecordError as error:
            self.damaged(str(error))

    def describe(self, fields: tuple[int, ...]) -> str:
        raise NotImplementedError

    def damaged(self, message: str) -> None:
        self.findings.damaged(self.label, self.code, f"{message}; {REBUILD}")

    def batch(self, position: int, batch: RecordBatch) -> None:
        """Checks the index entries against a batch. Called for each valid batch in the order of the file."""
        raise NotImplementedError

    def skip(self, position: int, end: int) -> None:
        """Skips the index entries that point into a damaged part of the segment, without reporting them."""
        raise NotImplementedError

    def end(self, end_offset: int, end_position: int) -> None:
        """Reports the index entries that point behind the segment. Called after the last batch."""
        while self.pending is not None:
            self.damaged(
                f"entry {self.describe(self.pending)} points behind the segment, which ends at offset {end_offset},"
                f" position {end_position}"
            )
            self.advance()
        self.findings.end_of_file(self.label)


class OffsetIndexCheck(IndexCheck):
    # The entry whose position was right and whose offset has not been reached.
    _open: tuple[int, int] | None = None

    def describe(self, fields: tuple[int, ...]) -> str:
        return f"offset {self.base_offset + fields[0]} -> position {fields[1]}"

    def batch(self, position: int, batch: RecordBatch) -> None:
        while self.pending is not None and self.pending[1] <= position:
            self._close("has another offset than the batch there")
            if self.pending[1] < position:
                self.damaged(f"entry {self.describe(self.pending)} points to no batch")
            else:
                self._open = self.pending
            self.advance()
        if self._open is not None and self.base_offset + self._open[0] <= batch.last_offset:
            if self.base_offset + self._open[0] < batch.base_offset:
                self._close(f"points to a batch that begins at offset {batch.base_offset}")
            self._open = None

    def _close(self, problem: str) -> None:
        if self._open is not None:
            self.damaged(f"entry {self.describe(self._open)} {problem}")
            self._open = None

    def end(self, end_offset: int, end_position: int) -> None:
        self._close(f"has an offset behind the segment, which ends at offset {end_offset}")
        super().end(end_offset, end_position)

    def skip(self, position: int, end: int) -> None:
        self._open = None
        while self.pending is not None and position <= self.pending[1] < end:
            self.advance()


class TimeIndexCheck(IndexCheck):
    entry = TIME_ENTRY
    code = "timeindex"

    def __init__(self, path: str, label: str, base_offset: int, findings: Findings) -> None:
        self._largest = -1
        self._end_offset = base_offset
        self._skipping = False
        super().__init__(path, label, base_offset, findings)

    def describe(self, fields: tuple[int, ...]) -> str:
        return f"timestamp {fields[0]} -> offset {self.base_offset + fields[1]}"

    def batch(self, position: int, batch: RecordBatch) -> None:
        max_timestamp = batch.max_timestamp
        while self.pending is not None:
            timestamp, offset = self.pending[0], self.base_offset + self.pending[1]
            if offset > batch.last_offset:
                break
            if not self._skipping or offset >= batch.base_offset:
                self._check_entry(timestamp, offset, batch)
            self.advance()
        self._largest = max(self._largest, max_timestamp)
        self._end_offset = batch.next_offset
        self._skipping = False

    def _check_entry(self, timestamp: int, offset: int, batch: RecordBatch) -> None:
        entry = f"entry {self.describe((timestamp, offset - self.base_offset))}"
        if offset < batch.base_offset:
            self.damaged(f"{entry} points to no batch")
        elif timestamp != batch.max_timestamp:
            self.damaged(f"{entry} points to a batch whose max timestamp is {batch.max_timestamp}")
        elif timestamp <= self._largest:
            self.damaged(f"{entry} comes after a batch with the timestamp {self._largest}")

    def skip(self, position: int, end: int) -> None:
        # Postpone skipping entries until the next batch, which shows which offsets were damaged.
        self._skipping = True

    def end(self, end_offset: int, end_position: int) -> None:
        if self._skipping:
            self.pending = None
        super().end(end_offset, end_position)
