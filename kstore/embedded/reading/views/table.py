"""The latest value of each key of a log.

The memory has the offset of each value, which compaction does not change, and its place in the segment. A look-up that
does not find the value at its place searches by the offset, and notes the new places of that part of the log.
"""

from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from contextlib import suppress
from itertools import chain
from operator import itemgetter

from kstore._native.library.key_offsets import KeyOffsets, Selection, TableCore
from kstore._native.library.piece import piece_of
from kstore.embedded.process.guard import Guard
from kstore.embedded.reading.missed_tombstones import removed_offset
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source
from kstore.errors import CorruptRecordError, KafkaError, OffsetOutOfRangeError

# The end offset during a change. No log has it, so after an error the next call begins again.
LOST = -1
# New places are noted for so many bytes at a time, or for one batch.
RELOCATED_BYTES = 32 * 1024


class Table(TableCore, Mapping[bytes, bytes]):
    """A read-only mapping from keys to their latest committed values. Created by `Log.table`. Threads may share it.

    Each call sees the records that were appended before it. A str stands for its UTF-8. `TableCore` has `get`
    and `table[key]`.
    """

    def __init__(self, log: Source) -> None:
        self._log = log
        self._guard = Guard(f"the table of {log._topic_partition}")
        self._version: object = None
        self._begin_again()
        self._catch_up()

    def __repr__(self) -> str:
        return f"<Table of {self._log._topic_partition} in {self._log.path!r}>"

    def __len__(self) -> int:
        return self._guard.run_step(lambda: len(self._catch_up()))

    def __iter__(self) -> Iterator[bytes]:
        return map(itemgetter(0), self.items())

    def items(self) -> ItemsView[bytes, bytes]:
        """An iteration gives the table of its start, in the order of the last changes."""
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        return _Values(self)

    # --- reading values ---

    def _get(self, key: bytes) -> bytes | None:
        return self._guard.run_step(self._find_value, key)

    def _find_value(self, key: bytes) -> bytes | None:
        missed = []
        while (offset := self._catch_up().offset_of(key)) >= 0:
            record = stored_at(self._log, offset)
            if record is not None and record.key == key:
                return record.value
            # Compaction or retention has just removed the record, and the next round shows its successor.
            missed.append(offset)
            if missed.count(offset) > 2:
                raise CorruptRecordError(f"{self._log.path}: a search does not find the record at offset {offset}")
            if missed.count(offset) > 1:
                self._begin_again()
        return None

    def _relocate(self, offset: int) -> None:
        def relocate() -> None:
            records = self._log._fetch(offset, RELOCATED_BYTES)
            if not isinstance(records, bytes):
                self._keys.relocate(piece_of(records.read(), self._start_offset, self._end_offset, records.position))

        with suppress(KafkaError, OSError):  # The search for the value reports what concerns it.
            self._guard.run_step(relocate)

    def _select(self) -> tuple[Selection, Progress]:
        hold = self._log._hold(is_stable=True)
        selection = self._guard.run_step(lambda: Selection(self._catch_up()))
        span = selection.span
        return selection, Progress(self._log, span.start, span.stop, hold=hold)

    # --- following the log ---

    def _begin_again(self) -> None:
        self._version, self._end_offset = None, LOST
        self._keys = KeyOffsets()
        self._find_committed = self._log._committed_finder()
        # `_keys` has the records between these offsets.
        self._start_offset = self._log._bounds()[0]
        self._watch = self._log._truncation_watch(self._start_offset)
        self._end_offset = self._start_offset

    def _catch_up(self) -> KeyOffsets:
        version = self._log._version()
        if version != self._version:
            self._version = None
            self._log._check_intact()
            while not self._read_on():
                self._begin_again()
            self._keys.on_log_changed()
            self._version = version
        return self._keys

    def _read_on(self) -> bool:
        """False if the log may not continue the records that were read."""
        log, had_keys = self._log, bool(self._keys)
        try:
            offset, until, hold = log._held_range(self._end_offset, None, is_stable=True)
            if self._watch.check(offset) or self._watch.is_in_doubt:
                return False
            self._end_offset, watch = LOST, log._truncation_watch(until)
            progress = Progress(log, offset, until, self._find_committed, hold=hold)
            for piece in progress.pieces():
                self._keys.add(piece)
            watch.check(until)
        except OffsetOutOfRangeError:
            return False
        if had_keys and self._may_have_missed_tombstones(offset):
            return False
        self._end_offset, self._watch = progress.offset, watch
        if (start_offset := log._bounds()[0]) > self._start_offset:
            self._keys.remove_below(start_offset)
            self._start_offset = start_offset
        return True

    def _may_have_missed_tombstones(self, offset: int) -> bool:
        """Kafka does not note the tombstones that it removes."""
        log = self._log
        return removed_offset(log) >= offset or (log._may_be_kafkas and log._clean_offset() > offset)


class _Items(ItemsView[bytes, bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        selection, progress = self._mapping._select()
        return chain.from_iterable(map(selection.items_of, progress.pieces()))


class _Values(ValuesView[bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[bytes]:
        return map(itemgetter(1), self._mapping.items())
