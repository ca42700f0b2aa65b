"""The state in the file of a queue. `queue_file` has the format, and changes the file."""

import os
import struct
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from shlex import quote
from typing import NamedTuple, Self, override
from zlib import crc32

from kstore.embedded.reading.cursor_commit import checksum_of
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import (
    check_history,
    check_place,
    command_for,
    is_replaced,
    last_recovery_id,
    log_tag,
    lost_offset_of,
    place_at,
    readable_at,
)
from kstore.embedded.reading.source import Source
from kstore.errors import LogTruncatedError, QueueError
from kstore.log.log_id import NO_TAG
from kstore.log.queues.change_file import ENTRY_SIZE, ChangeFile, encode_entries, last_record, with_run
from kstore.log.queues.deliveries import ACKNOWLEDGED, Change, Deliveries, merged
from kstore.log.recoveries import NO_RECOVERY
from kstore.log.storage.directory import LOG_SUFFIX, offset_of
from kstore.log.storage.reader_files import QUEUE_MAGIC, match_queue_header
from kstore.model import LONG_MAX

# A read without the lock may meet a write, which looks like damage.
READS = 10
MAX_HEADER_BYTES = 512
SMALLEST_BYTES = 256 * 1024
# The last offset, the count and the cause of the first entry. With the count 1, they are `protected_offset` and `tag`.
FIRST_ENTRY = struct.Struct(">8xq16xi4xi")


class Snapshot(NamedTuple):
    header: bytes
    entries: bytes
    size: int

    @property
    def padded(self) -> bytes:
        return (self.header + self.entries).ljust(self.size, b"\0")


class DamagedHeaderError(QueueError):
    """Nothing of the file can be used."""


class StoredQueue(ChangeFile):
    def __init__(self, path: str, source: Source, new_deliveries: Callable[[int], Deliveries]) -> None:
        ChangeFile.__init__(self, path)
        self._source = source
        self._log_name = str(source.topic_partition).encode()
        self._new_deliveries = new_deliveries
        self._header_size = 0
        self._needed_offset = -1
        # Compaction may have removed records below this offset before the queue was created or reset. Later ones are
        # lost jobs. It is LONG_MAX in the file of a release that did not protect jobs.
        self.protected_offset = LONG_MAX
        # It tells the queue's log from one that replaces it.
        self.tag = NO_TAG

    def parse(self, start: bytes, read_all: Callable[[], bytes]) -> bool:
        """Loads the state. False if it ends at a damaged entry. Raises QueueError for the `start` of another file."""
        if (header := match_queue_header(start)) is None:
            raise DamagedHeaderError(
                f"{self.path} is damaged or is not a queue file: delete it to get all jobs of the log again, or run"
                f" {self.command('reset', '--to start')}"
            )
        if header[2] != self._log_name:
            raise QueueError(
                f"{self.path} is a queue of {header[2].decode()}, not of {self._log_name.decode()}: choose another"
                f" file. `kstore log queues {quote(self._source.path)}` lists the queues of this log"
            )
        self._header_size, self._needed_offset = header.end(), -1
        content = read_all()
        is_whole = self.begin(self._new_deliveries(int(header[3])), content, header.end(), int(header[4]))
        has_entry = self.position > header.end()
        offset, count, tag = FIRST_ENTRY.unpack_from(content, header.end()) if has_entry else (0, 0, NO_TAG)
        self.protected_offset, self.tag = (offset, tag) if count == 1 else (LONG_MAX, NO_TAG)
        return is_whole

    def command(self, verb: str, options: str) -> str:
        return command_for(self._source, self.path, verb, options)

    @property
    def needed_offset(self) -> int:
        """Only a reset lowers it, which loads the state again. So it stays at a failed job until that job leaves."""
        if self._needed_offset not in self.failed:
            self._needed_offset = min([self.deliveries.start_offset, *self.failed])
        return self._needed_offset

    @property
    def place(self) -> Place:
        """The place of the next new job."""
        return Place(self.deliveries.end_offset, self.record_offset, self.record_checksum)

    def earlier_places(self) -> list[Place]:
        return [Place(offset + 1, offset, checksum) for offset, checksum in self.records_read(self._header_size)]

    def check_log(self) -> None:
        """Raises OffsetOutOfRangeError if the log does not continue at `place`."""
        place, start_offset = self.place, self._source.bounds()[0]
        # If compaction has removed the last record, an earlier one may still show a truncation.
        if place.record_offset >= start_offset and readable_at(self._source, place.record_offset) is None:
            known = (each for each in reversed(self.earlier_places()) if readable_at(self._source, each.record_offset))
            place = next(known, place)._replace(offset=place.offset)
        check_place(self._source, place)
        check_history(self._source, self.recovery_id, self.tag, place.offset)

    def replaced_offset(self) -> int | None:
        """The offset from which a truncation or a new log is known to have replaced the records that it has read."""
        try:
            check_history(self._source, self.recovery_id, self.tag, self.deliveries.end_offset)
        except LogTruncatedError as error:
            return error.offset
        return None

    def last_known_offset(self) -> int:
        """The offset after the last record that is as the queue has read it, or the start of the log."""
        replaced_offset = self.replaced_offset()
        for place in reversed(self.earlier_places()):
            record = readable_at(self._source, place.record_offset)
            if record is not None and checksum_of(record) == place.record_checksum:
                return min(place.offset, self.deliveries.end_offset if replaced_offset is None else replaced_offset)
        return self._source.bounds()[0]

    def is_unfinished(self, offset: int) -> bool:
        """True also for an offset that no worker has read yet."""
        if offset >= self.deliveries.end_offset:
            return offset in range(*self._source.bounds())
        return self.deliveries.status_of(offset) is not None

    def lost_offset(self) -> int | None:
        """The offset from which a power cut has removed records that this queue has read. Raises as a read does."""
        offset = lost_offset_of(self._source, self.recovery_id, self.deliveries.end_offset)
        if offset is None:
            return None
        kept = [each for each in self.earlier_places() if each.offset <= offset]
        return None if kept and is_replaced(self._source, kept[-1]) else offset

    def changes_below(self, offset: int) -> list[Change]:
        """The unfinished and the failed jobs, by offset."""
        unfinished = (change for change in self.deliveries.snapshot() if change.state != ACKNOWLEDGED)
        failed = merged(self.failed[each] for each in sorted(self.failed))
        changes = sorted([*unfinished, *failed], key=lambda change: change.first_offset)
        return [clipped(change, 0, offset) for change in changes if change.first_offset < offset]

    def _snapshot(self, changes: list[Change], place: Place, new_recovery_id: int | None = None) -> Snapshot:
        """A reset has a `new_recovery_id`."""
        is_reset = new_recovery_id is not None
        start_offset = changes[0].first_offset if changes else place.offset
        if changes and changes[-1].last_offset < place.offset - 1:
            changes = [*changes, Change(place.offset - 1, place.offset - 1, ACKNOWLEDGED)]
        earlier = [each for each in self._landmarks(place) if not (is_reset and is_replaced(self._source, each))]
        recovery_id = self.recovery_id if new_recovery_id is None else new_recovery_id
        first, *places = (last_record(at.record_offset, at.record_checksum, recovery_id) for at in (*earlier, place))
        protected = self._sealed_end() if is_reset or self.protected_offset == LONG_MAX else self.protected_offset
        is_current = is_reset or recovery_id == last_recovery_id(self._source) != NO_RECOVERY
        tag = log_tag(self._source) if is_current else self.tag
        first = Change(first.first_offset, protected, first.state, 1, tag, first.owner, first.until_ms)
        changes = [first, *places, *(() if is_reset else self._unfinished_runs()), *changes]
        size = max(SMALLEST_BYTES, MAX_HEADER_BYTES + 2 * ENTRY_SIZE * len(changes))
        line = b"%s 1 %s %d %d\n" % (QUEUE_MAGIC, self._log_name, start_offset, size)
        return Snapshot(line + crc32(line).to_bytes(4), encode_entries(changes, crc32(line)), size)

    def run_entry(self, offset: int, series: int) -> Change:
        return with_run(last_record(self.record_offset, self.record_checksum, self.recovery_id), offset, series)

    def awaits(self, offset: int) -> bool:
        """True for an unfinished job, even if its record was deleted."""
        return offset >= self.deliveries.end_offset or self.deliveries.status_of(offset) is not None

    def _unfinished_runs(self) -> list[Change]:
        """A missed run, whose series has the complement, is unfinished until that series has a later one."""
        runs = sorted(self.runs.items())
        last_runs = {max(series, ~series): offset for offset, series in runs}
        return [
            self.run_entry(offset, series)
            for offset, series in runs
            if self.awaits(offset) or (series < 0 and last_runs[~series] == offset)
        ]

    def _sealed_end(self) -> int:
        """The end of the records that a compaction may have reached, even if it is still running."""
        with suppress(OSError):  # A job may end after its log is deleted.
            return max([0, *(offset_of(name) for name in os.listdir(self._source.path) if name.endswith(LOG_SUFFIX))])
        return LONG_MAX

    def _landmarks(self, place: Place) -> list[Place]:
        """Earlier places at doubling distances. They limit the jobs that a truncation repeats."""
        last = place.record_offset
        earlier = reversed(self.records_read(self._header_size))
        oldest = {(last - each[0]).bit_length(): each for each in earlier if 0 <= each[0] < last}
        return [Place(offset + 1, offset, checksum) for offset, checksum in sorted(oldest.values())]


