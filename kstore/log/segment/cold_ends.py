"""The last pages of a segment's indexes, when they have left the page cache.

A write to a part of a page first reads that page. So the event loop looks before it writes, and lets a thread read.
"""

from contextlib import suppress

from kstore._native.storage.file import is_end_cached, warm_end
from kstore._native.storage.file_records import FileRecords
from kstore.log.segment.segment_files import SegmentFiles


class ColdEnds:
    """The files that a thread has to read. They include the records, because an append waits only once."""

    __slots__ = ("_paths",)

    def __init__(self, segment: SegmentFiles) -> None:
        self._paths = [f"{segment._directory.path}/{name}" for name in segment.file_names()]

    def warm_end(self) -> None:
        """Runs in any thread. Errors are left to the write."""
        for path in self._paths:
            with suppress(OSError):
                warm_end(path)


def find_cold_ends(segment: SegmentFiles, *, is_for_abort: bool = False) -> ColdEnds | None:
    """None if the segment can be sealed without a read. With `is_for_abort`: if it can index an aborted transaction."""
    if not isinstance(segment.records_if_open, FileRecords):
        return None
    if is_for_abort:
        paths = [f"{segment._directory.path}/{segment.txn_index.name}"] if segment.txn_index.exists else []
    else:
        paths = [index.path for index in segment.indexes_on_disk()]
    return None if all(map(is_end_cached, paths)) else ColdEnds(segment)
