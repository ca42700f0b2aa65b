"""Reads the archive of one partition for requests, which never wait for the store themselves.

`replays` decides which downloads begin. They outlive their requests, and wake those that wait for records of the
partition. An offset leads to its row, the row to a footer, and the footer to a block.
A small object is read as a whole.
"""

import asyncio
import math
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.errors import CorruptRecordError, KafkaError, KafkaStorageError
from kstore.model import LONG_MAX
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.names import MANIFEST
from kstore.remote.objects import ABORTED, BLOCK_BYTES, Footer, is_small
from kstore.remote.pieces import LoadedBlock, Location, Piece, locate
from kstore.remote.rows import GIVEN_UP, Row, Rows
from kstore.server.remote.cache import ENTRY_BYTES, PROTECTED_S, Entry, Lease, Shelf
from kstore.server.remote.replays import LARGEST_WINDOW_BYTES, Held
from kstore.server.remote.shared import PartitionCalls
from kstore.server.task_set import TaskSet

# A block takes at least this much of a consumer's window, which thereby also limits the number of requests.
LEAST_HELD_BYTES = 512 << 10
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
    def of(cls, error: KafkaError) -> Failure:
        return cls(isinstance(error, CorruptRecordError), str(error), isinstance(error, DoubtError))

    def error(self) -> KafkaError:
        return (CorruptRecordError if self.is_damage else KafkaStorageError)(self.message)


@dataclass(slots=True)
class Demand:
    """An offset that a request has missed. It is dropped when no request has asked for it for a while."""

    first_asked_s: float
    asked_s: float
    lease: Lease
    failure: Failure | None = None


@dataclass(slots=True)
class Download:
    has_ended: asyncio.Event
    block: LoadedBlock | None = None
    failure: Failure | None = None


