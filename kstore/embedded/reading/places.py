"""Checks that a log still continues at the place that a cursor or a queue has stored.

Both follow one rule after a power cut. A reader stores the id of the log's last recovery with its place. If later
recoveries have removed only unflushed records that it had read, it continues where the first new record is
(`lost_offset_of`). Any other loss is an error. The checksum of the last record shows most of them. `check_history`
finds the others, in which the same record was appended again, or the log no longer has it.
"""

import logging
import os
from contextlib import suppress

from kstore._native.batches.record import Record
from kstore.embedded.reading.cursor_commit import checksum_of
from kstore.embedded.reading.cursor_file import Place, place_after
from kstore.embedded.reading.isolation import Isolation
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.truncation_watch import truncated
from kstore.errors import CorruptRecordError, KstoreError, LogTruncatedError, OffsetOutOfRangeError
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.log.log_id import NO_TAG, read_log_tag
from kstore.log.recoveries import NO_RECOVERY, Kind, begin_recoveries, lines_since, losses_since, lost_offset
from kstore.log.storage.directory import shell_word


def progress_from(source: Source, place: Place, isolation: Isolation, *, follows: bool) -> Progress:
    """A reader that begins at the place. Raises as `check_place`."""
    find_committed = source.isolate(isolation)
    # The watch comes first, so that it notices a truncation right after the check.
    watch = source.truncation_watch(min(place.offset, source.bounds()[1]))
    hold = None if follows else source.hold()
    try:
        end_offset = check_place(source, place)
        until = None if follows else end_offset
        return Progress(source, place.offset, until, find_committed, watch, hold, expects_no_transaction=True)
    finally:
        del hold  # the traceback of an error would keep it


def check_place(source: Source, place: Place) -> int:
    """Returns the end offset of the log. Raises OffsetOutOfRangeError if the log does not continue at `place`."""
    start_offset, end_offset = source.bounds()
    if place.offset < start_offset:
        raise OffsetOutOfRangeError(f"the records from offset {place.offset} to {start_offset - 1} were deleted")
    if place.offset > end_offset:
        raise OffsetOutOfRangeError(
            f"it is at offset {place.offset}, but after a truncation or a power cut the log ends at {end_offset}"
        )
    if is_replaced(source, place):
        raise OffsetOutOfRangeError(
            f"after a truncation or a power cut, offset {place.record_offset} has a different record than the one it"
            " has read"
        )
    return end_offset


def is_replaced(source: Source, place: Place) -> bool:
    """A record that is missing was deleted or compacted away, not replaced. A damaged one shows nothing."""
    record = readable_at(source, place.record_offset)
    return record is not None and checksum_of(record) != place.record_checksum


def stored_at(source: Source, offset: int) -> Record | None:
    """The record or the transaction marker with this offset."""
    try:
        return source.record_at(offset) or marker_at(source, offset)
    except OffsetOutOfRangeError:
        return None


def readable_at(source: Source, offset: int) -> Record | None:
    """As `stored_at`, but None for a damaged record."""
    try:
        return stored_at(source, offset)
    except CorruptRecordError:
        return None


def place_at(source: Source, offset: int) -> Place:
    return place_after(readable_at(source, offset - 1), offset)


def marker_at(source: Source, offset: int) -> Record | None:
    try:
        batch = batch_from(source.fetch, offset) if source.is_marker(offset) else None
    except OffsetOutOfRangeError:
        return None
    return next(batch.records(), None) if batch is not None and batch.is_crc_valid() else None


# --- power cuts ---


def last_recovery_id(source: Source, *, may_begin: bool = False) -> int:
    """With `may_begin`, a writable log that has no list of recoveries gets one."""
    if not (recoveries := source.recoveries()) and may_begin:
        with suppress(KstoreError, OSError):
            if (epoch := source.leader_epoch()) is not None:
                begin_recoveries(source.path, epoch)
                recoveries = source.recoveries()
    return recoveries[-1].id if recoveries else NO_RECOVERY


def lost_offset_of(source: Source, recovery_id: int, end_offset: int) -> int | None:
    """The offset from which power cuts have removed records that a reader has read. Raises as a read does."""
    source.bounds()  # first, because the first use of a shared log in a forked child may recover it
    return lost_offset(source.recoveries(), recovery_id, end_offset)


def check_losses(source: Source, recovery_id: int, place: Place) -> None:
    """Raises LogTruncatedError if the log has been cut below `place` since that recovery, and compaction has removed
    the record that would show it."""
    losses = losses_since(source.recoveries(), recovery_id, place.offset)
    if losses and place.record_offset >= source.bounds()[0] and readable_at(source, place.record_offset) is None:
        offset = max(source.bounds()[0], min(each.end_offset for each in losses))
        raise truncated(source.topic_partition, place.offset, offset)


def log_tag(source: Source) -> int:
    """The number by which a reader recognizes its log, or NO_TAG."""
    with suppress(OSError):
        return read_log_tag(source.path)
    return NO_TAG


def check_history(source: Source, recovery_id: int, tag: int, offset: int) -> None:
    """Raises LogTruncatedError if the log was replaced, or truncated below `offset`, since a reader has stored the
    recovery and the tag."""
    lines = source.recoveries()
    if (later := lines_since(lines, recovery_id)) is None:
        if tag != NO_TAG and log_tag(source) not in (tag, NO_TAG):
            start_offset = source.bounds()[0]
            raise LogTruncatedError(f"{source.path} was replaced by another log", offset=start_offset)
        # The list was begun or shortened later. A reader of an early release knows no line at all.
        later = () if recovery_id == NO_RECOVERY and tag == NO_TAG else lines
    if ends := [each.end_offset for each in later if each.kind == Kind.TRUNCATION and each.end_offset < offset]:
        raise truncated(source.topic_partition, offset, max(source.bounds()[0], min(ends)))


def awaits_recovery(source: Source, recovery_id: int, end_offset: int) -> bool:
    """True if the log may still be as a power cut has left it. Only a read-only reader can see it in that state."""
    if not source.may_be_kafkas or recovery_id == NO_RECOVERY or recovery_id != last_recovery_id(source):
        return False
    is_closed = os.path.exists(os.path.join(os.path.dirname(source.path), CLEAN_SHUTDOWN_FILE))
    return not is_closed and source.bounds()[1] < end_offset


def warn_of_power_cut(logger: logging.Logger, kind: str, path: str, offset: int, old_offset: int) -> None:
    line = "%s: a power cut has removed unflushed records that the %s had read, so it continues at offset %d, not %d"
    logger.warning(line, path, kind, offset, old_offset)


# --- messages ---


def command_for(source: Source, path: str, verb: str, options: str) -> str:
    """The command that a message names. `path` is the file of a queue, or for the verb "seek" that of a cursor."""
    (directory, name), suffix = os.path.split(path), ".cursor" if verb == "seek" else ".queue"
    is_named = os.path.realpath(directory) == os.path.realpath(source.path) and name.endswith(suffix)
    reader = name.removesuffix(suffix) if is_named and not name.startswith("-") else path
    return f"`kstore log {verb} {shell_word(source.path)} {shell_word(reader)} {options} --execute`"
