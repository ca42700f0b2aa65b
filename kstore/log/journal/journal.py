"""The two files of a running broker's journal. One takes the rounds, while the other is retired and waits for its turn.

    ready --> current --> sealed --> (the logs that it names are synced) --> (a new salt) --> ready

The owner of the logs calls the methods of `Journal`. Those of `JournalFile` wait for the disk, and run in a thread.
"""

import errno
import fcntl
import mmap
import os
from collections.abc import Callable
from contextlib import suppress

from kstore._native.log.journal import BLOCK_BYTES, JournalCore
from kstore._native.storage.file import open_to_write
from kstore._native.storage.new_files import make_directory, open_file
from kstore._native.system import calls
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.layout import encode_header
from kstore.log.journal.presence import file_paths, has_journal, remove_journal
from kstore.log.partition.log_state import LogState
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.disk_space import MIB, FileSystemSize
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX

MAX_FILE_BYTES, MIN_FILE_BYTES = 64 * MIB, MIB
# Both files together take at most a sixteenth of their file system.
FILE_SYSTEM_PART = 32
# A round waits behind at most one such write of zeros.
ZEROS_BYTES = 256 * 1024


class JournalFile:
    """Its methods raise OSError."""

    def __init__(self, path: str, size: int) -> None:
        os.close(open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        self.handle = open_to_write(path)
        fcntl.flock(self.handle.fd, fcntl.LOCK_EX)  # rule readers-refuse
        with suppress(OSError):  # Some file systems cannot bypass the page cache.
            fcntl.fcntl(self.handle.fd, fcntl.F_SETFL, calls.DIRECT_READS)
        self.size = size
        self.salt = 0
        # The bytes from here on are zeros. A new file has none yet.
        self.written_end = size
        # The end of the rounds of its last use.
        self.rounds_end = BLOCK_BYTES
        self.first_offsets: dict[LogState, int] = {}

    @property
    def has_records(self) -> bool:
        return self.written_end > BLOCK_BYTES

    @property
    def is_removed(self) -> bool:
        return not os.fstat(self.handle.fd).st_nlink

    def renew(self) -> None:
        """Makes all rounds in the file invalid, with one write."""
        self.salt = int.from_bytes(os.urandom(8), signed=True)
        with mmap.mmap(-1, BLOCK_BYTES) as block:  # A direct write needs aligned memory.
            block.write(encode_header(self.salt))
            self._write(block, 0)
        calls.sync_data(self.handle.fd)

    def erase(self, start: int, is_cancelled: Callable[[], bool]) -> None:
        """Writes zeros over old rounds. In a new file it allocates the blocks, so that rounds change no metadata."""
        with mmap.mmap(-1, ZEROS_BYTES) as zeros, memoryview(zeros) as view:
            for position in range(start, self.written_end, ZEROS_BYTES):
                if is_cancelled():
                    return
                with view[: self.written_end - position] as part:
                    self._write(part, position)
        calls.sync_data(self.handle.fd)
        self.written_end = start

    def _write(self, content: mmap.mmap | memoryview, position: int) -> None:
        if os.pwrite(self.handle.fd, content, position) < len(content):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def file_bytes_for(disk: FileSystemSize) -> int:
    return max(min(MAX_FILE_BYTES, disk.total // FILE_SYSTEM_PART // MIB * MIB), MIN_FILE_BYTES)


def create_files(root: str, size: int, is_cancelled: Callable[[], bool]) -> list[JournalFile]:
    """Returns no files if it is cancelled. Raises OSError. Nothing is left behind in both cases."""
    files: list[JournalFile] = []
    remove_journal(root)  # An attempt without a free descriptor may have left it.
    directory = os.path.join(root, JOURNAL_DIR)
    if not has_journal(root):
        make_directory(directory)
    try:
        for path in file_paths(root):
            files.append(JournalFile(path, size))
            files[-1].erase(BLOCK_BYTES, is_cancelled)
            files[-1].renew()
        fsync_directory(directory)
        fsync_directory(root)
        if not is_cancelled():
            return files
    except OSError:
        files.clear()
        remove_journal(root)
        raise
    files.clear()
    remove_journal(root)
    return []


class Journal(JournalCore):
    """Without a `current` file, all flushes of the directory are direct. `on_sealed` gets work for a checkpoint."""

    def __init__(self, log_dir: LogDir, on_sealed: Callable[[], object]) -> None:
        self.log_dir = log_dir
        self.current: JournalFile | None = None
        self.ready: list[JournalFile] = []
        # The files with live entries that take no more rounds, oldest first.
        self.sealed: list[JournalFile] = []
        # True while the journal is being given back.
        self.is_closing = False
        # True if a partition was deleted, whose records may be in the files.
        self.must_erase = False
        self._on_sealed = on_sealed

    @property
    def files(self) -> list[JournalFile]:
        return [*self.sealed, *filter(None, [self.current]), *self.ready]

    @property
    def has_current_entries(self) -> bool:
        return self.current is not None and bool(self._first_offsets)

    @property
    def fill(self) -> float:
        """The part of the files that cannot take rounds now."""
        used = sum(file.size for file in self.sealed) + (self._position - BLOCK_BYTES if self.current else 0)
        return used / max(1, sum(file.size for file in self.files))

    def add(self, file: JournalFile) -> None:
        """Takes a file without live entries."""
        self.ready.append(file)
        self._open_next()

    def seal(self) -> None:
        """Lets the other file take the next rounds, as soon as it is ready."""
        if (file := self.current) is not None:
            file.rounds_end, file.written_end = self._position, max(file.written_end, self._position)
            self.sealed.append(file)
            self.current = self._handle = None
            self._open_next()

    def _open_next(self) -> None:
        if self.current is None and self.ready and not self.is_closing:
            file = self.current = self.ready.pop(0)
            self._handle, self._size, self._salt, self._position = file.handle, file.size, file.salt, BLOCK_BYTES
            self._first_offsets = file.first_offsets

    def on_renewed(self, file: JournalFile) -> None:
        """The oldest sealed file has a new salt, so the segments that only it has named may change."""
        assert file is self.sealed[0]
        newer = self.files[1:]
        for log in file.first_offsets:
            log.journal_start_offset = min((each.first_offsets.get(log, LONG_MAX) for each in newer), default=LONG_MAX)
            log.note_change()
        file.first_offsets.clear()

    def on_retired(self, file: JournalFile) -> None:
        self.sealed.remove(file)
        self.add(file)

    def on_removed(self) -> None:
        """The files are deleted, so none of their entries is live."""
        while self.sealed:
            self.on_renewed(self.sealed[0])
            del self.sealed[0]
        self.drop_files()

    def unlock_files(self) -> None:
        """Lets readers compare the journal with the segments, because a failed disk may lose cached pages."""
        for file in self.files:
            fcntl.flock(file.handle.fd, fcntl.LOCK_UN)

    def drop_files(self) -> None:
        """Closes the files, and leaves them as they are."""
        self.current = self._handle = None
        self.ready, self.sealed = [], []

    def _on_full(self) -> None:
        self.seal()
        self._on_sealed()

    def _on_error(self, number: int, *, is_sync: bool) -> None:
        """No round may follow a failed one in its file, because that would look like damage."""
        self.is_closing = True
        self.seal()
        if number != errno.EINTR:
            report = self.log_dir.sync_error if is_sync else self.log_dir.io_error
            report("writing the journal", OSError(number, os.strerror(number)))
            self._on_sealed()
