"""Reads the archive of one partition for requests, which never wait for the store themselves.

A read that misses the cache starts a download, which outlives the request. The end of the download wakes the requests
that wait for records of the partition. An offset leads to its row, the row to a footer, and the footer to a block.
"""

import asyncio
import math
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.errors import CorruptRecordError, KafkaError, KafkaStorageError
from kstore.model import LONG_MAX
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.names import MANIFEST
from kstore.remote.objects import BLOCK_BYTES, Footer
from kstore.remote.pieces import LoadedBlock, Location, Piece, locate
from kstore.remote.rows import GIVEN_UP, Row, Rows
from kstore.server.remote.cache import PROTECTED_S, Entry, Shelf
from kstore.server.remote.shared import PartitionCalls

BLOCKS_AHEAD = 8
# A partition keeps a few runs of rows, for consumers at different offsets. A run needs 4 KB.
ROW_RUNS, ROWS_PER_RUN = 4, 64
# The memory of a decoded block or aborted transaction in a footer.
ITEM_BYTES = 200
RETRY_S = 1
# Further offsets of a partition have to wait, so that no client can start any number of tasks.
MAX_DEMANDS = 64


class DoubtError(KafkaStorageError):
    """The store or the settings may be older than the log (rule keep-note)."""


class Failure(NamedTuple):
    """Stands for an exception, whose traceback would keep evicted blocks in memory."""

    is_damage: bool
    message: str
    is_doubt: bool = False

    @classmethod
    def of(cls, error: KafkaError) -> "Failure":
        return cls(isinstance(error, CorruptRecordError), str(error), isinstance(error, DoubtError))

    def error(self) -> KafkaError:
        return (CorruptRecordError if self.is_damage else KafkaStorageError)(self.message)


@dataclass(slots=True)
class Demand:
    """An offset that a request has missed. It is dropped when no request has asked for it for a while."""

    first_asked_s: float
    asked_s: float
    failure: Failure | None = None


@dataclass(slots=True)
class Download:
    has_ended: asyncio.Event
    block: LoadedBlock | None = None
    failure: Failure | None = None


