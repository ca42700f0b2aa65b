"""Sends bytes of the copies again, to merge small extents, drop deleted records and replace lost packs."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from kstore._native.batches.batch import iter_batches
from kstore.cli.backups.leaders import Leaders
from kstore.cli.backups.partition_copy import PartitionCopy
from kstore.cli.backups.reading import RESPONSE_BYTES, read_ranges
from kstore.cli.terminal.places import Key
from kstore.client.stores.background import map_ahead
from kstore.client.stores.store import ObjectStore
from kstore.operations.backups.points.layout import DATA, Extent, File
from kstore.operations.backups.points.packer import MAX_EXTENT_BYTES
from kstore.operations.backups.points.running import PACK_PART, Order
from kstore.operations.backups.points.tidying import Limits, merges

# Few and large merges cause few requests. But thousands of partitions may be busy, and each extent costs time in each
# point.
LIMITS = Limits(large_bytes=1 << 20, run_bytes=7 << 20, run_extents=96)
# For each point, of the work that can wait.
LEAST_BUDGET_BYTES = 16 << 20
# A compacted copy is not renewed for its size while it is this small.
SMALL_COPY_BYTES = 1 << 20


class Job(NamedTuple):
    """Neighbouring extents of one segment, which become one."""

    copy: PartitionCopy
    base_offset: int
    first_offset: int
    extents: tuple[Extent, ...]

    @property
    def size(self) -> int:
        return sum(each.size for each in self.extents)


class Tending:
    """The work of one point. Its methods raise RepeatError, CommandError and StoreError, and can then be repeated."""

    def __init__(self, leaders: Leaders, store: ObjectStore, order: Order, budget_bytes: int) -> None:
        self._leaders, self._store, self._order = leaders, store, order
        self._budget = self._successors_budget = (
            math.inf if order.is_single_run else max(budget_bytes, LEAST_BUDGET_BYTES)
        )
        self._unwanted_packs = {*order.partly_used_packs, *order.lost_packs}

    def _is_old(self, copy: PartitionCopy) -> bool:
        return abs(self._order.now_ms - copy.renewed_ms) >= PACK_PART * self._order.old.keep_ms

    def renew_if_due(self, copy: PartitionCopy, source_size: int | None) -> None:
        """For a compacted partition. The same size shows that the source has removed nothing."""
        is_large = source_size is not None and copy.size > max(2 * source_size, SMALL_COPY_BYTES)
        if copy.successor is None and copy.segments and (is_large or (self._is_old(copy) and source_size != copy.size)):
            copy.successor = PartitionCopy(copy.key, copy.topic_id, copy.start_offset, self._order.now_ms)

    def advance_successors(self, copies: Mapping[Key, PartitionCopy]) -> None:
        successors = {key: each.successor for key, each in copies.items() if each.successor is not None}
        ranges = {key: range(each.end_offset, copies[key].end_offset) for key, each in successors.items()}
        for piece in read_ranges(self._leaders, ranges) if self._successors_budget > 0 else ():
            if not piece.batches:  # The next round moves the start, and a later point begins again.
                copies[piece.key].successor = None
                continue
            successors[piece.key].add(piece, self._order.packer, self._order.now_ms)
            self._successors_budget -= sum(map(len, piece.batches))
            if self._successors_budget <= 0:
                break
        for key, successor in successors.items():
            if copies[key].successor is successor and successor.end_offset >= copies[key].end_offset:
                copies[key].take_over(successor)

    def send_again(self, copies: Collection[PartitionCopy], compacted: Collection[Key]) -> None:
        """A copy is emptied if neither the source nor the store has its bytes. The round then fetches all of it."""
        batch: dict[Key, Job] = {}
        size = 0
        for job in (job for copy in copies for job in self._jobs(copy, is_compacted=copy.key in compacted)):
            if job.copy.key in batch or size >= RESPONSE_BYTES:
                self._run(batch)
                batch, size = {}, 0
            batch[job.copy.key] = job
            size += job.size
        self._run(batch)

    def _jobs(self, copy: PartitionCopy, *, is_compacted: bool) -> Iterator[Job]:
        if self._order.lost_packs:
            copy.successor = None
        first_base = next(iter(copy.segments), copy.start_offset)
        if first_base < copy.start_offset and self._budget > 0 and not is_compacted and self._is_old(copy):
            self._trim(copy, first_base)
        for base_offset, file in list(copy.segments.items()):
            extents = file.extents
            for run in _runs(extents, self._due_extents(file, is_sealed=file.next_offset < copy.end_offset)):
                first_offset = extents[run.start - 1].next_offset if run.start else base_offset
                job = Job(copy, base_offset, first_offset, extents[run.start : run.stop])
                self._budget -= job.size
                yield job

    def _due_extents(self, file: File, *, is_sealed: bool) -> set[int]:
        has_budget, extents = self._budget > 0, file.extents
        unwanted = self._unwanted_packs if has_budget else self._order.lost_packs
        due = {number for number, each in enumerate(extents) if each.pack in unwanted} if unwanted else set()
        if has_budget and (is_sealed or len(extents) >= LIMITS.run_extents or file.size >= LIMITS.run_bytes):
            due.update(*merges(extents, is_sealed=is_sealed, limits=LIMITS))
        # The packs of this point may not be in the store yet.
        return {number for number in due if extents[number].pack in self._order.old.packs}

    def _trim(self, copy: PartitionCopy, base_offset: int) -> None:
        """Removes the batches below the start from the first segment."""
        file = copy.segments[base_offset]
        first, *others = (each for each in file.extents if each.next_offset > copy.start_offset)
        if first.pack not in self._order.old.packs:
            return
        if (content := self._read_stored([first])) is None:
            copy.clear(copy.start_offset, self._order.now_ms)
            return
        batch = next(each for each in iter_batches(content) if each.next_offset > copy.start_offset)
        if batch.position:
            first = self._order.packer.add(content[batch.position :])._replace(next_offset=first.next_offset)
        self._budget -= len(content)
        extents = first, *others
        trimmed = file._replace(extents=extents, size=sum(each.size for each in extents))
        del copy.segments[base_offset]
        copy.segments = {min(batch.base_offset, copy.start_offset): trimmed} | copy.segments
        copy.renewed_ms = self._order.now_ms

    def _run(self, jobs: Mapping[Key, Job]) -> None:
        """Prefers the source, because the extents of a merge lie in as many packs."""
        ranges = {key: range(job.first_offset, job.extents[-1].next_offset) for key, job in jobs.items()}
        fetched = {key: list[memoryview]() for key in jobs}
        for piece in read_ranges(self._leaders, ranges):
            fetched[piece.key] += [piece.content] if piece.batches else []
        for key, job in jobs.items():
            joined = b"".join(fetched.pop(key))
            is_in_source = _matches(joined, job.extents)
            if (content := joined if is_in_source else self._read_stored(job.extents)) is not None:
                # Deleted records get a pack of their own, which then leaves the store together with them.
                extent = self._order.packer.add(content, is_alone=not is_in_source)
                self._replace(job, extent._replace(next_offset=job.extents[-1].next_offset))
            elif self._leaders.is_served(key):
                job.copy.clear(job.copy.start_offset, self._order.now_ms)

    def _read_stored(self, extents: Collection[Extent]) -> bytes | None:
        """None if one of them is missing or damaged."""
        parts = map_ahead(lambda each: self._store.read_range(f"{DATA}/{each.pack}", each.position, each.size), extents)
        content = b"".join(each or b"" for each in parts)
        return content if _matches(content, extents) else None

    def _replace(self, job: Job, extent: Extent) -> None:
        if (file := job.copy.segments.get(job.base_offset)) is not None and job.extents[0] in file.extents:
            first = file.extents.index(job.extents[0])
            extents = *file.extents[:first], extent, *file.extents[first + len(job.extents) :]
            job.copy.segments[job.base_offset] = file._replace(extents=extents)


def _runs(extents: Sequence[Extent], numbers: Collection[int]) -> Iterator[range]:
    """Neighbours among these numbers, up to the size of an extent."""
    start = end = size = 0
    for number in sorted(numbers):
        if number != end or size + extents[number].size > MAX_EXTENT_BYTES:
            yield from [range(start, end)] * (end > start)
            start, size = number, 0
        end, size = number + 1, size + extents[number].size
    yield from [range(start, end)] * (end > start)


def _matches(content: bytes, extents: Collection[Extent]) -> bool:
    view, positions = memoryview(content), list(accumulate((each.size for each in extents), initial=0))
    pairs = zip(extents, positions, strict=False)
    return len(content) == positions[-1] and all(crc32(view[at : at + each.size]) == each.crc for each, at in pairs)
