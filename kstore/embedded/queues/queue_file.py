"""The file of a queue: a header, a snapshot, and the changes since then (`_native/queues/journal.pyx`).

    header   kstore-queue 1 orders-0 40            262144  \\n [ CRC-32: 4 ]
             format         log      start offset  size

When the entries reach that size, a new file with a new snapshot replaces this one. A crash or damage leaves a prefix
of the entries. So jobs may return, but none is skipped.

A full disk has no room for a new file, and the jobs have to be done to free it. The file is overwritten then. A crash
in that write leaves a prefix of the old or of the new entries, because the header lies in one sector.
"""

import logging
import os
import stat
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple
from zlib import crc32

from kstore._native.queues.deliveries import ACKNOWLEDGED, ACQUIRED, AVAILABLE, Change, Deliveries, merged
from kstore._native.queues.journal import ENTRY_SIZE, encode_entries, last_record
from kstore._native.queues.workers import Worker
from kstore.embedded.paths.rights import set_rights
from kstore.embedded.process.guard import Guard
from kstore.embedded.queues.error_file import ErrorFile
from kstore.embedded.queues.stored_queue import MAGIC, StoredQueue
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import is_replaced
from kstore.embedded.reading.source import Source
from kstore.errors import QueueError
from kstore.log.storage.checkpoint_file import fsync_directory, install_temporary, open_temporary, write_and_close
from kstore.log.storage.disk_space import NO_SPACE

logger = logging.getLogger(__name__)

MAX_HEADER_BYTES = 512
SMALLEST_BYTES = 256 * 1024


class Snapshot(NamedTuple):
    header: bytes
    entries: bytes
    size: int

    @property
    def padded(self) -> bytes:
        return (self.header + self.entries).ljust(self.size, b"\0")


