"""A standalone broker and the library load no log that is known to lack records (rule known-loss).

The checks come before recovery, and leave the signs of the loss in place. So each start refuses the log, until its
files are back or `kstore log repair` has dealt with it. Gaps that compaction or a power cut may explain do not count.
Nor do those of a tiered log, whose readers wait for the repair from its archive.

An older copy of one partition counts as a loss too. The times of its files cannot show that the operator has chosen it,
because a change of owner renews them as well.
"""

from contextlib import closing, suppress
from itertools import pairwise
from operator import attrgetter
from typing import NoReturn

from kstore.errors import CorruptIndexError, CorruptRecordError, KafkaStorageError, UnsupportedForMessageFormatError
from kstore.log.partition.load_options import LoadOptions
from kstore.log.recoveries import raise_flushed_offset, read_flushed_offset
from kstore.log.segment.gap_verdict import Gap, has_inner_gaps_in, judge_stored_gap
from kstore.log.segment.segment import Segment
from kstore.log.segment.segments import Segments
from kstore.log.storage.directory import (
    FUTURE_DIR_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SWAP_SUFFIX,
    file_name,
    offset_of,
    shell_word,
)
from kstore.log.storage.files import Directory, Header
from kstore.model import LONG_MAX


def remedy(path: str) -> str:
    command = f"kstore log repair {shell_word(path)} --give-up --execute"
    return f"Stop the broker or program, and put the files back. To give their records up instead, run `{command}`"


def refuse_removed_files(options: LoadOptions, names: list[str], removed: list[int]) -> None:
    """`removed` are the segments that have left their indexes behind. Raises KafkaStorageError."""
    if not _is_only_copy(options):
        return
    bases = [offset_of(name) for name in names if name.endswith((LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX))]
    # A crash may leave only the indexes of a new segment.
    if bases and not removed:
        return
    flushed_offset = _flushed_offset(options)
    end_offset = max([options.recovery_point, flushed_offset, *bases])
    lost = [base for base in removed if base < end_offset and file_name(base, OFFSET_INDEX_SUFFIX) in names]
    if lost and not options.config.remote_storage_enable:
        _refuse(options, f"the segment {file_name(lost[0], LOG_SUFFIX)} was removed")
    if not bases and max(options.recovery_point, flushed_offset) > options.log_start_offset:
        _refuse(options, "all segments were removed")


def refuse_missing_offsets(options: LoadOptions, segments: Segments, head: list[int]) -> None:
    """`head` has the former start of a log whose oldest segments were removed. Raises KafkaStorageError, OSError."""
    if not _is_only_copy(options) or not len(segments):
        return
    if options.config.remote_storage_enable:
        missing = _lost_end(options, segments.active)
    elif head:
        missing = range(head[0], segments.first.base_offset)
    else:
        missing = _first_gap(options, segments) or _lost_end(options, segments.active)
    if missing:
        _refuse(options, f"offsets {missing.start} to {missing.stop - 1} are missing")


def refuse_cut(options: LoadOptions, end_offset: int) -> None:
    """To be called before recovery ends a log at a damaged batch. Raises KafkaStorageError, OSError."""
    if _is_only_copy(options) and max(end_offset, options.log_start_offset) < _flushed_offset(options):
        _refuse(options, f"the flushed batch at offset {end_offset} is damaged")


def mark_removed(directory: Directory, base_offset: int) -> None:
    """An index without its segment shows the loss to later starts, when the journal is gone. Raises OSError."""
    directory.append_file(file_name(base_offset, OFFSET_INDEX_SUFFIX), b"", 0)
    directory.sync()


def _is_only_copy(options: LoadOptions) -> bool:
    """False for an unfinished copy of a log."""
    return options.log_dir.refuses_losses and not options.directory.path.endswith(FUTURE_DIR_SUFFIX)


def _first_gap(options: LoadOptions, segments: Segments) -> range | None:
    if options.config.compact:
        return None
    path = options.directory.path
    journaled_offset = options.log_dir.journaled_offsets.get(options.topic_partition, 0)
    checkpointed_offset = LONG_MAX if options.clean_shutdown else max(options.recovery_point, _flushed_offset(options))
    for segment, following in pairwise(segments):
        end_offset = min(following.base_offset, max(checkpointed_offset, journaled_offset))
        if end_offset <= max(segment.base_offset, options.log_start_offset, options.first_dirty_offset):
            continue
        last = _last_batch(options, segment, end_offset)
        segment.records.release()
        next_offset = segment.base_offset if last is None else last.last_offset + 1
        if next_offset >= end_offset or not _ends_intact(segment, last):
            continue
        earlier = (f"{path}/{each.file_names()[0]}" for each in segments.between(0, following.base_offset))
        gap = judge_stored_gap(path, following.base_offset - 1, has_inner_gaps=any(map(has_inner_gaps_in, earlier)))
        if gap not in (Gap.UNEXPLAINED, Gap.LOST):
            return None
        if next_offset >= checkpointed_offset:
            mark_removed(options.directory, next_offset)
        return range(next_offset, following.base_offset)
    return None


def _ends_intact(segment: Segment, last: Header | None) -> bool:
    """False if damage explains the missing offsets. Reads fail there, and the other records stay available."""
    if last is None:
        return not segment.size
    batch = segment.records.read_batch(last.position)
    return last.position + last.size_in_bytes == segment.size and batch is not None and batch.is_crc_valid()


def _lost_end(options: LoadOptions, active: Segment) -> range | None:
    """Recovery would cut the log there, and new records would get the offsets of flushed ones."""
    flushed_offset = _flushed_offset(options)
    if flushed_offset <= max(active.base_offset, options.log_start_offset):
        return None
    last = _last_batch(options, active, flushed_offset)
    return range(active.base_offset if last is None else last.last_offset + 1, flushed_offset)


def _flushed_offset(options: LoadOptions) -> int:
    """The highest offset that a file proves. After a crash the recovery point may be a minute old."""
    if options.clean_shutdown:
        return options.recovery_point
    return max(options.recovery_point, options.durable_offset, read_flushed_offset(options.directory.path))


def _last_batch(options: LoadOptions, segment: Segment, end_offset: int) -> Header | None:
    """The batch that reaches `end_offset`, or else the last whole one that can be found."""
    found: list[Header] = []
    for position in dict.fromkeys([_indexed_position(options, segment, end_offset), 0]):
        last = None
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
            for last in segment.records.batch_headers(position, segment.size):
                if last.last_offset + 1 >= end_offset:
                    return last
        found += filter(None, [last])
    return max(found, key=attrgetter("position"), default=None)


def _indexed_position(options: LoadOptions, segment: Segment, end_offset: int) -> int:
    """It opens the index itself, because the segment would rebuild one that does not fit. Recovery does that."""
    name, base_offset = file_name(segment.base_offset, OFFSET_INDEX_SUFFIX), segment.base_offset
    with (
        suppress(CorruptIndexError, FileNotFoundError, ValueError),
        closing(
            options.directory.open_offset_index(name, base_offset, segment.max_index_bytes, writable=False)
        ) as index,
    ):
        return max(0, min(index.lookup(end_offset - 1)[1], segment.size))
    return 0


def _refuse(options: LoadOptions, loss: str) -> NoReturn:
    if (flushed_offset := _flushed_offset(options)) > options.recovery_point:
        raise_flushed_offset(options.directory.path, flushed_offset)  # `kstore log repair` reads no high watermark.
    raise KafkaStorageError(f"records are lost, because {loss}. {remedy(options.directory.path)}")
