"""A file without a name, for data that its user can do without. It never makes a disk full."""

import errno
import os
from contextlib import suppress
from tempfile import TemporaryFile

from kstore._native.system import calls
from kstore.log.storage.disk_space import FileSystemSize

WRITEBACK_BYTES = 1024 * 1024


class DiskScratchFile:
    """Methods raise OSError. ENOSPC means that the file takes about half of the space that was free."""

    def __init__(self, directory: str, suffix: str) -> None:
        """A file system without O_TMPFILE shows a name with `suffix` for a moment."""
        self._directory = directory
        self._file = TemporaryFile(dir=directory, suffix=suffix, buffering=0)  # noqa: SIM115
        self._size = self._written_back = 0

    def append(self, data: bytes) -> None:
        self._check_room(len(data))
        rest = memoryview(data)
        while rest:
            rest = rest[self._file.write(rest) :]
        self._size += len(data)
        if self._size - self._written_back >= WRITEBACK_BYTES:
            # This starts to write the pages. Many dirty ones would make the kernel hold back appends to all logs.
            start, self._written_back = self._written_back, self._size
            calls.drop_pages(self._file.fileno(), start, self._size - start)

    def read(self, position: int, size: int) -> bytes:
        self._check_room(0)  # producers may need the space by now
        return os.pread(self._file.fileno(), size, position)

    def _check_room(self, more: int) -> None:
        disk = FileSystemSize(self._directory)
        if disk.available - more < self._size + more + disk.margin:
            raise OSError(errno.ENOSPC, f"only {disk.available} bytes are free")

    def close(self) -> None:
        with suppress(OSError):  # a late write error is of no concern
            self._file.close()
