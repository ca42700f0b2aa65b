"""Reads a file from the disk itself. A read through the page cache would check the cache, and displace newer data."""

import errno
import mmap
import os
from collections.abc import Callable
from contextlib import closing

BLOCK = 4096
PIECE = 1 << 20
# Errors of a single sector. File systems with checksums report their own damage so.
UNREADABLE = (errno.EIO, errno.EBADMSG, errno.ENODATA, errno.EILSEQ)

# Gets the size of each read. It may sleep, and may raise to end the work.
Pace = Callable[[int], object]


class DirectFile:
    """Blocks that cannot be read count as zeros. Methods raise OSError."""

    def __init__(self, path: str, pace: Pace) -> None:
        flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            self._descriptor = os.open(path, flags | os.O_DIRECT)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            self._descriptor = os.open(path, flags)  # a file system without direct reads
        self._pace = pace
        self.size_in_bytes = os.fstat(self._descriptor).st_size
        self._buffer = memoryview(mmap.mmap(-1, PIECE + 2 * BLOCK, mmap.MAP_PRIVATE))

    def view(self, position: int, size: int) -> memoryview:
        """At most PIECE bytes, which are valid until the next read."""
        size, skipped = max(0, min(size, PIECE, self.size_in_bytes - position)), position % BLOCK
        self._pace(size)
        whole = skipped + size + -(skipped + size) % BLOCK
        filled = self._fill(self._buffer[:whole], position - skipped)
        return self._buffer[skipped : min(filled, skipped + size)]

    def read(self, position: int, size: int) -> bytes:
        end = min(position + size, self.size_in_bytes)
        return b"".join(bytes(self.view(start, end - start)) for start in range(position, end, PIECE))

    def _fill(self, buffer: memoryview, position: int) -> int:
        try:
            return os.preadv(self._descriptor, [buffer], position)
        except OSError as error:
            if error.errno not in UNREADABLE:
                raise
        if len(buffer) > BLOCK:
            return sum(self._fill(buffer[at : at + BLOCK], position + at) for at in range(0, len(buffer), BLOCK))
        buffer[:] = bytes(len(buffer))
        return len(buffer)

    def close(self) -> None:
        os.close(self._descriptor)


def read_directly(path: str, pace: Pace) -> bytes | None:
    """The content of a small file, or None if it does not exist. Raises OSError."""
    try:
        with closing(DirectFile(path, pace)) as file:
            return file.read(0, file.size_in_bytes)
    except FileNotFoundError:
        return None
