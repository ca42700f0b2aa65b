"""The reaction of a log to damage: it asks for a check, and reads pass over no bytes that were not checked."""

import errno
import logging
import os
from contextlib import suppress

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.chunks import check_chunk
from kstore.errors import (
    CorruptRecordError,
    KafkaError,
    KafkaStorageError,
    NotCachedError,
    UnsupportedForMessageFormatError,
)
from kstore.log.partition.log_state import LogState
from kstore.log.segment.damaged_range import AwaitsRepairError, DamagedRange, LostRecordsError, UnjudgedGapError
from kstore.log.segment.gap_verdict import Gap, GapFacts, collect_facts, gap_warning, judge_gap
from kstore.log.segment.page_cache_warmup import WarmupSegments
from kstore.log.segment.segment import Segment
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.storage.directory import LOG_SUFFIX, offset_of
from kstore.log.storage.files import Directory, RecordsFile

logger = logging.getLogger(__name__)

# The most bytes before a gap that a read checks. Usually the last index entry is a few KB away.
MAX_CHECKED_BYTES = 4 << 20


def request_check(log: LogState, offset: int | None = None) -> None:
    """Asks for a check of the segment with this offset, or of all segments."""
    for segment in log.segments if offset is None else [log.segments.floor(offset) or log.segments.first]:
        log.log_dir.request_check(log.topic_partition, segment.base_offset)


def may_have_other_copy(log: LogState) -> bool:
    """True if readers wait at damage, because the broker may repair it from another replica or from the archive."""
    return log.log_dir.is_in_cluster or (log.log_dir.has_remote_storage and log.config.remote_storage_enable)


def on_failed_read(log: LogState, offset: int, error: KafkaError) -> KafkaError:
    """Returns the error for the reader."""
    if isinstance(error, LostRecordsError):
        return error
    segment = log.segments.floor(offset) or log.segments.first
    if isinstance(error, UnsupportedForMessageFormatError):
        if error.position is not None and segment.holds_old_message(error.position):
            return error
        error = segment.corruption_error(error, error.position)
    request_check(log, offset)
    return AwaitsRepairError(str(error)) if may_have_other_copy(log) else error


def damage_at(log: LogState, offset: int) -> DamagedRange | None:
    segment = log.segments.floor(offset)
    damaged_ranges = () if segment is None else segment.damaged_ranges
    return next((damaged for damaged in damaged_ranges if damaged.first_offset <= offset < damaged.end_offset), None)


def end_of(log: LogState, segment: Segment) -> int:
    """The end of the offsets that belong into a segment."""
    following = log.segments.higher(segment.base_offset)
    return log.log_end_offset if following is None else following.base_offset


def may_have_gaps(log: LogState, segment: Segment, *, has_inner_gaps: bool = False) -> bool:
    """True if compaction is known to explain missing offsets. A copy of a log that was once compacted has them too."""
    first_offset = max(segment.base_offset, log.log_start_offset)
    return not judge_gap(first_offset, _gap_facts(log)._replace(has_inner_gaps=has_inner_gaps)).is_damage


def _gap_facts(log: LogState) -> GapFacts:
    """A running replica need not guess at a compaction beyond the recorded one, because it can ask the others."""
    policy = log.config.compact or None
    facts = collect_facts(log.log_start_offset, log.first_dirty_offset, log.cleaner_notes, is_compacted=policy)
    return facts._replace(is_compacted=policy) if log.log_dir.is_in_cluster else facts


def on_missing_file(log: LogState, records: RecordsFile) -> None:
    """A flush has not found the name of its file. Raises KafkaStorageError if that was the active segment."""
    segment = next((each for each in log.segments if each.records_if_open is records), None)
    if segment is None or log.directory.is_deleted:
        return
    bases = [offset_of(name) for name in _names_if_present(log.directory) if name.endswith(LOG_SUFFIX)]
    if segment.base_offset in bases or (not os.path.isdir(log.directory.path) and os.fstat(records.fileno()).st_nlink):
        return  # The directory has another name now.
    if segment is log._active and max(bases, default=-1) < segment.base_offset:
        raise on_active_segment_removed(log)
    request_check(log, segment.base_offset)


def _names_if_present(directory: Directory) -> list[str]:
    try:
        return directory.names()
    except OSError:
        return []


