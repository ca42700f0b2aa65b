"""The records of a tiered partition that only the brokers have, including those of the active segment.

The first of them is looked up once for each end of the archive, and the event loop never waits for the disk.
"""

import asyncio
from contextlib import suppress
from typing import NamedTuple
from weakref import WeakKeyDictionary

from kstore.errors import KstoreError, NotCachedError
from kstore.log.partition.retention import CLOCK_SKEW_MS
from kstore.log.segment.page_cache_warmup import WarmupSegment
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from kstore.log.storage.files import Directory
from kstore.server.remote.archive import Archive, Mode

# A new leader usually has its manifest within this time. Its whole tail would look unarchived before.
MANIFEST_WAIT_MS = 10_000
# A segment may be from before its topic was tiered, when `segment.ms` had its ordinary default.
ORDINARY_SEGMENT_MS = 7 * 24 * 3_600_000


class Unarchived(NamedTuple):
    size: int
    age_ms: int


class FirstBatch(NamedTuple):
    position: int
    timestamp: int
    # The last change of its segment.
    modified_ms: int


class Boundary:
    """The place in a log where its archive ends. It keeps no segment, whose files would stay open."""

    def __init__(self, archive: Archive, segment: Segment, offset: int) -> None:
        context, directory = archive.context, archive.log.directory
        self.offsets = segment.base_offset, offset
        self._seen_ms = context.clock.now_ms()
        self._created_ms = None if segment.was_loaded else segment.created_ms
        # This estimate holds until the batch is read.
        self.batch = FirstBatch(0, segment.began_ms, self._seen_ms)
        try:
            self.batch = _read_batch(directory, segment, offset, wait=False) or self.batch
        except NotCachedError:
            copy = WarmupSegment(segment)
            reading = context.loop.run_in_executor(context.cold_reads, _read_from_disk, directory, copy, offset)
            reading.add_done_callback(self._on_read)

    def _on_read(self, reading: asyncio.Future[FirstBatch | None]) -> None:
        with suppress(asyncio.CancelledError):
            self.batch = reading.result() or self.batch

    def arrival_ms(self, segment_ms: int) -> int:
        """Producers may send any timestamp, so it counts only if the segment can have been active at that time."""
        latest_ms, earliest_ms = min(self._seen_ms, self.batch.modified_ms), self._created_ms
        if earliest_ms is None:
            earliest_ms = max(0, latest_ms - max(segment_ms, ORDINARY_SEGMENT_MS))
        if max(0, earliest_ms - CLOCK_SKEW_MS) <= self.batch.timestamp <= latest_ms + CLOCK_SKEW_MS:
            return min(self.batch.timestamp, latest_ms)
        return max(earliest_ms, latest_ms - segment_ms)


_boundaries: WeakKeyDictionary[Archive, Boundary] = WeakKeyDictionary()


def unarchived_of(archive: Archive) -> Unarchived | None:
    """None while a new leader reads its manifest. If it cannot, the whole tail counts."""
    assert archive.mode is Mode.TIERED
    log, outline, clock = archive.log, archive.outline, archive.context.clock
    offset = max(log.log_start_offset, 0 if outline is None else outline.end_offset)
    if offset >= log.log_end_offset or not (segments := log.segments.starting_from(offset)):
        return Unarchived(0, 0)
    if outline is None and archive.failure is None and clock.monotonic_ms() < archive.began_ms + MANIFEST_WAIT_MS:
        return None
    boundary = _boundaries.get(archive)
    if boundary is None or boundary.offsets != (segments[0].base_offset, offset):
        boundary = _boundaries[archive] = Boundary(archive, segments[0], offset)
    size = sum(each.size for each in segments) - boundary.batch.position
    return Unarchived(max(0, size), max(0, clock.now_ms() - boundary.arrival_ms(log.config.segment_ms)))


def _read_batch(directory: Directory, segment: Segment, offset: int, *, wait: bool) -> FirstBatch | None:
    """None after an error, which the upload reports. Another leader's archive may end within a segment."""
    try:
        modified_ms = directory.modified_ms(file_name(segment.base_offset, LOG_SUFFIX), wait=wait)
        found = segment.translate_offset(offset, wait=wait) if offset > segment.base_offset else None
        header = next(segment.records.batch_headers(found.position if found else 0, segment.size, wait=wait), None)
    except NotCachedError:
        raise
    except OSError, KstoreError, ValueError:
        return None
    return None if header is None else FirstBatch(header.position, header.max_timestamp, modified_ms)


def _read_from_disk(directory: Directory, copy: WarmupSegment, offset: int) -> FirstBatch | None:
    try:
        return _read_batch(directory, copy, offset, wait=True)
    finally:
        copy.close_handles()
