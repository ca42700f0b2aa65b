"""The file of a queue: a header, a snapshot, and the changes since then (`_native/queues/journal.pyx`).

    header   kstore-queue 1 orders-0 40            262144  \\n [ CRC-32: 4 ]
             format         log      start offset  size

When the entries reach that size, a new file with a new snapshot replaces this one. A crash or damage leaves a prefix
of the entries. So jobs may return, but none is skipped.
"""

import errno
import logging
import os
import re
import stat
import threading
from collections.abc import Callable
from contextlib import suppress
from zlib import crc32

from kstore._native.queues.deliveries import ACKNOWLEDGED, ACQUIRED, AVAILABLE, Change, Deliveries
from kstore._native.queues.journal import ENTRY_SIZE, JournalCore, encode_entries, last_record
from kstore._native.queues.workers import Worker
from kstore.embedded.process.guard import Guard
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import check_place, is_replaced, stored_at
from kstore.embedded.reading.source import Source
from kstore.errors import QueueError
from kstore.log.storage.checkpoint_file import fsync_directory, install_temporary, open_temporary, write_and_close

logger = logging.getLogger(__name__)

HEADER = re.compile(rb"(kstore-queue 1 (\S+) (\d+) (\d+)\n)(.{4})", re.DOTALL)
MAX_HEADER_BYTES = 512
SMALLEST_BYTES = 256 * 1024


