"""Hides the records that a durable writer in another process has written, but not flushed yet.

Before such a write, the writer locks one byte of the partition's directory, whose number is the offset at which the log
ends. It drops the lock once all its records are on the disk. So a reader first finds the end of the files, and then
looks for a lock. A writer with `durable=False` takes none, and its records are visible at once. A broker takes none
either, so a reader flushes its records itself.
"""

import os
from contextlib import suppress

from kstore.log.cleaner.holds import lowest_lock
from kstore.model import LONG_MAX

# A reader that has found a writer with `durable=False` does not look for a killed durable one for this long.
LAZY_WRITER_S = 0.1


class FlushedEnd:
    """What one reader knows. The records below `offset` need no further look."""

    __slots__ = ("holds", "is_held", "offset", "trusted_until")

    def __init__(self) -> None:
        self.offset = 0
        # True if the last look has hidden records, and the number of such looks.
        self.is_held = False
        self.holds = 0
        self.trusted_until = 0.0

    def note(self, visible_end: int, end_offset: int) -> int:
        """Returns the end for a reader, which falls only with the end of the files."""
        self.offset = offset = min(max(visible_end, self.offset), end_offset)
        self.holds += self.is_held or offset < end_offset
        self.is_held = offset < end_offset
        return offset


def first_unflushed_offset(directory: str) -> int:
    """The lowest offset that a durable writer has locked, or LONG_MAX."""
    with suppress(OSError):  # On a file system without locks, the writer has none either.
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            return lowest_lock(descriptor, 0, LONG_MAX)
        finally:
            os.close(descriptor)
    return LONG_MAX
