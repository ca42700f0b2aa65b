"""Reads a file from the disk itself. A read through the page cache would check the cache, and displace newer data."""

import errno
import fcntl
import mmap
import os
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing, suppress

from kstore._native.storage.cold_chunks import REPLAYS
from kstore._native.system import calls, disk_reads
from kstore._native.system.disk_reads import CHUNK_BYTES
from kstore.log.segment.health import Place

BLOCK = 4096
# The largest sector that Linux supports. A direct read has to be aligned to the sectors of its disk.
LARGEST_BLOCK = 64 << 10
PIECE = 1 << 20
# Errors of a single sector. File systems with checksums report their own damage so.
UNREADABLE = (errno.EIO, errno.EBADMSG, errno.ENODATA, errno.EILSEQ)

# So many of the blocks that could not be read are tried again.
PROBES = 8
# An append takes the last page for cached if the previous one was recent (WARM_END_MS in `_native/log/log.pyx`).
QUIET_S = 2
# Bytes count as damaged only if a second read from the disk fails too.
MAX_RELOADS = 2

# Gets the size of each read. It may sleep, and may raise to end the work.
Pace = Callable[[int], object]


class DirectFile:
    """Blocks that cannot be read count as zeros, and are listed in `unreadable`. Methods raise OSError."""

    FLAGS = calls.DIRECT_READS

    def __init__(self, path: str, pace: Pace) -> None:
        flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            self._descriptor = os.open(path, flags | self.FLAGS)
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
            return self._read(buffer, position)
        except OSError as error:
            if error.errno not in UNREADABLE:
                raise
        if len(buffer) > (block := self._block):
            return sum(self._fill(buffer[at : at + block], position + at) for at in range(0, len(buffer), block))
        self.unreadable.append(Place(self._path, position))
        buffer[:] = bytes(len(buffer))
        return len(buffer)

    def _read(self, buffer: memoryview, position: int) -> int:
        return os.preadv(self._descriptor, [buffer], position)

    def close(self) -> None:
        os.close(self._descriptor)


class ActiveFile(DirectFile):
    """A file of an active segment. On ext4 and XFS an append would wait for each direct read, even an asynchronous one.

    So it reads through the page cache, after it has replaced the cached pages with those from the disk. Chunks that
    were not cached are dropped again. Dirty pages stay, and will overwrite their copy on the disk.
    """

    FLAGS = 0

    def __init__(self, path: str, pace: Pace) -> None:
        super().__init__(path, pace)
        calls.stop_read_ahead(self._descriptor)
        self._reloads: Counter[int] = Counter()
        self._end = 0
        self._is_repeated = False

    def view(self, position: int, size: int) -> memoryview:
        self._is_repeated = position < self._end
        found = super().view(position, size)
        self._end = position + len(found)
        return found

    def _read(self, buffer: memoryview, position: int) -> int:
        chunks = range(position // CHUNK_BYTES, (position + len(buffer) - 1) // CHUNK_BYTES + 1)
        uncached = [chunk for chunk in chunks if not self._reload(chunk)]
        try:
            return disk_reads.read_buffered(self._descriptor, buffer, position)
        finally:
            for chunk in uncached:
                self._drop(chunk)

    def _reload(self, chunk: int) -> bool:
        """True if the chunk is cached, and now comes from the disk. The kernel drops a huge page only as a whole."""
        if not disk_reads.has_cached_pages(self._descriptor, chunk):
            return False
        if self._reloads[chunk] < (MAX_RELOADS if self._is_repeated else 1):
            self._reloads[chunk] += 1
            try:
                REPLAYS.load_range(self._path, self._descriptor, chunk * CHUNK_BYTES, self._drop(chunk))
            except OSError:
                self._drop(chunk)  # One bad sector would make all of a huge page unreadable.
                return False
        return True

    def _drop(self, chunk: int) -> int:
        """Drops the pages of a chunk, except for the last page of a busy file. Returns the end of those bytes."""
        status, start = os.fstat(self._descriptor), chunk * CHUNK_BYTES
        end = start + CHUNK_BYTES
        if abs(time.time() - status.st_mtime) < QUIET_S:
            # The file may end with zeros, far behind the page that the next append needs.
            end = min(end, (min(status.st_size, self.size_in_bytes) - 1) // mmap.PAGESIZE * mmap.PAGESIZE)
        if start < end:
            calls.drop_pages(self._descriptor, start, end - start)
        return min(end, status.st_size)


def read_directly(path: str, pace: Pace, unreadable: list[Place], kind: type[DirectFile] = DirectFile) -> bytes | None:
    """The content of a small file, or None if it does not exist. Adds to `unreadable`. Raises OSError."""
    try:
        with closing(kind(path, pace)) as file:
            file.unreadable = unreadable
            return file.read(0, file.size_in_bytes)
    except FileNotFoundError:
        return None


def is_any_readable(places: Sequence[Place], kind: type[DirectFile] = DirectFile) -> bool:
    """Tries some of these blocks again, because each failing read may take seconds."""
    for path, position in places[:: -(-len(places) // PROBES)]:
        with suppress(OSError), closing(kind(path, lambda _: None)) as file:
            file.view(position, 1)
            if not file.unreadable:
                return True
    return False
