"""Reads a file from the disk itself. A read through the page cache would check the cache, and displace newer data."""

import errno
import fcntl
import mmap
import os
from collections.abc import Callable, Sequence
from contextlib import closing, suppress

from kstore._native.system import calls
from kstore.log.segment.health import Place

BLOCK = 4096
# The largest sector that Linux supports. A direct read has to be aligned to the sectors of its disk.
LARGEST_BLOCK = 64 << 10
PIECE = 1 << 20
# Errors of a single sector. File systems with checksums report their own damage so.
UNREADABLE = (errno.EIO, errno.EBADMSG, errno.ENODATA, errno.EILSEQ)

# So many of the blocks that could not be read are tried again.
PROBES = 8

# Gets the size of each read. It may sleep, and may raise to end the work.
Pace = Callable[[int], object]


class DirectFile:
    """Blocks that cannot be read count as zeros, and are listed in `unreadable`. Methods raise OSError."""

    def __init__(self, path: str, pace: Pace) -> None:
        flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            self._descriptor = os.open(path, flags | calls.DIRECT_READS)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            self._descriptor = os.open(path, flags)  # a file system without direct reads
        self._path = path
        self._pace = pace
        self._block = BLOCK
        self.unreadable: list[Place] = []
        self.size_in_bytes = os.fstat(self._descriptor).st_size
        self._buffer = memoryview(mmap.mmap(-1, PIECE + 2 * LARGEST_BLOCK, mmap.MAP_PRIVATE))

    def view(self, position: int, size: int) -> memoryview:
        """At most PIECE bytes, which are valid until the next read."""
        size = max(0, min(size, PIECE, self.size_in_bytes - position))
        self._pace(size)
        while True:
            skipped = position % self._block
            whole = skipped + size + -(skipped + size) % self._block
            try:
                filled = self._fill(self._buffer[:whole], position - skipped)
            except OSError as error:
                if error.errno != errno.EINVAL or not self._align_otherwise():
                    raise
            else:
                return self._buffer[skipped : min(filled, skipped + size)]

    def _align_otherwise(self) -> bool:
        """Tries larger sectors, and then the page cache. False if nothing is left to try."""
        if not (flags := fcntl.fcntl(self._descriptor, fcntl.F_GETFL)) & calls.DIRECT_READS:
            return False
        self._block *= 2
        if self._block > LARGEST_BLOCK:
            self._block = BLOCK
            fcntl.fcntl(self._descriptor, fcntl.F_SETFL, flags & ~calls.DIRECT_READS)
        return True

    def read(self, position: int, size: int) -> bytes:
        end = min(position + size, self.size_in_bytes)
        return b"".join(bytes(self.view(start, end - start)) for start in range(position, end, PIECE))

    def _fill(self, buffer: memoryview, position: int) -> int:
        try:
            return os.preadv(self._descriptor, [buffer], position)
        except OSError as error:
            if error.errno not in UNREADABLE:
                raise
        if len(buffer) > (block := self._block):
            return sum(self._fill(buffer[at : at + block], position + at) for at in range(0, len(buffer), block))
        self.unreadable.append(Place(self._path, position))
        buffer[:] = bytes(len(buffer))
        return len(buffer)

    def close(self) -> None:
        os.close(self._descriptor)


def read_directly(path: str, pace: Pace, unreadable: list[Place]) -> bytes | None:
    """The content of a small file, or None if it does not exist. Adds to `unreadable`. Raises OSError."""
    try:
        with closing(DirectFile(path, pace)) as file:
            file.unreadable = unreadable
            return file.read(0, file.size_in_bytes)
    except FileNotFoundError:
        return None


def is_any_readable(places: Sequence[Place]) -> bool:
    """Tries some of these blocks again, because each failing read may take seconds."""
    for path, position in places[:: -(-len(places) // PROBES)]:
        with suppress(OSError), closing(DirectFile(path, lambda _: None)) as file:
            file.view(position, 1)
            if not file.unreadable:
                return True
    return False
