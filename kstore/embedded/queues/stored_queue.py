"""The state in the file of a queue. `queue_file` has the format, and changes the file."""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from zlib import crc32

from kstore._native.queues.deliveries import Deliveries
from kstore._native.queues.journal import JournalCore
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import check_place, stored_at
from kstore.embedded.reading.source import Source
from kstore.errors import QueueError

MAGIC = b"kstore-queue"
HEADER = re.compile(rb"(%s 1 (\S+) (\d+) (\d+)\n)(.{4})" % MAGIC, re.DOTALL)
# A read without the lock may meet a write, which looks like damage.
READS = 10


class StoredQueue(JournalCore):
    def __init__(self, path: str, log: Source, new_deliveries: Callable[[int], Deliveries]) -> None:
        JournalCore.__init__(self, path)
        self._log = log
        self._log_name = str(log._topic_partition).encode()
        self._new_deliveries = new_deliveries
        self._header_size = 0

    def parse(self, start: bytes, read_all: Callable[[], bytes]) -> bool:
        """Loads the state. False if it ends at a damaged entry. Raises QueueError for the `start` of another file."""
        header = HEADER.match(start)
        if header is None or crc32(header[1]).to_bytes(4) != header[5]:
            raise QueueError(f"{self.path} is damaged or is no queue file: delete it to get all jobs of the log again")
        if header[2] != self._log_name:
            raise QueueError(
                f"{self.path} is a queue of {header[2].decode()}, not of {self._log_name.decode()}: choose another file"
            )
        self._header_size = header.end()
        return self.begin(self._new_deliveries(int(header[3])), read_all(), header.end(), int(header[4]))

    @property
    def needed_offset(self) -> int:
        return min([self.deliveries.start_offset, *self.failed])

    @property
    def place(self) -> Place:
        """The place of the next new job."""
        return Place(self.deliveries.end_offset, self.record_offset, self.record_checksum)

    def earlier_places(self) -> list[Place]:
        return [Place(offset + 1, offset, checksum) for offset, checksum in self.records_read(self._header_size)]

    def check_log(self) -> None:
        """Raises OffsetOutOfRangeError if the log does not go on at `place`."""
        place, start_offset = self.place, self._log._bounds()[0]
        # If compaction has removed the last record, an earlier one may still show a truncation.
        if place.record_offset >= start_offset and stored_at(self._log, place.record_offset) is None:
            known = (each for each in reversed(self.earlier_places()) if stored_at(self._log, each.record_offset))
            place = next(known, place)._replace(offset=place.offset)
        check_place(self._log, place)


class QueueCopy(StoredQueue):
    """The content that a file had. It is never `run`."""

    content = b""

    def read(self, size: int) -> bytes:
        return self.content[:size]


def read_queue(path: str, log: Source) -> QueueCopy:
    """Reads a file that workers may be using, and holds up none of them. Raises QueueError, OSError."""
    # The rules of the workers are not stored, and no decision is made here.
    copy = QueueCopy(path, log, partial(Deliveries, max_deliveries=1))  # type: ignore[abstract]
    for _ in range(READS):
        copy.content = Path(path).read_bytes()
        if copy.parse(copy.content, lambda: copy.content):
            return copy
    raise QueueError(f"{path} has a damaged entry at position {copy.position}")
