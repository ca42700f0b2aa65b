"""A disk whose writeback stands still until a test lets it go on."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from kstore.log.storage import writeback

WAIT_S = 60
LIMIT_BYTES = 1 << 20


class SlowDisk:
    """Only files whose path contains `part` wait. `written` has the pairs of path and positions."""

    def __init__(self, part: str) -> None:
        self.part = part
        self.goes_on = threading.Event()
        self.is_waiting = threading.Event()
        self.written = []
        self._write_back = writeback.write_back

    def __call__(self, step, lock):
        if any(self.part in file.path for file, _ in step):
            self.is_waiting.set()
            assert self.goes_on.wait(WAIT_S)
        self.written += [(file.path, positions) for file, positions in step]
        return self._write_back(step, lock)


@contextmanager
def slow_disk(part: str = "") -> Iterator[SlowDisk]:
    disk = SlowDisk(part)
    with patch.multiple(writeback, write_back=disk, MIN_BACKLOG_BYTES=LIMIT_BYTES, BACKLOG_PART=0, WAKE_BYTES=1):
        try:
            yield disk
        finally:
            disk.goes_on.set()