class Reader:
    def __init__(self, files: PartitionCalls, wake: Callable[[], None], on_failure: Callable[[Failure], None]) -> None:
        self._files = files
        self._shared = shared = files.shared
        self._loop = shared.context.loop
        self._wake = wake
        self._on_failure = on_failure
        # They are not in the cache, because each miss would cost a download of the whole manifest.
        self._rows: deque[Rows] = deque(maxlen=ROW_RUNS)
        self._footers: Shelf[tuple[Row, Footer]] = Shelf(shared.indexes)
        self._blocks: Shelf[Download] = Shelf(shared.blocks)
        self._demands: dict[int, Demand] = {}
        self._locating = asyncio.Lock()
        self._reading_ahead: asyncio.Task[None] | None = None
        self._tasks: dict[asyncio.Task[None], None] = {}

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for shelf in (self._rows, self._footers, self._blocks):
            shelf.clear()

    def _start(self, work: Coroutine[object, None, None]) -> asyncio.Task[None]:
        task = self._shared.context.start_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def oldest_outage(self) -> tuple[int, str] | None:
        """For how many milliseconds a consumer has waited for a store that fails, and the error."""
        for demand in self._demands.values():
            if demand.failure is not None and not demand.failure.is_damage:
                return round(1000 * (self._loop.time() - demand.first_asked_s)), demand.failure.message
        return None

    # --- requests ---

    def is_ready(self, offset: int) -> bool:
        """True if `read` has the block. Otherwise its download begins. Raises the error of the last attempt."""
        entry = self._blocks.find(offset)
        if entry is not None and entry.value.block is not None:
            return True
        if (demand := self._demands.get(offset)) is not None:
            demand.asked_s = self._loop.time()
            if demand.failure is not None:
                raise demand.failure.error()
        elif len(self._demands) < MAX_DEMANDS:
            demand = self._demands[offset] = Demand(self._loop.time(), self._loop.time())
            self._count_readers()
            self._start(self._serve(offset, demand))
        return False

    def read(self, offset: int, local_start: int, max_bytes: int, *, min_one_batch: bool) -> Piece | None:
        """Batches of one block that begin below `local_start`. None if they are not here yet, or do not fit."""
        if not self.is_ready(offset) or (max_bytes <= 0 and not min_one_batch):
            return None
        entry = self._blocks.find(offset)
        assert entry is not None
        assert entry.value.block is not None
        piece = entry.value.block.read(offset, local_start, max_bytes)
        if len(piece.batches) > max_bytes and not min_one_batch:
            return None
        if piece.next_offset >= min(entry.offsets.stop, local_start):
            self._blocks.cache.end_protection(entry)
        # Each partition that is being read gets the same share of the cache.
        count = min(BLOCKS_AHEAD, self._blocks.cache.max_bytes // BLOCK_BYTES // self._count_readers() - 1)
        if count > 0 and (self._reading_ahead is None or self._reading_ahead.done()):
            self._reading_ahead = self._start(self._read_ahead(entry.offsets.stop, local_start, count))
        return piece

    def _count_readers(self) -> int:
        """Notes a read of this partition, and returns the number of partitions that were read lately."""
        recent, now_s = self._shared.recent_readers, self._loop.time()
        recent.pop(self._files.topic_partition, None)
        recent[self._files.topic_partition] = now_s
        while recent[oldest := next(iter(recent))] < now_s - PROTECTED_S:
            del recent[oldest]
        return len(recent)

    # --- downloads ---

    async def _serve(self, offset: int, demand: Demand) -> None:
        def is_wanted() -> bool:
            return self._loop.time() < demand.asked_s + PROTECTED_S

        try:
            while (failure := await self._load_or_reload(offset, is_wanted)) is not None:
                demand.failure = failure
                self._on_failure(failure)
                self._wake()
                await sleep(RETRY_S)
                if not is_wanted():
                    break
        finally:
            del self._demands[offset]
        self._wake()

    async def _load_or_reload(self, offset: int, is_wanted: Callable[[], bool]) -> Failure | None:
        failure = await self._load(offset, is_wanted)
        if failure is None or not failure.is_damage:
            return failure
        # The stored manifest may name another object by now, or the bytes were damaged on their way.
        self._rows.clear()
        self._footers.clear()
        return await self._load(offset, is_wanted)

    async def _load(self, offset: int, is_wanted: Callable[[], bool]) -> Failure | None:
        if (entry := self._blocks.find(offset)) is None:
            try:
                location = await self._locate(offset)
            except KafkaError as error:
                return Failure.of(error)
            if location is None or not await self._blocks.cache.wait_for_room(_size_of(location), is_wanted):
                return None
            entry = self._blocks.find(offset) or self._begin_download(location)
        await entry.value.has_ended.wait()
        return entry.value.failure

    async def _read_ahead(self, offset: int, end_offset: int, count: int) -> None:
        with suppress(KafkaError):  # The request that needs the block reports the error.
            while count and offset < end_offset:
                if (entry := self._blocks.find(offset)) is None:
                    location = await self._locate(offset)
                    if location is None or not self._blocks.cache.make_room(_size_of(location)):
                        return
                    entry = self._blocks.find(offset) or self._begin_download(location)
                offset, count = entry.offsets.stop, count - 1

    def _begin_download(self, location: Location) -> Entry[Download]:
        entry = self._blocks.add(location.offsets, _size_of(location), Download(asyncio.Event()))
        self._blocks.cache.protect(entry, math.inf)
        self._start(self._download(location, entry))
        return entry

    async def _download(self, location: Location, entry: Entry[Download]) -> None:
        download = entry.value
        try:
            download.block = await self._files.run(lambda files: files.read_block(location), self._shared.calls.readers)
            self._shared.traffic.downloaded_bytes += location.block.size
            self._blocks.cache.protect(entry)
        except KafkaError as error:
            download.failure = Failure.of(error)
        finally:
            if download.block is None:
                download.failure = download.failure or Failure(False, "the download has failed")
                self._blocks.remove(entry)
            download.has_ended.set()

    async def _locate(self, offset: int) -> Location | None:
        """Returns None for offsets that were given up, and caches a block without batches for them."""
        if (cached := self._footers.find(offset)) is not None:
            return locate(*cached.value, offset)
        async with self._locating:
            if (cached := self._footers.find(offset)) is not None:
                return locate(*cached.value, offset)
            row = await self._row_of(offset)
            offsets = range(row.first_offset, row.end_offset)
            if row.claim == GIVEN_UP:
                entry = self._blocks.add(offsets, 0, Download(asyncio.Event(), LoadedBlock(offsets)))
                entry.value.has_ended.set()
                self._blocks.cache.protect(entry)
                return None
            footer = await self._files.run(lambda files: files.read_footer(row), self._shared.calls.readers)
            self._footers.add(offsets, ITEM_BYTES * (len(footer.blocks) + len(footer.aborted)), (row, footer))
            return locate(row, footer, offset)

    async def _row_of(self, offset: int) -> Row:
        for rows in self._rows:
            if (row := rows.find(offset)) is not None:
                return row
        rows = await self._files.run(lambda files: _read_rows(files, offset), self._shared.calls.readers)
        self._rows.appendleft(rows)
        return rows[0]


def _size_of(location: Location) -> int:
    return location.block.size + ITEM_BYTES * len(location.aborted)


def read_served_manifest(files: ArchiveFiles) -> Manifest:
    """A missing manifest counts as an outage, because its folder may return (rule keep-note)."""
    if (stored := files.read_manifest()) is None:
        raise DoubtError(f"the manifest of {files.folder} is missing")
    return stored.manifest


def _read_rows(files: ArchiveFiles, offset: int) -> Rows:
    """The row of this offset, and some after it."""
    manifest = read_served_manifest(files)
    if offset < manifest.start_offset or manifest.is_closed:
        raise KafkaStorageError(f"offset {offset} of {files.folder} is being deleted")
    if (row := manifest.rows.find(offset)) is None:
        raise DamagedArchiveError(f"{files.address_of(MANIFEST)}: the manifest ends before offset {offset}")
    return manifest.rows.between(row.first_offset, LONG_MAX, ROWS_PER_RUN)
