"""One of the two files of a running broker's journal. Its methods wait for the disk, and raise OSError.

A file begins small, and its rounds extend it when they reach its end (`_native/log/journal.pyx`). It shrinks again when
the load has been lower for some time.
"""

import errno
import fcntl
import mmap
import os
from collections.abc import Callable
from contextlib import suppress
from typing import override

from kstore._native.log.journal import BLOCK_BYTES, JournalFileCore
from kstore._native.storage.file import open_to_write
from kstore._native.storage.new_files import make_directory, open_file
from kstore._native.system import calls
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.layout import Header
from kstore.log.journal.presence import file_paths, has_journal, remove_journal
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.disk_space import KIB, MIB

# The smallest file takes 320 rounds, so a quiet broker reaches the age of a checkpoint without growth.
MIN_FILE_BYTES, MAX_FILE_BYTES = 1280 * KIB, 128 * MIB
# A round or a flush waits behind at most one such write of zeros.
ZEROS_BYTES = 128 * KIB
# A sync is free on these file systems and protects nothing, and a journal would only take memory.
IN_MEMORY = (b"tmpfs", b"ramfs")
# These give each write new blocks. Zeros would neither reserve space nor erase records.
COPYING_ON_WRITE = (b"btrfs", b"zfs", b"bcachefs")


class JournalFile(JournalFileCore):
    def __init__(self, path: str, *, writes_in_place: bool) -> None:
        """Creates the file without a header."""
        os.close(open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        self.handle = open_to_write(path)
        fcntl.flock(self.handle.fd, fcntl.LOCK_EX)  # rule readers-refuse
        with suppress(OSError):  # Some file systems cannot bypass the page cache.
            fcntl.fcntl(self.handle.fd, fcntl.F_SETFL, calls.DIRECT_READS)
        self.writes_in_place = writes_in_place
        self._inode = os.fstat(self.handle.fd).st_ino
        self.size = MIN_FILE_BYTES if writes_in_place else BLOCK_BYTES
        self._write_zeros(0, self.size)
        calls.sync_data(self.handle.fd)
        # The end of the rounds of earlier uses. Only zeros follow it and `position`.
        self._old_end = self.position = BLOCK_BYTES

    @property
    def has_records(self) -> bool:
        return max(self._old_end, self.position) > BLOCK_BYTES

    @property
    def is_removed(self) -> bool:
        return not os.fstat(self.handle.fd).st_nlink

    @override
    def note_size(self, size: int) -> bytes:
        self.noted_size = size
        return Header(self.salt, size, self._inode).encode()

    def renew(self, *, erases: bool, max_bytes: int, is_cancelled: Callable[[], bool] = bool) -> None:
        """Makes all rounds in the file invalid, with one write, and cuts it to `max_bytes`.

        The next use overwrites the rounds of the last one. The rounds behind those are erased now, or with `erases`
        all. If that is cancelled, the next renewal completes it.
        """
        kept, end = BLOCK_BYTES if erases else self.position, max(self._old_end, self.position)
        size = min(self.size, max_bytes if self.writes_in_place else kept)
        self.salt = int.from_bytes(os.urandom(8), signed=True)
        with mmap.mmap(-1, BLOCK_BYTES) as block:  # A direct write needs aligned memory.
            block.write(self.note_size(size))
            self._write(block, 0)
        calls.sync_data(self.handle.fd)
        self._old_end = min(end, size)
        if size < self.size or kept < end:
            if size < self.size:
                os.ftruncate(self.handle.fd, size)
            if self._write_zeros(kept, self._old_end, is_cancelled):
                self._old_end = min(kept, size)
            calls.sync_data(self.handle.fd)
        self.size, self.position = size, BLOCK_BYTES

    def _write_zeros(self, start: int, end: int, is_cancelled: Callable[[], bool] = bool) -> bool:
        """False if it was cancelled."""
        with mmap.mmap(-1, ZEROS_BYTES) as zeros, memoryview(zeros) as view:
            for position in range(start, end, ZEROS_BYTES):
                if is_cancelled():
                    return False
                with view[: end - position] as part:
                    self._write(part, position)
        return True

    def _write(self, content: mmap.mmap | memoryview, position: int) -> None:
        written = os.pwrite(self.handle.fd, content, position)
        if written < len(content):  # The second attempt names the reason.
            os.pwrite(self.handle.fd, content[written:], position + written)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def create_files(root: str, file_system: bytes) -> list[JournalFile]:
    """Raises OSError, and then leaves nothing behind if it can.

    The headers come last, so a file with a header shows that the other one must exist.
    """
    files: list[JournalFile] = []
    remove_journal(root)  # An attempt without a free descriptor may have left it.
    directory = os.path.join(root, JOURNAL_DIR)
    if not has_journal(root):
        make_directory(directory)
    try:
        for path in file_paths(root):
            files.append(JournalFile(path, writes_in_place=file_system not in COPYING_ON_WRITE))
        fsync_directory(directory)
        fsync_directory(root)
        for file in files:
            file.renew(erases=False, max_bytes=MIN_FILE_BYTES)
    except OSError as error:
        files.clear()
        error.__traceback__ = None  # It would keep a file open.
        with suppress(OSError):
            remove_journal(root)
        raise
    return files
