"""The note of the last sync of a broker's log, in `.kstore_recoveries` (rules complete-data and known-loss).

The journal shows where a log ended, but not after a sync of its segment, and the checkpoints are seconds old. Without
the note, a killed broker would not notice that its last acknowledged batches are gone, and would lead without them.

The note is not synced, so it is a lower bound of the log end. A truncation lowers it durably before it removes records.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kstore.log.recoveries import lower_flushed_offset, note_flush
from kstore.log.storage.files import Directory
from kstore.model import LONG_MAX


class Lowering(NamedTuple):
    """The step of a flush job that lowers a note."""

    run: Callable[[], None]


class FlushNote:
    """The owner of the log calls the public methods. Their results run in a flush job, one job at a time."""

    __slots__ = ("_offset", "_truncations")

    def __init__(self) -> None:
        # The file has no higher offset.
        self._offset = LONG_MAX
        # The number of truncations that have begun.
        self._truncations = 0

    def begin_raising(self, directory: Directory, flushed_offset: int, may_create: bool) -> Callable[[], None]:
        """Returns the step that writes the note after a flush, unless a truncation has begun by then."""
        return partial(self._raise, directory, flushed_offset, self._truncations, may_create)

    def begin_lowering(self, directory: Directory, end_offset: int) -> Lowering | None:
        """Returns the step that a truncation to `end_offset` has to wait for, if there is one."""
        self._truncations += 1
        return Lowering(partial(self._lower, directory, end_offset)) if end_offset < self._offset else None

    def _raise(self, directory: Directory, flushed_offset: int, truncations: int, may_create: bool) -> None:
        # The offset rises first, so a truncation either sees it or is seen here.
        self._offset = max(self._offset, flushed_offset)
        if truncations == self._truncations:
            note_flush(directory, flushed_offset, create=may_create)

    def _lower(self, directory: Directory, end_offset: int) -> None:
        lower_flushed_offset(directory.path, end_offset)
        self._offset = end_offset
