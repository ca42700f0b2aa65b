from abc import abstractmethod
from collections.abc import Callable
from typing import NoReturn

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.builder import BatchBuilder
from kstore._native.log.segment import SegmentCore
from kstore._native.monitor import Monitor
from kstore._native.storage.file_records import FileRecords
from kstore.embedded.paths.directory_locks import UnflushedMarks
from kstore.embedded.shared.appender import Precondition
from kstore.embedded.shared_page import SharedPage

def set_size(records: FileRecords, size: int) -> None: ...

class AppenderCore(Monitor):
    _unflushed_mark: object
    _marks: UnflushedMarks
    lazy_offset: int

    def append(
        self,
        data: bytearray,
        now_ms: int,
        expected_offset: int | Precondition | None,
        builder: BatchBuilder | None = None,
        wait: bool = True,
        flush: bool = True,
    ) -> int: ...
    def _drop_mark(self, synced_offset: int) -> None: ...
    def _write(self, segment: SegmentCore, batch: RecordBatch) -> None: ...
    def run_exclusive[*Arguments, Result](
        self, function: Callable[[*Arguments], Result], *arguments: *Arguments
    ) -> Result: ...

    # The steps that `SharedHost` in `host.py` adds:

    @abstractmethod
    def refuse(self) -> NoReturn:
        """Raises the error for `refusal`."""

    @abstractmethod
    def join(self) -> SharedPage:
        """Makes this process a member unless it is one, and sets `_page`. Raises ClosedError."""

    @abstractmethod
    def sync(self, end_offset: int) -> None:
        """Makes the records below `end_offset` durable."""

    @abstractmethod
    def _check_keys(self, batch: RecordBatch) -> None:
        """Raises InvalidRecordError for a record without a key if another member compacts the log."""

    @abstractmethod
    def _append_rarely(self, batch: RecordBatch, now_ms: int, expected_offset: int | Precondition | None) -> None:
        """Stamps and appends a checked batch, after a repair or a roll if one is needed."""

    @abstractmethod
    def _write_error(self, number: int) -> Exception:
        """The error for a write that has failed with this errno."""

    @abstractmethod
    def _on_long_wait(self) -> None:
        """Called whenever another process has kept the lock for a tenth of a second."""
