"""One of the two files of a running broker's journal. Its methods wait for the disk, and raise OSError.

A file begins small, and its rounds extend it when they reach its end (`_native/log/journal.pyx`). It shrinks again when
it is renewed after a shorter use.
"""

import errno
import fcntl
import mmap
import os
from contextlib import suppress

from kstore._native.log.journal import BLOCK_BYTES, GROWTH_BYTES, JournalFileCore
from kstore._native.storage.file import open_to_write
from kstore._native.storage.new_files import make_directory, open_file
from kstore._native.system import calls
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.layout import Header
from kstore.log.journal.presence import file_paths, has_journal, remove_journal
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.disk_space import KIB, MIB

# The smallest file takes 320 rounds, so a quiet broker reaches the age of a checkpoint without growth.
MIN_FILE_BYTES, MAX_FILE_BYTES = 1280 * KIB, 64 * MIB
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

    def note_size(self, size: int) -> bytes:
        self.noted_size = size
        return Header(self.salt, size, self._inode).encode()

    def renew(self, *, erases: bool) -> None:
        """Makes all rounds in the file invalid, with one write.

        The next use overwrites the rounds of the last one. The rounds behind those are erased now, or with `erases`
        all.
        """
        kept, end = BLOCK_BYTES if erases else self.position, max(self._old_end, self.position)
        size = min(self.size, max(MIN_FILE_BYTES, kept + GROWTH_BYTES)) if self.writes_in_place else kept
        self.salt = int.from_bytes(os.urandom(8), signed=True)
        with mmap.mmap(-1, BLOCK_BYTES) as block:  # A direct write needs aligned memory.
            block.write(self.note_size(size))
            self._write(block, 0)
        calls.sync_data(self.handle.fd)
        if size < self.size or kept < end:
            if size < self.size:
                os.ftruncate(self.handle.fd, size)
            self._write_zeros(kept, min(end, size))
            calls.sync_data(self.handle.fd)
        self.size, self._old_end, self.position = size, kept, BLOCK_BYTES

    def _write_zeros(self, start: int, end: int) -> None:
        with mmap.mmap(-1, ZEROS_BYTES) as zeros, memoryview(zeros) as view:
            for position in range(start, end, ZEROS_BYTES):
                with view[: end - position] as part:
                    self._write(part, position)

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
            file.renew(erases=False)
    except OSError as error:
        files.clear()
        error.__traceback__ = None  # It would keep a file open.
        with suppress(OSError):
            remove_journal(root)
        raise
    return files