def clipped(change: Change, start_offset: int, end_offset: int) -> Change:
    first, last = max(change.first_offset, start_offset), min(change.last_offset, end_offset - 1)
    if (first, last) == (change.first_offset, change.last_offset):
        return change
    return Change(first, last, change.state, change.count, change.cause, change.owner, change.until_ms)


class QueueCopy(StoredQueue):
    """The content that a file had. It is never `run`."""

    content = b""

    @override
    def read(self, size: int) -> bytes:
        return self.content[:size]

    def take_in(self, content: bytes) -> bool:
        self.content = content
        return self.parse(content, lambda: content)

    def without_lost_records(self) -> Self:
        """The state that the next worker will have after a power cut."""
        if (offset := self.lost_offset()) is not None:
            self.cut_at(offset)
        return self

    def cut_at(self, offset: int) -> None:
        """Forgets the jobs from `offset` on."""
        place, recovery_id = place_at(self._source, offset), last_recovery_id(self._source)
        self.take_in(self._snapshot(self.changes_below(offset), place, recovery_id).padded)


def read_queue(path: str, source: Source, *, may_be_cut: bool = False) -> QueueCopy:
    """Reads a file that workers may be using, and holds up none of them. Raises QueueError, OSError.

    With `may_be_cut` a damaged entry ends the state, as it does for a worker.
    """
    # The rules of the workers are not stored, and no decision is made here.
    copy = QueueCopy(path, source, partial(Deliveries, max_deliveries=1))  # type: ignore[abstract]
    for _ in range(READS):
        with open(path, "rb") as file:
            content = file.read()
        if copy.take_in(content):
            return copy
    if may_be_cut:
        return copy
    raise QueueError(
        f"{path} has a damaged entry at position {copy.position}. The next worker repairs the file, and so does"
        f" {copy.command('discard', '--deleted')}"
    )
