"""Checks that a log still goes on at the place that a cursor or a queue has stored."""

from kstore._native.batches.record import Record
from kstore._native.library.cursor_commit import checksum_of
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.isolation import Isolation
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.source import Source
from kstore.errors import OffsetOutOfRangeError


def progress_from(log: Source, place: Place, isolation: Isolation, *, follows: bool) -> Progress:
    """A reader that begins at the place. Raises as `check_place`."""
    find_committed = log._isolate(isolation)
    # The watch comes first, so that it notices a truncation right after the check.
    watch = log._truncation_watch(min(place.offset, log._bounds()[1]))
    hold = None if follows else log._hold()
    try:
        end_offset = check_place(log, place)
        return Progress(log, place.offset, None if follows else end_offset, find_committed, watch, hold)
    finally:
        del hold  # the traceback of an error would keep it


def check_place(log: Source, place: Place) -> int:
    """Returns the end offset of the log. Raises OffsetOutOfRangeError if the log does not go on at `place`."""
    start_offset, end_offset = log._bounds()
    if place.offset < start_offset:
        raise OffsetOutOfRangeError(f"the records from offset {place.offset} to {start_offset - 1} were deleted")
    if place.offset > end_offset:
        raise OffsetOutOfRangeError(
            f"it is at offset {place.offset}, but after a truncation or a power cut the log ends at {end_offset}"
        )
    if is_replaced(log, place):
        raise OffsetOutOfRangeError(
            f"after a truncation or a power cut, offset {place.record_offset} has another record than it has read"
        )
    return end_offset


def is_replaced(log: Source, place: Place) -> bool:
    """A record that is missing was deleted or compacted away, not replaced."""
    record = stored_at(log, place.record_offset)
    return record is not None and checksum_of(record) != place.record_checksum


def stored_at(log: Source, offset: int) -> Record | None:
    """The record or the transaction marker with this offset."""
    try:
        return log._record_at(offset) or marker_at(log, offset)
    except OffsetOutOfRangeError:
        return None


def marker_at(log: Source, offset: int) -> Record | None:
    try:
        batch = batch_from(log._fetch, offset) if log._is_marker(offset) else None
    except OffsetOutOfRangeError:
        return None
    return next(batch.records(), None) if batch is not None and batch.is_crc_valid() else None
