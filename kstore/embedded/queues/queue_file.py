"""The file of a queue: a header, a snapshot, and the changes since then (`log/queues/change_file.pyx`).

    header   kstore-queue 1 orders-0 40            262144  \\n [ CRC-32: 4 ]
             format         log      start offset  size

The first entry also has `StoredQueue.protected_offset` and `tag`, in fields that earlier releases ignore.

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
from difflib import get_close_matches
from shlex import quote
from typing import override

from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.long_wait import LongWait
from kstore.embedded.queues.error_file import ErrorFile
from kstore.embedded.queues.stored_queue import MAX_HEADER_BYTES, DamagedHeaderError, Snapshot, StoredQueue
from kstore.embedded.queues.workers import Worker
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import awaits_recovery, last_recovery_id, place_at, warn_of_power_cut
from kstore.embedded.reading.source import Source
from kstore.errors import ClosedError, KstoreError, QueueError
from kstore.log.queues.change_file import ENTRY_SIZE, last_record
from kstore.log.queues.deliveries import ACQUIRED, ARCHIVED, AVAILABLE, Change, Deliveries
from kstore.log.recoveries import NO_RECOVERY
from kstore.log.storage.checkpoint_file import fsync_directory, install_temporary, open_temporary, write_and_close
from kstore.log.storage.directory import is_reader_file
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.reader_files import QUEUE_SUFFIX
from kstore.model import LONG_MAX

logger = logging.getLogger(__name__)


class RecoveryPendingError(QueueError):
    """The queue continues by itself once a writer has recovered the log, and the file is loaded again."""


class QueueFile(Guard, StoredQueue):
    """Except for `sync` and `close`, its methods are for a function that `run` calls."""

    def __init__(self, path: str, source: Source, new_deliveries: Callable[[int], Deliveries]) -> None:
        self.worker = Worker(os.path.dirname(path))
        self.errors = ErrorFile(path)
        StoredQueue.__init__(self, path, source, new_deliveries)
        Guard.__init__(self, f"the queue {path}")
        self.inner = source.read_lock
        self._syncing = threading.RLock()
        self._synced_writes = self._synced_loads = self._loads = 0
        self._long_wait = LongWait(self.name)
        # The last recovery of the log that the state has been compared with.
        self.known_recovery_id = NO_RECOVERY
        # A load replaces a file with a damaged header by an empty queue at this place. With None it raises an error.
        self.place_if_damaged: Place | None = None
        # The cleaner reads the queue's file if it finds it. Otherwise the queue holds an offset with a lock.
        self._is_known_to_cleaner = os.path.dirname(path) == source.path and path.endswith(QUEUE_SUFFIX)
        self._hold: tuple[int, object] = -1, None

    @override
    def _on_long_wait(self) -> None:
        self._long_wait.on_refused(lambda: calls.flock_holder(self.path), self.position)

    def check_recovery(self) -> None:
        """Raises RecoveryPendingError if the log has been recovered since the file was loaded."""
        if last_recovery_id(self._source) != self.known_recovery_id:
            raise RecoveryPendingError(f"{self.name}: the log has just been recovered, so repeat the call")

    @property
    def awaits_recovery(self) -> bool:
        return awaits_recovery(self._source, self.recovery_id, self.deliveries.end_offset)

    def hold_compaction(self) -> None:
        """Moves the hold to the oldest unfinished job. An outdated hold only keeps more records."""
        if not self._is_known_to_cleaner and (offset := self.needed_offset) != self._hold[0]:
            self._hold = offset, self._source.lock_jobs_from(offset)

    def apply(self, changes: list[Change]) -> None:
        for change in changes:
            self.deliveries.apply(change)
        self.store(changes)

    def skip(self, start_offset: int, end_offset: int) -> None:
        """Finishes offsets that have no readable records."""
        if self.replaced_offset() is None:  # Otherwise the new recovery id would hide that.
            self.store([last_record(self.record_offset, self.record_checksum, self.known_recovery_id)])
        self.apply([Change(start_offset, end_offset - 1, ARCHIVED)])

    # --- loading and replacing ---

    @override
    def load(self, status: os.stat_result) -> None:
        if not stat.S_ISREG(status.st_mode):
            raise QueueError(f"{self.path} is not a regular file: see `ls -l {quote(self.path)}`")
        with suppress(ClosedError):  # A job may end after its log is closed.
            self._source.check_in_place()
        self.errors.close()
        self.worker.appear()
        self._loads += 1
        self.known_recovery_id = last_recovery_id(self._source, may_begin=True)
        # A full disk or a kill in `_overwrite` may leave a new file with a few zeros.
        if status.st_size < MAX_HEADER_BYTES and not any(self.read(status.st_size)):
            self._source.check_intact()
            self._warn_of_similar_name()
            self.rewrite([], Place(self._source.bounds()[0]), is_reset=True)
            return
        try:
            is_whole = self.parse(self.read(MAX_HEADER_BYTES), lambda: self.read(status.st_size))
        except DamagedHeaderError:
            if self.place_if_damaged is None:
                raise
            self.rewrite([], self.place_if_damaged, is_reset=True)
            return
        self.errors.meet_workers(self.worker)
        if not is_whole:
            logger.warning(
                "%s: damaged entry, so the jobs of later entries return, position=%d", self.path, self.position
            )
            # A worker that is alive would hold a job for ever, if the entry of its end is lost.
            self.rewrite([_without_owner(change) for change in self.changes_below(LONG_MAX)], self.place)
        else:
            with suppress(KstoreError):  # A job may end after its log is closed. A read of the log reports the error.
                self._forget_lost_records()

    def _forget_lost_records(self) -> None:
        if (offset := self.lost_offset()) is not None:
            warn_of_power_cut(logger, "queue", self.path, offset, self.deliveries.end_offset)
            self.rewrite(self.changes_below(offset), place_at(self._source, offset), is_reset=True)

    def _warn_of_similar_name(self) -> None:
        directory, name = os.path.split(self.path)
        others = [
            each
            for each in os.listdir(directory)
            if each.endswith(QUEUE_SUFFIX) and is_reader_file(each) and each != name
        ]
        stems = [each.removesuffix(QUEUE_SUFFIX) for each in others]
        if similar := get_close_matches(name.removesuffix(QUEUE_SUFFIX), stems, n=1, cutoff=0.8):
            line = (
                "%s: new queue beside %s. If the name is mistyped, delete this file, because it keeps all records from"
                " being deleted"
            )
            logger.warning(line, self.path, similar[0])

    @override
    def compact(self) -> None:
        try:
            self._replace(self._snapshot(self.changes_below(LONG_MAX), self.place).padded)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self.limit = self.position + 100 * ENTRY_SIZE  # `store` continues until the file cannot grow.

    @override
    def compact_in_place(self) -> None:
        self._overwrite(self._snapshot(self.changes_below(LONG_MAX), self.place))

    def rewrite(self, changes: list[Change], place: Place, *, is_reset: bool = False) -> None:
        """Replaces the file durably. All other jobs below the place are finished. The call of `run` has to end then."""
        snapshot = self._snapshot(changes, place, last_recovery_id(self._source) if is_reset else None)
        try:
            self._replace(snapshot.padded)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self._overwrite(snapshot)
            self.forget_state()

    def _overwrite(self, snapshot: Snapshot) -> None:
        content = snapshot.header + snapshot.entries
        with open(self.path, "r+b", opener=open_file) as file:
            try:
                calls.allocate(file.fileno(), 0, len(content))  # so that the write does not fail half-way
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

    def _replace(self, content: bytes) -> None:
        """Keeps the permissions of the file, because its workers may be different users."""
        try:
            write_and_close(open_temporary(self.path, os.lstat(self.path)), content, sync=True)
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
        """A worker that has this object's lock may be waiting for the call that this one has interrupted."""
        for monitor in (self.interrupted_file(), self.inner):
            if monitor is not None and monitor.postpone(self.close):
                return
        self.run_to_end(lambda: self.run_locked(self._close))

    def _close(self) -> None:
        self.closed()
        self.drop_file()
        self._hold = -1, None
        self.errors.close()
        self.worker.leave()

    @override
    def forked(self) -> None:
        """The child's descriptors would keep the parent's jobs and locks after the parent's death."""
        super().forked()
        self._close()


def _without_owner(change: Change) -> Change:
    if change.state != ACQUIRED:
        return change
    return Change(change.first_offset, change.last_offset, AVAILABLE, change.count)