class QueueFile(Guard, StoredQueue):
    """Except for `sync` and `close`, its methods are for a function that `run` calls."""

    def __init__(self, path: str, log: Source, new_deliveries: Callable[[int], Deliveries]) -> None:
        self.worker = Worker(os.path.dirname(path))
        self.errors = ErrorFile(path)
        StoredQueue.__init__(self, path, log, new_deliveries)
        Guard.__init__(self, f"the queue {path}")
        self._syncing = threading.RLock()
        self._synced_writes = self._synced_loads = self._loads = 0

    def apply(self, changes: list[Change]) -> None:
        for change in changes:
            self.deliveries.apply(change)
        self.store(changes)

    # --- loading and replacing ---

    def load(self, status: os.stat_result) -> None:
        if not stat.S_ISREG(status.st_mode):
            raise QueueError(f"{self.path} is not a regular file")
        self.errors.close()
        self.worker.appear()
        self._loads += 1
        # A full disk or a kill in `_overwrite` may leave a new file with a few zeros.
        if status.st_size < MAX_HEADER_BYTES and not any(self.read(status.st_size)):
            self._log._check_intact()
            self.rewrite([], Place(self._log._bounds()[0]))
            return
        is_whole = self.parse(self.read(MAX_HEADER_BYTES), lambda: self.read(status.st_size))
        self.errors.meet_workers(self.worker)
        if not is_whole:
            logger.warning(
                "%s: damaged entry, so the jobs of later entries return, position=%d", self.path, self.position
            )
            # A worker that is alive would hold a job for ever, if the entry of its end is lost.
            self.rewrite([_without_owner(change) for change in self.open_changes()], self.place)

    def open_changes(self) -> list[Change]:
        """The unfinished and the failed jobs, by offset."""
        unfinished = (change for change in self.deliveries.snapshot() if change.state != ACKNOWLEDGED)
        failed = merged(self.failed[offset] for offset in sorted(self.failed))
        return sorted([*unfinished, *failed], key=lambda change: change.first_offset)

    def compact(self) -> None:
        try:
            self._replace(self._snapshot(self.open_changes(), self.place).padded)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self.limit = self.position + 100 * ENTRY_SIZE  # `store` goes on until the file cannot grow.

    def compact_in_place(self) -> None:
        self._overwrite(self._snapshot(self.open_changes(), self.place))

    def rewrite(self, changes: list[Change], place: Place, *, is_reset: bool = False) -> None:
        """Replaces the file durably. All other jobs below the place are finished. The call of `run` has to end then."""
        snapshot = self._snapshot(changes, place, is_reset=is_reset)
        try:
            self._replace(snapshot.padded)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self._overwrite(snapshot)
            self.forget_state()

    def _snapshot(self, changes: list[Change], place: Place, *, is_reset: bool = False) -> Snapshot:
        start_offset = changes[0].first_offset if changes else place.offset
        if changes and changes[-1].last_offset < place.offset - 1:
            changes = [*changes, Change(place.offset - 1, place.offset - 1, ACKNOWLEDGED)]
        earlier = [each for each in self._landmarks(place) if not (is_reset and is_replaced(self._log, each))]
        changes = [*(last_record(each.record_offset, each.record_checksum) for each in (*earlier, place)), *changes]
        size = max(SMALLEST_BYTES, MAX_HEADER_BYTES + 2 * ENTRY_SIZE * len(changes))
        line = b"%s 1 %s %d %d\n" % (MAGIC, self._log_name, start_offset, size)
        return Snapshot(line + crc32(line).to_bytes(4), encode_entries(changes, crc32(line)), size)

    def _overwrite(self, snapshot: Snapshot) -> None:
        content = snapshot.header + snapshot.entries
        with open(self.path, "r+b") as file:
            try:
                os.posix_fallocate(file.fileno(), 0, len(content))  # so that the write does not fail half-way
            except OSError as error:
                error.add_note(f"{self.name} needs {len(content)} bytes for its unfinished and failed jobs")
                raise
        # The old entries go only when the snapshot is durable.
        for size in (len(content), os.stat(self.path).st_size):
            self.overwrite(content, size)
            with self._refusing_after_errors():
                self.sync_entries()
        self._header_size, self.limit = len(snapshot.header), snapshot.size

    @contextmanager
    def _refusing_after_errors(self) -> Iterator[None]:
        """A second fsync would report success."""
        try:
            yield
        except OSError as error:
            self.refusal = f"{self.name} could not be flushed ({error}): close it, and open it again"
            raise

    def _landmarks(self, place: Place) -> list[Place]:
        """Earlier places at doubling distances. They limit the jobs that a truncation repeats."""
        last = place.record_offset
        earlier = reversed(self.records_read(self._header_size))
        oldest = {(last - each[0]).bit_length(): each for each in earlier if 0 <= each[0] < last}
        return [Place(offset + 1, offset, checksum) for offset, checksum in sorted(oldest.values())]

    def _replace(self, content: bytes) -> None:
        """Keeps the rights of the file, because its workers may be different users."""
        try:
            write_and_close(open_temporary(self.path), content, sync=True)
            set_rights(self.path + ".tmp", os.stat(self.path))
            install_temporary(self.path)
        except OSError:
            with suppress(OSError):
                os.unlink(self.path + ".tmp")
            raise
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
            with self._refusing_after_errors():
                is_open = self.sync_entries()
                is_loading, loads = self.deliveries is None, self._loads
                if is_loading or loads != self._synced_loads or not is_open:
                    # Another process may have replaced the file, and died before it synced the name.
                    fsync_directory(os.path.dirname(self.path))
            if not is_open:
                self.check()
            self._synced_writes, self._synced_loads = writes, loads

    def close(self) -> None:
        self.run_to_end(lambda: self.run_locked(self._close))

    def _close(self) -> None:
        self.closed()
        self.drop_file()
        self.errors.close()
        self.worker.leave()

    def forked(self) -> None:
        """The child's descriptors would keep the parent's jobs and locks after the parent's death."""
        super().forked()
        self._close()


def _without_owner(change: Change) -> Change:
    if change.state != ACQUIRED:
        return change
    return Change(change.first_offset, change.last_offset, AVAILABLE, change.count)
