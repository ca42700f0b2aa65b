"""The slices of a cleaning, its results and its errors."""

from collections.abc import Iterator
from typing import NamedTuple

SLICE = "slice"  # there is more to do
NOTE = "note"  # note how far the next swap reaches, then continue
SWAP = "swap"  # replace segments by the new ones, then continue
RENAME = "rename"  # rename the files of the next new segment, then continue
WAIT = "wait"  # out of file descriptors, or a backup holds the segments: continue later


class Slices:
    """Counts the bytes that a cleaning reads and writes, and ends a slice after `size` of them."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._done = 0

    def count(self, size: int) -> None:
        self._done += size

    def end_if_full(self) -> Iterator[str]:
        if self._done >= self._size:
            yield SLICE

    def take_done(self) -> int:
        done, self._done = self._done, 0
        return done


class CleaningStats(NamedTuple):
    """Results of a complete cleaning.

    `has_worked` is false if it has only read the clean part. With `leaves_work` another cleaning may find markers free,
    or segments to merge.
    """

    end_offset: int
    bytes_read: int
    bytes_kept: int
    bytes_written: int
    scratch_bytes: int
    records_read: int
    records_kept: int
    map_used: float
    next_horizon: int
    has_worked: bool
    leaves_work: bool
    elapsed_ms: int = 0


class CleaningAbortedError(Exception):
    """The log was truncated during the cleaning."""


class SyncFailedError(OSError):
    """An fsync failed. The written data may be lost, even if a second fsync succeeds."""
