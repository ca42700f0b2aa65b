"""The chunks of files that a replay brings from the disk. They must not displace the records that are read often.

Linux protects pages that were used twice, and a single `sendfile` uses a large page many times. So a chunk that came
from the disk is demoted when it has been sent. It stays cached while memory is free, and a second reader promotes it
as usual. Chunks that were cached before the replay are left alone.

Threads load, and the event loop demotes. There is no lock, because wrong state only leads to worse advice.
"""

import os
from collections import OrderedDict

from kstore._native.system import calls
from kstore._native.system.disk_reads import CHUNK_BYTES, demote_pages, find_cold_chunks, load_pages

MAX_FILES = 4096
# A file is read in whole chunks if less than this was loaded since its last load. A consumer of many partitions
# returns to each so late that the rest of a chunk might be evicted by then.
WHOLE_CHUNKS_WITHIN_BYTES = 16 << 20
# The same for reading ahead. Only a few files get that at a time, so that the disk's queue stays short.
READ_AHEAD_WITHIN_BYTES = 4 * CHUNK_BYTES
READ_AHEAD_BYTES = 4 * CHUNK_BYTES
# Smaller sends share a demotion, and smaller reads at random positions get no whole chunk.
LARGE_BYTES = 512 << 10
# A send can demote this many chunks before the one in which it begins.
CHUNKS_BEHIND = 2


class ColdChunks:
    """The chunks of one file that were not cached, and have not been sent since."""

    __slots__ = ("ahead", "has_large_pages", "is_cold", "loaded", "loaded_at", "size")

    def __init__(self) -> None:
        self.is_cold = bytearray()
        self.size = 0
        # The positions of the last load of this file, and the value of `Replays.loaded_bytes` after it.
        self.loaded = range(0)
        self.loaded_at = -WHOLE_CHUNKS_WITHIN_BYTES
        # The position from which to read ahead, or 0.
        self.ahead = 0
        # True if its pages may be larger than LARGE_BYTES. The kernel cannot demote a part of a page.
        self.has_large_pages = False

    def on_sent(self, descriptor: int, position: int, end: int) -> None:
        if position // LARGE_BYTES == end // LARGE_BYTES and end < self.size:
            return
        # The next fetch searches the last batches again, and repeats one that was cut. So a chunk stays in use until
        # a send begins after it. A reader of few files can afford to wait for one more.
        is_cold, current = self.is_cold, position // CHUNK_BYTES
        first_in_use = current - 1 if self.ahead else current
        for chunk in range(max(0, current - CHUNKS_BEHIND), min((end - 1) // CHUNK_BYTES + 1, len(is_cold))):
            is_done = chunk < first_in_use or end >= self.size
            if is_cold[chunk] and (is_done or not self.ahead):  # The half-sent chunks of many partitions add up.
                start, stop = chunk * CHUNK_BYTES, (chunk + 1) * CHUNK_BYTES
                if not (is_done or self.has_large_pages):  # Small pages cost more, so a send demotes only its own.
                    start, stop = max(start, position - position % LARGE_BYTES), min(stop, end + -end % LARGE_BYTES)
                if start < stop:
                    demote_pages(descriptor, start, stop - start)
                is_cold[chunk] = not is_done


class Replays:
    """The files whose records were sent from the disk lately, by their paths."""

    def __init__(self) -> None:
        self.files: OrderedDict[str, ColdChunks] = OrderedDict()
        self.loaded_bytes = 0
        # The paths and chunks that threads are loading now.
        self.loading: list[tuple[str, int]] = []

    def load(self, path: str, descriptor: int, position: int, end: int) -> bool:
        """Brings at least this range into the page cache. True if `read_ahead` should follow. Raises OSError."""
        file = self.files.get(path) or self._add(path)
        last_chunk = (end - 1) // CHUNK_BYTES
        if end > file.size or not any(file.is_cold[last_chunk : last_chunk + 1]):
            status = os.fstat(descriptor)
            file.size = status.st_size
            file.has_large_pages |= (calls.read_ahead_bytes(status.st_dev) or CHUNK_BYTES) > LARGE_BYTES
            file.is_cold = find_cold_chunks(descriptor, file.size)
        # A connection may ask for the bytes that another thread is reading ahead. That is not a new load.
        loaded = file.loaded
        if position not in loaded or end - 1 not in loaded:
            loaded = file.loaded = self._plan(file, position, end)
        try:
            self.load_range(path, descriptor, loaded.start, loaded.stop)
        except OSError:
            # A bad sector elsewhere in these chunks must not stop this reader, but it fails all of a huge page.
            calls.drop_pages(descriptor, loaded.start, len(loaded))
            file.loaded, file.ahead = range(0), 0
            self.load_range(path, descriptor, position, end)
        return file.ahead > 0

    def _plan(self, file: ColdChunks, position: int, end: int) -> range:
        """Chooses the positions to load now, and those to read ahead."""
        distance = self.loaded_bytes - file.loaded_at
        size = end - position
        is_sequential = file.loaded.start <= position <= file.loaded.stop + READ_AHEAD_BYTES
        if distance < WHOLE_CHUNKS_WITHIN_BYTES and (is_sequential or size >= LARGE_BYTES):
            position, end = position - position % CHUNK_BYTES, end + -end % CHUNK_BYTES
            size, file.has_large_pages = CHUNK_BYTES, True
        file.ahead = end if is_sequential and distance < READ_AHEAD_WITHIN_BYTES and end < file.size else 0
        file.loaded_at = self.loaded_bytes = self.loaded_bytes + size
        return range(position, min(end, file.size))

    def read_ahead(self, path: str, descriptor: int) -> None:
        """Loads the next chunks while the last one is being sent. Raises OSError."""
        if (file := self.files.get(path)) and (position := file.ahead):
            self.load_range(path, descriptor, position, min(position + READ_AHEAD_BYTES, file.size))

    def load_range(self, path: str, descriptor: int, position: int, end: int) -> None:
        """Loads one chunk after the other. Raises OSError."""
        while position < end:
            chunk = position // CHUNK_BYTES
            self.loading.append((path, chunk))
            try:
                load_pages(descriptor, position, min(end, (chunk + 1) * CHUNK_BYTES))
            finally:
                self.loading.remove((path, chunk))
            position = (chunk + 1) * CHUNK_BYTES

    def is_loading(self, path: str, position: int, end: int) -> bool:
        """The kernel counts pages as cached while it reads them, but a send would wait for them."""
        return any(
            (path, each) in self.loading for each in range(position // CHUNK_BYTES, (end - 1) // CHUNK_BYTES + 1)
        )

    def _add(self, path: str) -> ColdChunks:
        if len(self.files) >= MAX_FILES:
            self.files.popitem(last=False)
        return self.files.setdefault(path, ColdChunks())


# All brokers of a process share it, as they share the page cache.
REPLAYS = Replays()
