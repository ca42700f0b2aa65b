"""A disk whose writeback stands still until a test lets it go on."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from kstore._native.storage.writeback import set_step_hook
from kstore.log.storage import writeback

WAIT_S = 60
LIMIT_BYTES = 1 << 20


class SlowDisk:
    """Only files whose path contains `part` wait. `written` has the pairs of path and positions.

    Steps fail with `errno` if it is set.
    """

    def __init__(self, part: str) -> None:
        self.part = part
        self.goes_on = threading.Event()
        self.is_waiting = threading.Event()
        self.written = []
        self.errno = None

    def __call__(self, step):
        if any(self.part in path for path, _ in step):
            self.is_waiting.set()
            assert self.goes_on.wait(WAIT_S)
        self.written += step
        return self.errno


@contextmanager
def slow_disk(part: str = "") -> Iterator[SlowDisk]:
    disk = SlowDisk(part)
    with patch.multiple(writeback, MIN_BACKLOG_BYTES=LIMIT_BYTES, BACKLOG_PART=0, KEPT_PART=0, WAKE_BYTES=1):
        set_step_hook(disk)
        try:
            yield disk
        finally:
            set_step_hook(None)
            disk.goes_on.set()
