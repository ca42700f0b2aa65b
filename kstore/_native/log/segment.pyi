from abc import abstractmethod
from collections.abc import Buffer

from kstore._native.storage.file_records import FileSlice

class SegmentCore:
    def fits(self, size: int, last_offset: int, max_timestamp: int, now_ms: int) -> bool: ...
    def write(self, buffer: Buffer, position: int, size: int, max_timestamp: int) -> int: ...
    def append_batches(self, batches: bytes) -> None: ...
    def index_batch_header(self, position: int, size: int, last_offset: int, max_timestamp: int) -> None: ...
    def add_index_entry(self, last_offset: int, position: int, timestamp: int, timestamp_offset: int) -> None: ...
    def slice(self, position: int, size: int) -> FileSlice | bytes: ...

    # The steps that `SegmentFiles` and `Segment` in `log/segment` add:

    @abstractmethod
    def _on_index_error(self, last_offset: int, error: Exception) -> None:
        """Handles an index entry that could not be added."""

    @abstractmethod
    def _set_roll_times(self, first_timestamp: int) -> None:
        """Computes when the segment must roll, at its first batch."""
