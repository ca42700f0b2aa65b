"""The last matches in the windows of one step back. The partitions share a limit of records and one of bytes."""

from collections import Counter, deque
from collections.abc import Iterable

from kstore._native.batches.record import Record
from kstore.cli.terminal.places import Key

MAX_BYTES = 8 * 1024 * 1024
SHARED_RECORDS, RECORDS_PER_WINDOW = 400, 10


class LastMatches:
    """A window leaves `kept` if there is no room even for its last match. One match always stays."""

    def __init__(self, keys: Iterable[Key], max_per_window: int) -> None:
        self.kept = {key: deque[Record]() for key in keys}
        self.discarded = Counter[Key]()
        self._max_per_window = max_per_window
        self._max_count = SHARED_RECORDS + RECORDS_PER_WINDOW * len(self.kept)
        self._count = self._bytes = 0

    def add(self, key: Key, record: Record) -> None:
        self.kept[key].append(record)
        self._count += 1
        self._bytes += _size_of(record)
        self._trim(key, self._max_per_window)
        while self._is_over_limit() and self._max_per_window > 1:
            self._max_per_window //= 2
            for each in self.kept:
                self._trim(each, self._max_per_window)
        if self._is_over_limit():
            self._trim(key, 0)
            del self.kept[key]

    def _is_over_limit(self) -> bool:
        return self._count > self._max_count or (self._bytes > MAX_BYTES and self._count > 1)

    def _trim(self, key: Key, length: int) -> None:
        while len(self.kept[key]) > length:
            self._bytes -= _size_of(self.kept[key].popleft())
            self._count -= 1
            self.discarded[key] += 1


def _size_of(record: Record) -> int:
    headers = sum(len(name) + len(data or b"") for name, data in record.headers)
    return len(record.key or b"") + len(record.value or b"") + headers