# A block, or a row that is read as a whole.
type Source = Location | Row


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
        self._locating_ahead: asyncio.Task[None] | None = None
        # Reading ahead pauses after a failure.
        self._failed_s = -math.inf
        self._is_closed = False
        # The last offsets at which requests have met damage, until a download of them succeeds.
        self.damaged_offsets: list[int] = []
        self._tasks = TaskSet(shared.context.start_task)

    def close(self) -> None:
        self._is_closed = True
        self._tasks.cancel()
        for shelf in (self._rows, self._footers, self._blocks):
            shelf.clear()

    def oldest_outage(self) -> tuple[int, str] | None:
        """For how many milliseconds a consumer has waited for a store that fails, and the error."""
        for demand in self._demands.values():
            if demand.failure is not None and not demand.failure.is_damage:
                return round(1000 * (self._loop.time() - demand.first_asked_s)), demand.failure.message
        return None

    # --- requests ---

    def is_ready(self, offset: int, local_start: int, consumer: Hashable) -> bool:
        """True if `read` has the block. Otherwise the consumer waits for it. Raises the error of the last attempt."""
        entry = self._blocks.find(offset)
        is_ready = entry is not None and entry.value.block is not None
        self._shared.replays.of(consumer).on_asked(self, offset, local_start, is_waiting=not is_ready)
        if not is_ready and (demand := self._demands.get(offset)) is not None:
            demand.asked_s = self._loop.time()
            if demand.failure is not None:
                raise demand.failure.error()
        return is_ready

    def read(
        self, offset: int, local_start: int, consumer: Hashable, max_bytes: int, *, min_one_batch: bool
    ) -> Piece | None:
        """Batches of one block that begin below `local_start`. None if they are not here yet, or do not fit."""
        if not self.is_ready(offset, local_start, consumer) or (max_bytes <= 0 and not min_one_batch):
            return None
        entry = self._blocks.find(offset)
        assert entry is not None
        assert entry.value.block is not None
        piece = entry.value.block.read(offset, local_start, max_bytes)
        if len(piece.batches) > max_bytes and not min_one_batch:
            return None
        if ends_block := piece.next_offset >= min(entry.offsets.stop, local_start):
            self._blocks.cache.end_protection(entry)
        self._shared.replays.of(consumer).on_served(self, piece.next_offset, ends_block=ends_block)
        return piece

    # --- plans ---

    def keep(self, offset: int, lease: Lease) -> Held | None:
        """Leases the blocks from this offset on. None if the offset cannot be read."""
        demand, size = self._demands.get(offset), 0
        if self._is_closed or (demand is not None and demand.failure is not None):
            return None
        while size < LARGEST_WINDOW_BYTES and (entry := self._blocks.find(offset)) is not None:
            entry.add_lease(lease)
            offset, size = entry.offsets.stop, size + max(entry.size, LEAST_HELD_BYTES)
        return Held(offset, size or (self.expected_bytes(offset) if demand else 0))

    def expected_bytes(self, offset: int) -> int:
        """A block with a single large batch exceeds the usual size."""
        source = self._known_source(offset)
        return BLOCK_BYTES if source is None else max(_size_of(source), LEAST_HELD_BYTES)

    def is_downloading(self, offset: int) -> bool:
        return offset in self._demands

    def demand(self, offset: int, lease: Lease) -> None:
        """Gets the block for a request that waits, and reports a failure."""
        if (demand := self._demands.get(offset)) is not None:
            demand.lease = lease
        elif len(self._demands) < MAX_DEMANDS and not ((entry := self._blocks.find(offset)) and entry.value.block):
            demand = self._demands[offset] = Demand(self._loop.time(), self._loop.time(), lease)
            self._tasks.start(self._serve(offset, demand))

    def read_ahead(self, offsets: range, max_bytes: int, lease: Lease) -> Held | None:
        """Begins one request for the first of these offsets. None if that has to wait for a later plan."""
        if self._loop.time() < self._failed_s + RETRY_S or self._blocks.find(offsets.start):
            return None
        if (first := self._locate_soon(offsets.start)) is None:
            return None
        run, size = [first], _size_of(first)
        if isinstance(first, Location):
            while (offset := run[-1].offsets.stop) in offsets and not self._blocks.find(offset):
                later = self._known_source(offset)
                if not isinstance(later, Location) or later.row != first.row or size + _size_of(later) > max_bytes:
                    break
                run.append(later)
                size += _size_of(later)
            if first.row.end_offset in offsets:
                self._locate_soon(first.row.end_offset)
        if not self._blocks.cache.make_room(size + ENTRY_BYTES * len(run)):
            return None
        self._begin_download(run, lease)
        return self.keep(offsets.start, lease)

    # --- downloads ---

    async def _serve(self, offset: int, demand: Demand) -> None:
        def is_wanted() -> bool:
            return self._loop.time() < demand.asked_s + PROTECTED_S

        try:
            while (failure := await self._load_or_reload(offset, is_wanted)) is not None:
                demand.failure = failure
                if failure.is_damage and offset not in self.damaged_offsets:
                    self.damaged_offsets = [offset, *self.damaged_offsets[:MAX_DEMANDS]]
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
                source = await self._locate(offset)
            except KafkaError as error:
                return Failure.of(error)
            if not await self._blocks.cache.wait_for_room(_size_of(source), is_wanted):
                return None
            entry = self._blocks.find(offset) or self._begin_download([source], self._demands[offset].lease)
        await entry.value.has_ended.wait()
        return entry.value.failure

    def _begin_download(self, run: list[Source], lease: Lease) -> Entry[Download]:
        entries = []
        for source in run:
            entries.append(entry := self._blocks.add(source.offsets, _size_of(source), Download(asyncio.Event())))
            entry.add_lease(lease)
            self._blocks.cache.protect(entry, math.inf)
        self._tasks.start(self._download(run, entries))
        return entries[0]

    async def _download(self, run: list[Source], entries: list[Entry[Download]]) -> None:
        failure = Failure(False, "the download has failed")
        try:
            blocks = await self._files.run(lambda files: _read_run(files, run), self._shared.calls.readers)
            for entry, block in zip(entries, blocks, strict=True):
                entry.value.block = block
                self.damaged_offsets = [each for each in self.damaged_offsets if each not in block.offsets]
                self._shared.traffic.downloaded_bytes += len(block.batches)
        except KafkaError as error:
            failure, self._failed_s = Failure.of(error), self._loop.time()
        finally:
            for entry in entries:
                if entry.value.block is None:
                    entry.value.failure = failure
                    self._blocks.remove(entry)
                elif any(offset in entry.offsets for offset in self._demands):
                    self._blocks.cache.protect(entry)
                else:
                    self._blocks.cache.end_protection(entry)
                entry.value.has_ended.set()

    # --- rows and footers ---

    def _known_row(self, offset: int) -> Row | None:
        return next(filter(None, (rows.find(offset) for rows in self._rows)), None)

    def _known_source(self, offset: int) -> Source | None:
        if (cached := self._footers.find(offset)) is not None:
            return locate(*cached.value, offset)
        row = self._known_row(offset)
        return row if row is not None and (is_small(row) or row.claim == GIVEN_UP) else None

    def _locate_soon(self, offset: int) -> Source | None:
        """After None, a later call probably has the result."""

        async def locate_quietly() -> None:
            try:
                await self._locate(offset)
            except KafkaError:  # The request that needs the block reports the error.
                self._failed_s = self._loop.time()

        source = self._known_source(offset)
        if source is None and (self._locating_ahead is None or self._locating_ahead.done()):
            self._locating_ahead = self._tasks.start(locate_quietly())
        return source

    async def _locate(self, offset: int) -> Source:
        if (source := self._known_source(offset)) is not None:
            return source
        async with self._locating:
            row = self._known_row(offset) or await self._load_row(offset)
            if (source := self._known_source(offset)) is not None:
                return source
            footer = await self._files.run(lambda files: files.read_footer(row), self._shared.calls.readers)
            self._footers.add(row.offsets, ITEM_BYTES * (len(footer.blocks) + len(footer.aborted)), (row, footer))
            return locate(row, footer, offset)

    async def _load_row(self, offset: int) -> Row:
        rows = await self._files.run(lambda files: _read_rows(files, offset), self._shared.calls.readers)
        self._rows.appendleft(rows)
        return rows[0]


def _size_of(source: Source) -> int:
    if isinstance(source, Row):
        return source.size + ITEM_BYTES * (max(0, source.footer_size) // ABORTED.size)
    return source.block.size + ITEM_BYTES * len(source.aborted)


def _read_run(files: ArchiveFiles, run: list[Source]) -> list[LoadedBlock]:
    if isinstance(row := run[0], Row):
        return [files.read_object(row) if row.has_object else LoadedBlock(row.offsets)]
    return files.read_blocks([each for each in run if isinstance(each, Location)])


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
