import os
from abc import abstractmethod
from collections.abc import Callable
from typing import NoReturn

from kstore._native.monitor import Monitor
from kstore.log.queues.deliveries import Change, Deliveries

ENTRY_SIZE: int

def last_record(offset: int, checksum: int, recovery_id: int) -> Change: ...
def with_run(last: Change, offset: int, series: int) -> Change: ...
def encode_entries(changes: list[Change], crc: int) -> bytes: ...

class ChangeFile(Monitor):
    path: str
    deliveries: Deliveries
    failed: dict[int, Change]
    runs: dict[int, int]
    record_offset: int
    record_checksum: int
    recovery_id: int
    position: int
    limit: int
    writes: int
    def __init__(self, path: str) -> None: ...
    def run[*Arguments, Result](self, function: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result: ...
    def interrupted_file(self) -> ChangeFile | None: ...
    def read(self, size: int) -> bytes: ...
    def begin(self, deliveries: Deliveries, content: bytes, header_size: int, limit: int) -> bool: ...
    def store(self, changes: list[Change]) -> None: ...
    def overwrite(self, content: bytes, size: int) -> None: ...
    def forget_state(self) -> None: ...
    def records_read(self, header_size: int) -> list[tuple[int, int]]: ...
    def sync_entries(self) -> bool: ...
    def drop_file(self) -> None: ...

    # The steps that `QueueFile` in `embedded/queues/queue_file.py` adds:

    @abstractmethod
    def refuse(self) -> NoReturn:
        """Raises the error for `refusal`."""

    @abstractmethod
    def load(self, status: os.stat_result) -> None:
        """Calls `begin` with the content of the locked file, or replaces the file."""

    @abstractmethod
    def compact(self) -> None:
        """Replaces the locked file with a shorter one of the same state, or raises `limit`."""

    @abstractmethod
    def compact_in_place(self) -> None:
        """Calls `overwrite` with the state, because the disk has no room for more entries."""

    @abstractmethod
    def forked(self) -> None:
        """Sets `refusal` in a child of the process that has opened the file."""

    @abstractmethod
    def _on_long_wait(self) -> None:
        """Called whenever another process has kept the lock for a tenth of a second."""
