from abc import abstractmethod
from collections.abc import Callable

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.log.log import FetchData
from kstore._native.monitor import Monitor
from kstore.embedded.paths.directory_locks import UnflushedMarks
from kstore.embedded.reading.lookup import Place
from kstore.log.partition.append import LogAppendInfo
from kstore.replica.partition import Partition

def check_next_offset(name: object, end_offset: int, expected_offset: int | None) -> int: ...

class HostCore(Monitor):
    _watchers: dict[tuple[str, int], dict[tuple[Callable[[], bool], Callable[[], object]], None]]
    _is_tended: bool
    _index_blocks: dict[int, bytes]
    _unflushed_marks: dict[Partition, object]
    _marks: UnflushedMarks

    def append(
        self,
        partition: Partition,
        data: bytearray,
        now_ms: int,
        expected_offset: int | None,
        builder: BatchBuilder | None = None,
    ) -> LogAppendInfo: ...
    def append_unflushed(
        self,
        partition: Partition,
        data: bytearray,
        now_ms: int,
        expected_offset: int | None,
        builder: BatchBuilder | None = None,
    ) -> LogAppendInfo: ...
    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData: ...
    def _write(
        self, partition: Partition, data: bytearray, checked: object, now_ms: int, expected_offset: int | None
    ) -> LogAppendInfo: ...
    def find_record(self, partition: Partition, offset: int, place: Place | None = None) -> Record | None: ...

    # The steps that `LocalHost` in `host.py` adds:

    @abstractmethod
    def check_partition(self, partition: Partition) -> None:
        """Raises ClosedError, or UnknownTopicOrPartitionError if the partition was deleted."""

    @abstractmethod
    def _append_rarely(
        self, partition: Partition, data: bytearray, checked: object, now_ms: int, expected_offset: int | None
    ) -> LogAppendInfo:
        """An append that runs Python code, such as a roll."""

    @abstractmethod
    def flush(self, partition: Partition, end_offset: int | None = None) -> None:
        """Makes the records below `end_offset` durable."""

    @abstractmethod
    def _call_watchers(self, partition: Partition, *, all_of_them: bool = False) -> None:
        """Wakes the readers that wait for records of the partition. The lock is held."""