def on_active_segment_removed(log: LogState) -> KafkaStorageError:
    """Appends would go on into a file without a name. The next start counts as one that lost data."""
    with suppress(OSError):
        log.log_dir.record_lost_batches()
    path = f"{log.directory.path}/{log._active.file_names()[0]}"
    error = FileNotFoundError(errno.ENOENT, "the active segment was removed, and its records are lost", path)
    return log.log_dir.fail(f"flushing {log.topic_partition}", error)


def check_gap(log: LogState, segment: Segment, offset: int, found: BatchPosition | None, wait: bool) -> None:
    """Checks the batches on both sides before a read skips from `offset` to `found`, or to the next segment.

    Raises CorruptRecordError, AwaitsRepairError, OSError, and without `wait` NotCachedError.
    """
    try:
        if not segment.damaged_ranges:  # Otherwise all its other batches were checked.
            check_before(segment, offset, segment.size if found is None else found.position, wait)
            _check_after(log, segment, found, wait)
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        raise on_failed_read(log, segment.base_offset, segment.corruption_error(error)) from error
    is_unjudged = found is None and segment is not log._active and not segment.health.is_end_judged
    if is_unjudged and may_have_other_copy(log) and not may_have_gaps(log, segment):
        if not segment.health.is_in_doubt:
            request_check(log, segment.base_offset)
        raise UnjudgedGapError(f"{log.topic_partition}: segment {segment.base_offset} ends before offset {offset}")
    is_warmup = isinstance(log.segments, WarmupSegments)
    if found is None and not (log.log_dir.is_in_cluster or is_warmup or segment.health.is_gap_reported):
        missing = range(offset, end_of(log, segment))
        if missing and segment is not log._active and judge_gap(missing[-1], _gap_facts(log)) is not Gap.LEGITIMATE:
            segment.health.is_gap_reported = True
            logger.warning("%s", gap_warning(log.directory.path, missing))


def check_truncation(log: LogState, segment: Segment, offset: int) -> None:
    """Raises KafkaError if damage may make a truncation to `offset` remove earlier records. Raises OSError."""
    try:
        found = None if damage_at(log, offset) else segment.translate_offset(offset)
        if found is not None and found.base_offset > offset:
            check_gap(log, segment, offset, found, wait=True)
        elif found is not None and found.base_offset < offset and (batch := segment.records.read_batch(found.position)):
            batch.ensure_valid()
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        raise on_failed_read(log, offset, error) from None


def _check_after(log: LogState, segment: Segment, found: BatchPosition | None, wait: bool) -> None:
    if found is not None:
        following = next(segment.records.batch_headers(found.position + found.size, segment.size, wait=wait), None)
        if found.last_offset >= (end_of(log, segment) if following is None else following.base_offset):
            raise CorruptRecordError(f"the batch at offset {found.base_offset} overlaps the next one")


def check_before(segment: Segment, offset: int, end: int, wait: bool) -> None:
    """Raises CorruptRecordError unless the last batches before the position `end` are intact and below `offset`."""
    _, start = segment._offsets(wait).lookup(offset - 1, wait)
    if not 0 < end - start <= MAX_CHECKED_BYTES:
        return
    piece = segment.slice(start, end - start)
    if not (wait or isinstance(piece, bytes) or piece.is_cached()):
        raise NotCachedError(f"{piece} is not in the page cache")
    check_chunk(piece if isinstance(piece, bytes) else piece.read(), segment.base_offset, offset)


# --- fetched batches that do not continue the log ---


class UnexpectedAppendOffsetError(KafkaError):
    """Fetched batches start below the log end of the follower. An empty log may start again at `first_offset` (rule
    log-start-inside-batch)."""

    def __init__(self, message: str, first_offset: int, last_offset: int) -> None:
        super().__init__(message)
        self.first_offset = first_offset
        self.last_offset = last_offset


def wrong_offset_error(log: LogState, batch: RecordBatch, next_offset: int, *, is_first: bool) -> KafkaError:
    base_offset = batch.base_offset
    if base_offset < next_offset and not is_first:
        return CorruptRecordError(
            f"{log.topic_partition}: batch at offset {base_offset} follows a batch that ends at {next_offset - 1}"
        )
    if base_offset < next_offset:
        return UnexpectedAppendOffsetError(
            f"{log.topic_partition}: batch at offset {base_offset} is below the log end offset {next_offset}"
            f" (log start offset {log.log_start_offset})",
            base_offset,
            batch.last_offset,
        )
    return CorruptRecordError(
        f"{log.topic_partition}: batch at offset {base_offset} has last offset delta {batch.last_offset_delta}"
    )
