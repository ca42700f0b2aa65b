"""The two files of a running broker's journal. One takes the rounds, while the other is retired and waits for its turn.

    ready --> current --> sealed --> (the logs that it names are synced) --> (a new salt) --> ready

An entry is *live* from its round until its file is retired, or until a *void entry* cancels it. The owner of the logs
calls all methods, and none of them waits for the disk.
"""

import fcntl
import os
from collections.abc import Callable
from typing import override

from kstore._native.log.journal import BLOCK_BYTES, JournalCore
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.journal.journal_file import JournalFile
from kstore.log.partition.log_state import LogState
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX, TopicPartition

type OnVoided = Callable[[KafkaError | None], object]


class Journal(JournalCore):
    """Without a `current` file, all flushes of the directory are direct. `on_work` asks for its upkeep at once."""

    def __init__(self, log_dir: LogDir, on_work: Callable[[], object]) -> None:
        self.log_dir = log_dir
        self.ready: list[JournalFile] = []
        # The files with live entries that take no more rounds, oldest first.
        self.sealed: list[JournalFile] = []
        # True while the journal is being given back, and the error of a write that is the reason for it.
        self.is_closing = False
        self.error: OSError | None = None
        # True if a partition was deleted, whose records may be in the files.
        self.must_erase = False
        # The deleted logs that have live entries.
        self.deleted: dict[tuple[bytes | None, TopicPartition], LogState] = {}
        self._void_waiters: list[tuple[LogState, OnVoided]] = []
        self._on_work = on_work

    @property
    def files(self) -> list[JournalFile]:
        return [*self.sealed, *filter(None, [self.current]), *self.ready]

    @property
    def has_current_entries(self) -> bool:
        return self.current is not None and self.current.position > BLOCK_BYTES

    @property
    def fill(self) -> float:
        """The part of the largest possible journal that cannot take rounds now."""
        used = self.current.position - BLOCK_BYTES if self.current else 0
        return min(1, (len(self.sealed) + used / max(1, self.max_file_bytes)) / 2)

    # --- the turns of the files ---

    def add(self, file: JournalFile) -> None:
        """Takes a file without live entries."""
        self.ready.append(file)
        self._open_next()

    def seal(self) -> None:
        """Lets the other file take the next rounds, as soon as it is ready."""
        if self.current is not None:
            self.sealed.append(self.current)
            self.current = None
            self._open_next()

    def close(self, error: OSError | None = None) -> None:
        """Takes no more rounds. The live entries stay until the files are removed."""
        self.is_closing, self.error = True, self.error or error
        self.seal()

    def _open_next(self) -> None:
        if self.current is None and self.ready and not self.is_closing:
            self.current = self.ready.pop(0)
            if self.voids:
                self.on_waiting()

    def on_retired(self, file: JournalFile) -> None:
        """The oldest sealed file has a new salt, so the segments that only it has named may change."""
        self._end_entries(file)
        self.add(file)

    def on_removed(self) -> None:
        """The files are deleted, so none of their entries is live."""
        while self.sealed:
            self._end_entries(self.sealed[0])
        self.drop_files()

    def _end_entries(self, file: JournalFile) -> None:
        assert file is self.sealed[0]
        del self.sealed[0]
        newer = self.files
        for log in file.first_offsets:
            self._find_entries(log, newer)
        file.first_offsets.clear()
        self._end_waits()

    def _find_entries(self, log: LogState, files: list[JournalFile]) -> None:
        log.journal_start_offset = min((each.first_offsets.get(log, LONG_MAX) for each in files), default=LONG_MAX)
        if log.journal_start_offset == LONG_MAX:
            log.journal_end_offset = 0
        log.note_change()

    def unlock_files(self) -> None:
        """Lets readers compare the journal with the segments, because a failed disk may lose cached pages."""
        for file in self.files:
            fcntl.flock(file.handle.fd, fcntl.LOCK_UN)

    def drop_files(self) -> None:
        """Closes the files, and leaves them as they are."""
        self.current, self.ready, self.sealed, self.deleted = None, [], [], {}

    @override
    def _on_full(self) -> None:
        self.seal()
        self._on_work()

    @override
    def _on_error(self, number: int) -> None:
        """No round may follow a failed one in its file, because that would look like damage."""
        self.close(OSError(number, os.strerror(number)))
        self._on_work()

    # --- void entries (rule void-first) ---

    def request_void(self, log: LogState, offset: int) -> bool:
        """Asks for a void entry that cancels the log's live entries from `offset` on. False if there are none.

        Their records no longer count as durable, unless the segment was synced. If the log keeps them after all, as
        under a new leader, it flushes them again.
        """
        if log.journal_end_offset <= offset:
            return False
        if log.durable_offset > max(offset, log.recovery_point):
            log.lower_durable_offset(offset)
        self.voids[log] = min(offset, self.voids.get(log, offset))
        self.on_waiting()
        return True

    def on_deleted(self, log: LogState) -> None:
        """The directory of the log has got another name. Its void entry follows when that name is durable."""
        self.must_erase |= log.synced_offset > 0
        if log.journal_end_offset:
            self.deleted[log.topic_id, log.topic_partition] = log
            self._on_work()

    def awaits_void(self, log: LogState) -> bool:
        """True if the log must not change yet. A new one would inherit the entries of an earlier replica."""
        return log in self.voids or (log.topic_id, log.topic_partition) in self.deleted

    def when_voided(self, log: LogState, on_done: OnVoided) -> None:
        """For a log that `awaits_void`. `on_done` gets None, or an error if the journal is not tended any more."""
        self._void_waiters.append((log, on_done))
        self._on_work()

    def fail_waiters(self, reason: str) -> None:
        waiters, self._void_waiters = self._void_waiters, []
        for log, on_done in waiters:
            on_done(KafkaStorageError(f"the journal still has records of {log.topic_partition}: {reason}"))

    @override
    def _on_voided(self, offsets: dict[LogState, int]) -> None:
        files = self.files
        for log, offset in offsets.items():
            log.journal_end_offset = min(log.journal_end_offset, offset)
            for file in files:
                if file.first_offsets.get(log, -1) >= offset:
                    del file.first_offsets[log]
            self._find_entries(log, files)
        self._end_waits()

    def _end_waits(self) -> None:
        for log in [log for log, offset in self.voids.items() if log.journal_end_offset <= offset]:
            del self.voids[log]
        self.deleted = {key: log for key, log in self.deleted.items() if log.journal_end_offset}
        waiters, self._void_waiters = self._void_waiters, []
        for log, on_done in waiters:
            if self.awaits_void(log):
                self._void_waiters.append((log, on_done))
            else:
                on_done(None)
