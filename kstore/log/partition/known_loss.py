"""A standalone broker loads no log that is known to lack records, because readers would skip them (rule known-loss).

The checks come before recovery, and leave the signs of the loss in place. So each start refuses the log, until its
files are back or `kstore log repair` has dealt with it. Gaps that compaction or a power cut may explain do not count.
Nor do those of a tiered log, whose readers wait for the repair from its archive.
"""

from contextlib import closing, suppress
from itertools import pairwise
from operator import attrgetter

from kstore.errors import CorruptIndexError, CorruptRecordError, KafkaStorageError, UnsupportedForMessageFormatError
from kstore.log.file_table import PARTITION_METADATA, RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.load_options import LoadOptions
from kstore.log.segment.gap_verdict import Gap, has_inner_gaps_in, judge_stored_gap
from kstore.log.segment.segment import Segment
from kstore.log.segment.segments import Segments
from kstore.log.storage.cached_file import changed_ns
from kstore.log.storage.directory import (
    FUTURE_DIR_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SWAP_SUFFIX,
    file_name,
    offset_of,
    shell_word,
)
from kstore.log.storage.files import Header
from kstore.model import LONG_MAX


def remedy(path: str) -> str:
    command = f"kstore log repair {shell_word(path)} --give-up --execute"
    return f"Stop the broker, and put the files back. To give their records up instead, run `{command}`"


def refuse_removed_files(options: LoadOptions, names: list[str], removed: list[int]) -> None:
    """`removed` are the segments that have left their indexes behind. Raises KafkaStorageError."""
    if not _is_only_copy(options):
        return
    bases = [offset_of(name) for name in names if name.endswith((LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX))]
    # A crash may leave only the indexes of a new segment.
    end_offset = max([options.recovery_point, *bases])
    lost = [base for base in removed if base < end_offset and file_name(base, OFFSET_INDEX_SUFFIX) in names]
    if lost and not options.config.remote_storage_enable:
        raise _refusal(options, f"the segment {file_name(lost[0], LOG_SUFFIX)} was removed")
    if not bases and options.recovery_point > options.log_start_offset:
        raise _refusal(options, "all segments were removed")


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
        raise _refusal(options, f"offsets {missing.start} to {missing.stop - 1} are missing")


def _is_only_copy(options: LoadOptions) -> bool:
    """False for an unfinished copy of a log."""
    return options.log_dir.refuses_losses and not options.directory.path.endswith(FUTURE_DIR_SUFFIX)


def _first_gap(options: LoadOptions, segments: Segments) -> range | None:
    if options.config.compact:
        return None
    path = options.directory.path
    journaled_offset = options.log_dir.journaled_offsets.get(options.topic_partition, 0)
    checkpointed_offset = LONG_MAX if options.clean_shutdown else max(options.recovery_point, options.durable_offset)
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
            # The journal is gone by the next start, to which an index without its segment shows the loss.
            options.directory.append_file(file_name(next_offset, OFFSET_INDEX_SUFFIX), b"", 0)
            options.directory.sync()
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
    flushed_offset = options.recovery_point
    if flushed_offset <= max(active.base_offset, options.log_start_offset):
        return None
    last = _last_batch(options, active, flushed_offset)
    missing = range(active.base_offset if last is None else last.last_offset + 1, flushed_offset)
    return None if not missing or _is_restored(options) else missing


def _is_restored(options: LoadOptions) -> bool:
    """True if the operator has put an older copy of the whole partition in its place, and so has chosen the loss."""
    checkpoint = options.log_dir.checkpoints[RECOVERY_POINT_CHECKPOINT]
    return changed_ns(f"{options.directory.path}/{PARTITION_METADATA}") > changed_ns(checkpoint.path)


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


def _refusal(options: LoadOptions, loss: str) -> KafkaStorageError:
    return KafkaStorageError(f"records are lost, because {loss}. {remedy(options.directory.path)}")