class QueueFile(Guard, JournalCore):
    """Except for `sync` and `close`, its methods are for a function that `run` calls."""

    def __init__(self, path: str, log: Source, new_deliveries: Callable[[int], Deliveries]) -> None:
        self.worker = Worker(os.path.dirname(path))
        JournalCore.__init__(self, path)
        Guard.__init__(self, f"the queue {path}")
        self._log = log
        self._log_name = str(log._topic_partition).encode()
        self._new_deliveries = new_deliveries
        self._header_size = 0
        self._syncing = threading.RLock()
        self._synced_writes = self._synced_loads = self._loads = 0

    @property
    def place(self) -> Place:
        """The place of the next new job."""
        return Place(self.deliveries.end_offset, self.record_offset, self.record_checksum)

    def earlier_places(self) -> list[Place]:
        return [Place(offset + 1, offset, checksum) for offset, checksum in self.records_read(self._header_size)]

    def check_log(self) -> None:
        """Raises OffsetOutOfRangeError if the log does not go on at `place`."""
        place, start_offset = self.place, self._log._bounds()[0]
        # If compaction has removed the last record, an earlier one may still show a truncation.
        if place.record_offset >= start_offset and stored_at(self._log, place.record_offset) is None:
            known = (each for each in reversed(self.earlier_places()) if stored_at(self._log, each.record_offset))
            place = next(known, place)._replace(offset=place.offset)
        check_place(self._log, place)

    def apply(self, changes: list[Change]) -> None:
        for change in changes:
            self.deliveries.apply(change)
        self.store(changes)

    # --- loading and replacing ---

    def load(self, status: os.stat_result) -> None:
        if not stat.S_ISREG(status.st_mode):
            raise QueueError(f"{self.path} is not a regular file")
        self.worker.appear()
        self._loads += 1
        if not status.st_size:
            self._log._check_intact()
            self.rewrite([], Place(self._log._bounds()[0]))
            return
        header = HEADER.match(self.read(MAX_HEADER_BYTES))
        if header is None or crc32(header[1]).to_bytes(4) != header[5]:
            raise QueueError(f"{self.path} is damaged or is no queue file: delete it to get all jobs of the log again")
        if header[2] != self._log_name:
            raise QueueError(
                f"{self.path} is a queue of {header[2].decode()}, not of {self._log_name.decode()}: choose another file"
            )
        self._header_size = header.end()
        deliveries = self._new_deliveries(int(header[3]))
        if not self.begin(deliveries, self.read(status.st_size), header.end(), int(header[4])):
            logger.warning(
                "%s: damaged entry, so the jobs of later entries return, position=%d", self.path, self.position
            )
            # A worker that is alive would hold a job for ever, if the entry of its end is lost.
            self.rewrite([_without_owner(change) for change in self.open_changes()], self.place)

    def open_changes(self) -> list[Change]:
        """The unfinished and the failed jobs, by offset."""
        unfinished = (change for change in self.deliveries.snapshot() if change.state != ACKNOWLEDGED)
        return sorted([*unfinished, *self.failed.values()], key=lambda change: change.first_offset)

    def compact(self) -> None:
        try:
            self.rewrite(self.open_changes(), self.place)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            # The program needs the queue to find the records that it may delete.
            self.limit = self.position + 100 * ENTRY_SIZE

    def rewrite(self, changes: list[Change], place: Place, *, is_reset: bool = False) -> None:
        """Replaces the file durably. All other jobs below the place are finished. The call of `run` has to end then."""
        start_offset = changes[0].first_offset if changes else place.offset
        if changes and changes[-1].last_offset < place.offset - 1:
            changes = [*changes, Change(place.offset - 1, place.offset - 1, ACKNOWLEDGED)]
        earlier = [each for each in self._landmarks(place) if not (is_reset and is_replaced(self._log, each))]
        changes = [*(last_record(each.record_offset, each.record_checksum) for each in (*earlier, place)), *changes]
        size = max(SMALLEST_BYTES, MAX_HEADER_BYTES + 2 * ENTRY_SIZE * len(changes))
        line = b"kstore-queue 1 %s %d %d\n" % (self._log_name, start_offset, size)
        entries = encode_entries(changes, crc32(line))
        self._replace((line + crc32(line).to_bytes(4) + entries).ljust(size, b"\0"))

    def _landmarks(self, place: Place) -> list[Place]:
        """Earlier places at doubling distances. They limit the jobs that a truncation repeats."""
        last = place.record_offset
        earlier = reversed(self.records_read(self._header_size))
        oldest = {(last - each[0]).bit_length(): each for each in earlier if 0 <= each[0] < last}
        return [Place(offset + 1, offset, checksum) for offset, checksum in sorted(oldest.values())]

    def _replace(self, content: bytes) -> None:
        """Keeps the rights of the file, because its workers may be different users."""
        old = os.stat(self.path)
        try:
            write_and_close(open_temporary(self.path), content, sync=True)
        except OSError:
            with suppress(OSError):
                os.unlink(self.path + ".tmp")
            raise
        with suppress(PermissionError):
            os.chmod(self.path + ".tmp", stat.S_IMODE(old.st_mode))
            os.chown(self.path + ".tmp", old.st_uid if os.geteuid() == 0 else -1, old.st_gid)
        install_temporary(self.path)
        fsync_directory(os.path.dirname(self.path))

    # --- without the lock ---

    def sync(self) -> None:
        """Makes the earlier writes of this object durable. Threads that wait meanwhile share the next fsync."""
        wanted = self.writes
        with self._syncing:
            if self._synced_writes >= wanted:
                return
            self.check()
            writes = self.writes
            try:
                is_open = self.sync_entries()
                is_loading, loads = self.deliveries is None, self._loads
                if is_loading or loads != self._synced_loads or not is_open:
                    # Another process may have replaced the file, and died before it synced the name.
                    fsync_directory(os.path.dirname(self.path))
            except OSError as error:
                # A second fsync would report success.
                self.refusal = f"{self.name} could not be flushed ({error}): close it, and open it again"
                raise
            if not is_open:
                self.check()
            self._synced_writes, self._synced_loads = writes, loads

    def close(self) -> None:
        self.run_to_end(lambda: self.run_locked(self._close))

    def _close(self) -> None:
        self.closed()
        self.drop_file()
        self.worker.leave()

    def forked(self) -> None:
        """The child's descriptors would keep the parent's jobs and locks after the parent's death."""
        super().forked()
        self._close()


def _without_owner(change: Change) -> Change:
    if change.state != ACQUIRED:
        return change
    return Change(change.first_offset, change.last_offset, AVAILABLE, change.count)
