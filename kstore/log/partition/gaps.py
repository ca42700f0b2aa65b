"""A replica from which a sealed segment was removed by hand: its indexes are there, and its `.log` file is not.

The end of such a log is right, so replication would never fetch the missing records. The start writes the base offset
of the segment into `.kstore_gap`. A follower truncates its log there, and fetches the rest again. It fetches a
compacted log as a whole, because the leader may have removed the tombstones of earlier values (rule one-source). A
leader keeps its log, because no better one was elected (rule complete-data).

The oldest segment may have been removed with its indexes. The first leader epoch still has the old start of the log
then (rule start-before-unlink). An empty segment keeps that start, or the followers of this log would delete those
records too.
"""

import logging
from contextlib import closing, suppress

from kstore.errors import KafkaError
from kstore.log.file_table import COPY_FILE, GAP_FILE
from kstore.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from kstore.log.partition.load_options import LoadOptions
from kstore.log.storage.checkpoint_file import INT_MAX, TXN_INDEX_SUFFIX, CorruptCheckpointError
from kstore.log.storage.copy_mark import CopyMark
from kstore.log.storage.directory import DELETED_SUFFIX, INDEX_SUFFIXES, LOG_SUFFIX, SWAP_SUFFIX, file_name, offset_of
from kstore.log.storage.files import Directory
from kstore.model import NO_LEADER

logger = logging.getLogger(__name__)

NO_GAP = -1


def removed_segments(names: list[str], log_start_offset: int) -> list[int]:
    """The base offsets of the segments that have indexes only, in order.

    A deletion or a compaction that a crash has interrupted leaves such indexes too, but beside a renamed `.log` file.
    """
    present = set(names)
    lone = {
        offset_of(name)
        for name in names
        if name.endswith(INDEX_SUFFIXES) and name[: name.rindex(".")] + LOG_SUFFIX not in present
    }
    if not lone or any(name.endswith(SWAP_SUFFIX) for name in names):
        return []
    bases = [offset_of(name) for name in names if name.endswith(LOG_SUFFIX)]
    first_needed = max((base for base in bases if base <= log_start_offset), default=0)
    return sorted(
        base for base in lone if base >= first_needed and file_name(base, LOG_SUFFIX + DELETED_SUFFIX) not in present
    )


def lost_segments(directory: Directory, names: list[str], log_start_offset: int) -> list[int]:
    """Like `removed_segments`, without the empty transaction index that 0.2.0 leaves of a deleted or merged segment."""
    if not removed_segments(names, log_start_offset):
        return []
    telling = [name for name in names if not name.endswith(TXN_INDEX_SUFFIX) or directory.size_of(name)]
    return removed_segments(telling, log_start_offset)


def mark_gap(directory: Directory, names: list[str], removed: list[int]) -> int:
    """Returns the offset of the first gap, or NO_GAP. It is stored before loading deletes the indexes.

    Segments at the end leave no gap. Raises OSError.
    """
    marked = []
    if GAP_FILE in names:
        content = (directory.read_file(GAP_FILE) or b"").strip()
        marked.append(int(content) if content.isdigit() else 0)
    if removed and any(name.endswith(LOG_SUFFIX) and offset_of(name) > removed[0] for name in names):
        marked.append(removed[0])
        directory.replace_file(GAP_FILE, b"%d\n" % min(marked))
    return min(marked, default=NO_GAP)


def removed_head(options: LoadOptions, epochs: list[EpochEntry], first_base_offset: int) -> list[int]:
    """The former start of a log whose oldest segments were removed with their indexes, or nothing.

    The first epoch has the stored start. After a crash of a process that stored it only at a clean stop, retention may
    explain the difference.
    """
    if not (options.clean_shutdown or options.log_dir.has_stored_starts) or not epochs:
        return []
    start_offset = max(epochs[0].start_offset, options.log_start_offset)
    return [start_offset] if start_offset < first_base_offset else []


def store_interrupted_start(directory: Directory, names: list[str]) -> None:
    """Stores the log start if a crash came between the renames of a deletion and that step.

    To be called before loading unlinks the renamed files, which show that the broker itself has deleted those records.
    Raises OSError.
    """
    deleted = [name for name in names if name.endswith(LOG_SUFFIX + DELETED_SUFFIX)]
    bases = [offset_of(name) for name in names if name.endswith((LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX))]
    first_base_offset = min(bases, default=0)
    last = max((name for name in deleted if offset_of(name) < first_base_offset), default=None)
    if last is None:
        return
    epochs = LeaderEpochCache(directory)
    with suppress(CorruptCheckpointError):  # Loading rebuilds the file.
        epochs.load()
    if epochs.may_start_below(first_base_offset) and _reaches(directory, last, epochs.entries[0].start_offset):
        epochs.truncate_from_start(first_base_offset)
        epochs.flush_if_space()


def _reaches(directory: Directory, name: str, offset: int) -> bool:
    """False if all records of the segment file lie below `offset`."""
    with suppress(KafkaError), closing(directory.open_records(name, writable=False)) as records:
        return offset_of(name) >= offset or records.search_for_offset(offset) is not None
    return True


def find_gap(options: LoadOptions, names: list[str], removed: list[int]) -> int:
    """Reports removed segments as a loss, and returns the offset of the first gap if it is to be repaired.

    Raises OSError.
    """
    if removed:
        logger.error("%s: records are lost, segments were removed, base_offsets=%s", options.topic_partition, removed)
    if removed or (options.marks_gap and GAP_FILE in names):
        options.log_dir.record_lost_batches()
    if removed and options.marks_gap and options.config.compact:
        # Segments at the end leave no gap, and the checkpoints may be too old to show that they were flushed. The
        # epoch is lowered when the log is loaded.
        options.directory.replace_file(COPY_FILE, CopyMark(NO_LEADER, INT_MAX, removed[-1] + 1).encode())
    return mark_gap(options.directory, names, removed) if options.marks_gap else NO_GAP
