"""The option `delete_finished`: deletes the records that all queues and cursors of a log have finished."""

import logging
from collections.abc import Callable
from contextlib import suppress
from time import monotonic, thread_time
from typing import TYPE_CHECKING, Protocol
from weakref import ref

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.writable_source import WritableSource
from kstore.errors import ClosedError, KafkaStorageError
from kstore.log.storage.disk_space import FileSystemSize

if TYPE_CHECKING:
    from kstore.embedded.queues.finished import NamedReaders

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=24 * 3600)

# Failed jobs get a warning once they keep so much, or a segment.
WARNING_BYTES = 1024 * 1024
# The background work rests so many times as long as its last look for finished records has taken.
REST_FACTOR = 50


class Background(Protocol):
    before_background_work: Callable[[], object]

    def tend(self, *, is_background: bool = False) -> None: ...


def finished_offset(source: WritableSource, readers: NamedReaders, least: int) -> int | None:
    """Returns the offset before which the records can be deleted, or None if it is below `least`."""
    if not _may_delete_finished(source):
        return None
    offset = readers.finished_offset(source, least=least, warning_bytes=min(WARNING_BYTES, source.config.segment_bytes))
    return offset if offset is not None and source.hide_finished(offset) else None


def _may_delete_finished(source: WritableSource) -> bool:
    if source.config.delete or not source.config.compact:
        return source.may_delete_finished()
    line = (
        '%s: delete_finished deletes nothing with cleanup_policy="compact". With "compact,delete" it would also'
        " delete the current values of a table"
    )
    _rarely.log(source.path, logging.WARNING, line, source.path)
    return False


class BackgroundDeletion:
    """Deletes finished records before each round of the host's background work, for as long as the source is in use."""

    def __init__(self, source: WritableSource, readers: NamedReaders) -> None:
        self._source = ref(source)
        self._readers = readers
        self._next_look_s = 0.0

    def start(self, host: Background, background: bool) -> None:
        host.before_background_work = self._free_segments
        # A program may always end without `close`, and before the first round of its background thread.
        with suppress(KafkaStorageError):  # It is logged, and a full disk must not keep the workers out.
            if (source := self._source()) and _may_delete_finished(source) and background and self._free_segments():
                host.tend(is_background=True)

    def _free_segments(self) -> bool:
        """True after a deletion. That takes fsyncs, so it waits for a whole segment unless the disk is nearly full."""
        if (source := self._source()) is None:
            return False
        disk, began_s = FileSystemSize(source.path), thread_time()
        with suppress(ClosedError):
            start_offset, end_offset = source.bounds()
            least = max(start_offset + 1, 0 if disk.available < disk.margin else source.first_segment_end())
            if least <= end_offset and monotonic() >= self._next_look_s:
                offset = finished_offset(source, self._readers, least)
                self._next_look_s = monotonic() + REST_FACTOR * (thread_time() - began_s)
                if offset is not None:
                    source.delete_in_background(offset)
                    return True
        return False
