"""The latest value of each key of a log.

The memory has the offset of each value, which compaction does not change, and its place in the segment. A look-up that
does not find the value at its place searches by the offset, and notes the new places of that part of the log.
"""

from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from contextlib import suppress
from itertools import chain
from operator import itemgetter
from typing import override

from kstore._native.batches.record import Record
from kstore.common.times import Time
from kstore.embedded.encoder import bytes_of
from kstore.embedded.message import Data, Headers, Message, pairs
from kstore.embedded.process.guard import Guard
from kstore.embedded.reading.key_condition import KeyCondition, OutdatedError
from kstore.embedded.reading.missed_tombstones import removed_offset
from kstore.embedded.reading.piece import piece_of
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.table_core import KeyOffsets, Selection, TableCore
from kstore.errors import CorruptRecordError, KafkaError, OffsetConflictError, OffsetOutOfRangeError

# The end offset during a change. No log has it, so after an error the next call begins again.
LOST = -1
# The offset of an absent key in an OffsetConflictError.
ABSENT = -1
# New places are noted for so many bytes at a time, or for one batch.
RELOCATED_BYTES = 32 * 1024


class Table(TableCore, Mapping[bytes, bytes]):
    """A mapping from keys to their latest committed values. Created by `Log.table`. Threads may share it.

    Each call sees all records that were appended before it. A key that is a str is encoded as UTF-8. To change a key,
    append to the log, or call `put`. `TableCore` has `get` and `table[key]`.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._guard = Guard(f"the table of {source.topic_partition}")
        self._guard.inner = source.read_lock
        self._version: object = None
        self._begin_again()
        self._catch_up()

    def __repr__(self) -> str:
        return f"<Table of {self._source.topic_partition} in {self._source.path!r}>"

    def __len__(self) -> int:
        return self._guard.run_step(lambda: len(self._catch_up()))

    def __iter__(self) -> Iterator[bytes]:
        return map(itemgetter(0), self.items())

    def items(self) -> ItemsView[bytes, bytes]:
        """Returns a view of the (key, value) pairs, with the most recently changed key last. An iteration sees the
        table as it was when the iteration began.
        """
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        """Returns a view of the latest values, in the same order as `items`."""
        return _Values(self)

    def latest(self, key: bytes | str) -> Record | None:
        """Returns the record that holds the key's current value, or None if the key is absent. You can pass the result
        to `put`.
        """
        return self._guard.run_step(self._find_latest, _key_of(key))

    def put(
        self,
        key: bytes | str,
        value: Data,
        *,
        replaces: Record | None,
        headers: Headers = (),
        timestamp_ms: Time | None = None,
    ) -> int:
        """Appends a record if the key's latest record is still `replaces`, and returns its offset.

        `replaces` is the result of `latest`, so None means that the key must be absent. To delete the key, pass
        `value=None`. If another thread or process has changed the key meanwhile, the call appends nothing and raises
        OffsetConflictError. Changes of other keys do not matter. The call also raises the errors of `Log.append`, and
        ValueError if the log is read-only.
        """
        source, key = self._source, _key_of(key)
        append = source.conditional_append()
        if replaces is not None and not isinstance(replaces, Record):
            raise TypeError(f"replaces must be the Record from latest(key), or None, not {replaces!r:.80}")
        message, obstacle = Message(value, key, pairs(headers), timestamp_ms), None
        while True:
            # Compaction must not remove a tombstone that the condition has to find.
            watch, hold = source.truncation_watch(0), source.hold(is_stable=True)
            try:
                current, end_offset = self._guard.run_step(lambda: (self._find_latest(key), self._end_offset))
                if current != replaces:
                    raise _conflict(key, replaces, _offset_of(current))
                return append(message, KeyCondition(key, end_offset, watch))
            except OutdatedError as outdated:
                # A record that stops the call twice is behind an open transaction, so the table cannot show it yet.
                if outdated.offset is not None and outdated.offset == obstacle:
                    raise _conflict(key, replaces, obstacle) from None
                obstacle = outdated.offset
            finally:
                del hold  # The traceback of an error would keep it.

    # --- reading values ---

    @override
    def _get(self, key: bytes) -> bytes | None:
        record = self._guard.run_step(self._find_latest, key)
        return None if record is None else record.value

    def _find_latest(self, key: bytes) -> Record | None:
        missed = []
        while (offset := self._catch_up().offset_of(key)) >= 0:
            record = stored_at(self._source, offset)
            if record is not None and record.key == key:
                return record
            # Compaction or retention has just removed the record, and the next round shows its successor.
            missed.append(offset)
            if missed.count(offset) > 2:
                raise CorruptRecordError(f"{self._source.path}: a search does not find the record at offset {offset}")
            if missed.count(offset) > 1:
                self._begin_again()
        return None

    @override
    def _relocate(self, offset: int) -> None:
        def relocate() -> None:
            records = self._source.fetch(offset, RELOCATED_BYTES)
            if not isinstance(records, bytes):
                self._keys.relocate(piece_of(records.read(), self._start_offset, self._end_offset, records.position))

        with suppress(KafkaError, OSError):  # The search for the value reports what concerns it.
            self._guard.run_step(relocate)

    def _select(self) -> tuple[Selection, Progress]:
        hold = self._source.hold(is_stable=True)
        selection = self._guard.run_step(lambda: Selection(self._catch_up()))
        span = selection.span
        return selection, Progress(self._source, span.start, span.stop, hold=hold)

    # --- following the log ---

    def _begin_again(self) -> None:
        self._version, self._end_offset = None, LOST
        self._keys = KeyOffsets()
        self._was_rewritten = self._source.rewrite_watch()
        self._find_committed = self._source.committed_finder()
        # `_keys` has the records between these offsets.
        self._start_offset = self._source.bounds()[0]
        self._watch = self._source.truncation_watch(self._start_offset)
        self._end_offset = self._start_offset

    def _catch_up(self) -> KeyOffsets:
        version = self._source.version()
        if version != self._version:
            self._version = None
            self._source.check_intact()
            while not self._read_on():
                self._begin_again()
            self._keys.on_log_changed()
            self._version = version
        return self._keys

    def _read_on(self) -> bool:
        """False if the log may not continue the records that were read."""
        source, had_keys = self._source, bool(self._keys)
        if self._was_rewritten(self._end_offset):
            return False
        try:
            offset, until, hold = source.held_range(self._end_offset, None, is_stable=True)
            if self._watch.check(offset) or self._watch.is_in_doubt:
                return False
            self._end_offset, watch = LOST, source.truncation_watch(until)
            progress = Progress(source, offset, until, self._find_committed, hold=hold)
            for piece in progress.pieces():
                self._keys.add(piece)
            watch.check(until)
        except OffsetOutOfRangeError:
            return False
        if had_keys and self._may_have_missed_tombstones(offset):
            return False
        self._end_offset, self._watch = progress.offset, watch
        if (start_offset := source.bounds()[0]) > self._start_offset:
            self._keys.remove_below(start_offset)
            self._start_offset = start_offset
        return True

    def _may_have_missed_tombstones(self, offset: int) -> bool:
        """Kafka does not note the tombstones that it removes."""
        source = self._source
        return removed_offset(source) >= offset or (source.may_be_kafkas and source.clean_offset() > offset)


def _key_of(key: object) -> bytes:
    if (found := bytes_of("key", key)) is None:
        raise TypeError("the key must be bytes or a str, not None")
    return found


def _offset_of(record: Record | None) -> int:
    return ABSENT if record is None else record.offset


def _conflict(key: bytes, replaces: Record | None, actual: int) -> OffsetConflictError:
    expected = _offset_of(replaces)
    if replaces is not None and replaces.key != key:
        reason = f"`replaces` is a record of the key {replaces.key!r:.80}"
    elif actual == expected:
        reason = f"its latest record has offset {actual}, but it is not the one in `replaces`"
    else:
        found = "it is absent" if actual == ABSENT else f"its latest record has offset {actual}"
        reason = f"{found}, but the call expected {'no record' if replaces is None else f'offset {expected}'}"
    return OffsetConflictError(f"key {key!r:.80} was not changed: {reason}", expected=expected, actual=actual)


class _Items(ItemsView[bytes, bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        selection, progress = self._mapping._select()
        return chain.from_iterable(map(selection.items_of, progress.pieces()))


class _Values(ValuesView[bytes]):
    _mapping: Table

    def __iter__(self) -> Iterator[bytes]:
        return map(itemgetter(1), self._mapping.items())
