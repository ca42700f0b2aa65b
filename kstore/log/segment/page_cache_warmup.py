"""Page cache warm-up: another thread reads what the owner of a log must not wait for.

1. The owner reads with `wait=False`. NotCachedError is raised when a page is not in the page cache, with a `warmup`.
2. A thread that may wait for the disk passes it to `warm_page_cache`, which does the same read and discards the result.
3. The owner reads again and finds the pages in the cache.

The warm-up reads copies of the segments that open the files again, read-only. It never changes or repairs a file and
never takes a log directory offline, because it may see a segment that is out of date, deleted or half rebuilt. Each
segment is copied by the thread, without a lock, while its owner may change it: fields may not fit each other, which is
harmless because the result is discarded. The files are closed when the warm-up ends.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import SupportsIndex, overload

from kstore.errors import CorruptIndexError, KafkaStorageError, KstoreError
from kstore.log.segment.segment import Segment
from kstore.log.segment.segments import Segments
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.storage.files import OffsetIndexFile, RecordsFile, TimeIndexFile
from kstore.log.storage.log_dir import LogDir

type Warmup = Callable[[], object]


def warm_page_cache(warmup: Warmup | None) -> None:
    """Runs the warm-up of a NotCachedError, in a thread that may wait for the disk. Errors are ignored because the
    owner of the log meets them in its next read."""
    if warmup is not None:
        with suppress(OSError, KstoreError, ValueError):
            warmup()


class WarmupSegment(Segment):
    """A read-only copy of a segment. It shares the transaction index, which is in memory since the log was loaded."""

    __slots__ = ()

    def __init__(self, segment: Segment) -> None:
        super().__init__(
            segment._directory,
            segment.base_offset,
            size=segment.size,
            writable=False,
            has_txn_index=False,
            index_interval_bytes=segment.index_interval_bytes,
            max_index_bytes=segment.max_index_bytes,
            roll_jitter_ms=0,
            now_ms=segment.created_ms,
            suffix=segment.suffix,
        )
        self.txn_index = segment.txn_index
        self.health = segment.health.copy()
        self.is_time_confirmed = segment.is_time_confirmed
        self.max_timestamp = segment.max_timestamp
        self.max_timestamp_offset = segment.max_timestamp_offset

    @property
    def records(self) -> RecordsFile:
        records = self._records
        if records is None:
            records = self._records = self._directory.open_records(self._name(LOG_SUFFIX), writable=False)
        return records

    def rebuild_unfit_indexes(self, reason: object, *, wait: bool = True) -> None:
        self.rebuild_indexes(reason, wait=wait)

    def rebuild_indexes(
        self, reason: object, *, wait: bool = True, reports_damage: bool = True
    ) -> tuple[OffsetIndexFile, TimeIndexFile]:
        """Reads the batch headers that the owner of the log needs to rebuild the indexes, and rebuilds nothing."""
        self.read_all_headers(wait=True)
        raise CorruptIndexError(str(reason))


class WarmupSegments(Segments):
    """The segments that a log has now. Each is copied when it is first accessed."""

    __slots__ = ("_copies",)

    def __init__(self, segments: Segments) -> None:
        self._copies: list[Segment] = []
        self._bases = segments.base_offsets
        self._sealed_with_aborts = segments.sealed_with_aborts()
        self._segments = _CopyOnAccess(segments, self._copies)

    def close_handles(self) -> None:
        for segment in self._copies:
            segment.close_handles()


class _CopyOnAccess(list[Segment]):
    """Replaces a segment by its WarmupSegment when it is read from the list, and adds that to `copies`."""

    __slots__ = ("_copies",)

    def __init__(self, segments: Iterable[Segment], copies: list[Segment]) -> None:
        super().__init__(segments)
        self._copies = copies

    @overload
    def __getitem__(self, index: SupportsIndex) -> Segment: ...
    @overload
    def __getitem__(self, index: slice) -> list[Segment]: ...
    def __getitem__(self, index: SupportsIndex | slice) -> Segment | list[Segment]:
        if isinstance(index, slice):
            return _CopyOnAccess(super().__getitem__(index), self._copies)
        segment = super().__getitem__(index)
        if not isinstance(segment, WarmupSegment):
            segment = WarmupSegment(segment)
            self._copies.append(segment)
            self[index] = segment
        return segment

    def __iter__(self) -> Iterator[Segment]:
        return (self[index] for index in range(len(self)))


class DetachedLogDir(LogDir):
    """Log directory whose I/O errors do not take it offline.

    For warm-ups, because the owner of the log judges errors, and for logs that were deleted or moved, because a reader
    that still holds one may find its files gone.
    """

    __slots__ = ()

    def fail(self, doing: str, error: OSError) -> KafkaStorageError:
        return KafkaStorageError(f"{doing}: {error}")

    def io_error(self, doing: str, error: OSError) -> KafkaStorageError:
        return self.fail(doing, error)
