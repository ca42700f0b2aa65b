"""Remembers positions in a segment of another process, so that a read starts near its offset.

The writer's index file lags behind its segment by up to some megabytes, or may be missing. The reader adds entries of
its own for that part. Each entry is compared with the segment before it is used, because the segment may have been
truncated or compacted since.
"""

from bisect import bisect_right
from contextlib import suppress

from kstore._native.storage.file_records import FileRecords, sparse_positions
from kstore._native.storage.index import OffsetIndex
from kstore.embedded.readonly.file_lookup import PositionsCore
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.model import LONG_MAX

INTERVAL_BYTES = 4096
# With more own entries, the index is read again. If that does not replace them, they are thinned out.
MAX_OWN_ENTRIES = 4096

# The last offset of a batch, and its position.
type Entry = tuple[int, int]


class Positions(PositionsCore):
    """Threads may share it, because its index and its list are only replaced."""

    def __init__(self, path: str, index_path: str, base_offset: int) -> None:
        super().__init__(path)
        self._index_path = index_path
        self._base_offset = base_offset
        self._reset()

    def _reset(self) -> None:
        self._index = OffsetIndex(self._index_path, self._base_offset, 0, False)
        self._own: list[Entry] = []

    def before(self, offset: int, records: FileRecords) -> int:
        """The position of a batch at or before the one with `offset`."""
        entry = self._floor(offset)
        if not self._is_true(entry, records):
            self._reset()
            entry = self._floor(offset)
            if not self._is_true(entry, records):
                return 0
        if records.size_in_bytes - entry[1] > 2 * INTERVAL_BYTES and entry == self._floor(LONG_MAX):
            self._add(sparse_positions(records, entry[1], INTERVAL_BYTES))
            entry = self._floor(offset)
            return entry[1] if self._is_true(entry, records) else 0
        return entry[1]

    def _floor(self, offset: int) -> Entry:
        own = self._own
        if number := bisect_right(own, (offset, LONG_MAX)):
            return own[number - 1]
        return self._lookup(offset)

    def _lookup(self, offset: int) -> Entry:
        index = self._index
        try:
            return index.lookup(offset)
        except FileNotFoundError, CorruptIndexError, ValueError:
            return self._base_offset, 0
        finally:
            index.release_descriptor()

    def _is_true(self, entry: Entry, records: FileRecords) -> bool:
        offset, position = entry
        if position == 0:
            return True
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError, ValueError):
            found = records.search_for_offset(self._base_offset, position)
            # On a follower Kafka's entry names the last offset of several batches.
            return found is not None and found[2] == position and self._base_offset <= found[0] <= offset
        return False

    def _add(self, entries: list[Entry]) -> None:
        known = self._own
        own = known + [entry for entry in entries if not known or entry[1] > known[-1][1]]
        if len(own) > MAX_OWN_ENTRIES:
            self._index = OffsetIndex(self._index_path, self._base_offset, 0, False)
            own = own[bisect_right(own, self._lookup(LONG_MAX)) :]
            own = own[:: -(len(own) // MAX_OWN_ENTRIES + 1)][::-1]
        self._own = own
