"""The files of rewrites that have not ended: they are finished at the next start, or withdrawn.

A finished swap gets new indexes. `.kstore_reindex` has the base offsets of its segments until those are durable,
because a segment that lacks its transaction index looks like one without aborted records.
"""

import logging
from collections.abc import Callable

from kstore.log.file_table import (
    CLEANER_NOTES_FILE,
    PARTITION_METADATA,
    RECOVERIES_FILE,
    REINDEX_FILE,
    REMOVED_TOMBSTONE_FILE,
)
from kstore.log.storage.directory import (
    CLEANED_SUFFIX,
    DAMAGED_SUFFIX,
    DELETED_SUFFIX,
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    READER_SUFFIXES,
    SWAP_SUFFIX,
    file_name,
    offset_of,
)
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory
from kstore.model import LONG_MAX

logger = logging.getLogger(__name__)

# Suffix of deleted snapshots of KRaft's metadata log. Their owner removes them.
KRAFT_SNAPSHOT_DELETED = ".checkpoint.deleted"

PLAIN_SUFFIXES = (
    LOG_SUFFIX,
    *INDEX_SUFFIXES,
    ".snapshot",
    "checkpoint",
    PARTITION_METADATA,
    *READER_SUFFIXES,
    CLEANER_NOTES_FILE,
    RECOVERIES_FILE,
    REMOVED_TOMBSTONE_FILE,
)


def finish_interrupted_work(directory: Directory, names: list[str]) -> list[str]:
    """Finishes or drops compactions and splits that a crash interrupted. Returns the names of the remaining files.

    - `.deleted` files are deleted.
    - `.cleaned` files belong to an unfinished rewrite. They are deleted with every `.swap` file at or above them,
      because a split renames its files from the highest offset down.
    - Other `.swap` files belong to a finished rewrite and replace the segments in their offset range
      (LogLoader.removeTempFilesAndCollectSwapFiles, KAFKA-6264).
    """
    if all(name.endswith(PLAIN_SUFFIXES) for name in names):
        return names
    gone = [n for n in names if n.endswith(DELETED_SUFFIX) and not n.endswith(KRAFT_SNAPSHOT_DELETED)]
    cleaned = [name for name in names if name.endswith(CLEANED_SUFFIX)]
    swaps = [name for name in names if name.endswith(SWAP_SUFFIX)]
    first_cleaned = min((offset_of(name) for name in cleaned), default=LONG_MAX)
    valid_swaps = [name for name in swaps if offset_of(name) < first_cleaned]
    void_swaps = [name for name in swaps if name not in valid_swaps]
    for name in [*gone, *void_swaps, *cleaned]:
        if void_swaps and name == cleaned[0]:
            directory.sync()  # a `.swap` that outlived its `.cleaned` would count
        logger.info("%s: deleting left-over file %s", directory.path, name)
        directory.delete(name)
    if valid_swaps:
        _finish_swap(directory, names, valid_swaps)
    return directory.names()


def withdraw_swaps(directory: Directory, sync_names: Callable[[], None]) -> None:
    """Deletes the `.swap` files of a rewrite that has not replaced a segment yet. Raises OSError.

    A start would take some segments of a rewrite for all of them. So a `.cleaned` file makes several void first.
    """
    swaps = [name for name in directory.names() if name.endswith(SWAP_SUFFIX)]
    logs = [name for name in swaps if name.endswith(LOG_SUFFIX + SWAP_SUFFIX)]
    guard = logs[0].removesuffix(SWAP_SUFFIX) + CLEANED_SUFFIX if len(logs) > 1 else None
    if guard is not None:
        directory.rename(logs[0], guard)
        sync_names()
    for name in swaps:
        directory.delete(name)
    if guard is not None:
        sync_names()
        directory.delete(guard)


def _finish_swap(directory: Directory, names: list[str], swaps: list[str]) -> None:
    """Replaces segments by the `.swap` files of a finished rewrite.

    Only the `.log` files are kept. Their indexes are rebuilt, because some may be missing or already renamed.
    """
    _begin_reindex(directory, to_reindex(directory, names) | {offset_of(name) for name in swaps})
    start, end = LONG_MAX, -1
    for name in swaps:
        if name.endswith(LOG_SUFFIX + SWAP_SUFFIX):
            base_offset = offset_of(name)
            start = min(start, base_offset)
            next_offset = base_offset + 1  # An empty segment also replaces the one of the same name.
            for header in directory.open_records(name).batch_headers():
                next_offset = header.last_offset + 1
            end = max(end, next_offset)
    for name in names:
        if (
            not name.endswith((SWAP_SUFFIX, DELETED_SUFFIX, CLEANED_SUFFIX, DAMAGED_SUFFIX))
            and start <= offset_of(name) < end
        ):
            logger.info("%s: deleting %s, replaced by a finished rewrite", directory.path, name)
            directory.delete(name)
    for name in swaps:
        if name.endswith(LOG_SUFFIX + SWAP_SUFFIX):
            logger.info("%s: finishing the rewrite of %s", directory.path, name)
            directory.sync()  # the deletions first, or an old segment could overlap the new one
            directory.rename(name, name.removesuffix(SWAP_SUFFIX))
        else:
            directory.delete(name)


def to_reindex(directory: Directory, names: list[str]) -> set[int]:
    """The base offsets of the segments whose indexes cannot be trusted. Raises OSError."""
    words = (directory.read_file(REINDEX_FILE) or b"").split() if REINDEX_FILE in names else []
    return {int(word) for word in words if word.isdigit()}


def _begin_reindex(directory: Directory, base_offsets: set[int]) -> None:
    try:
        directory.replace_file(REINDEX_FILE, b" ".join(b"%d" % each for each in sorted(base_offsets)))
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        for base_offset in base_offsets:  # a missing index causes the rebuild too, but not after another crash
            directory.delete(file_name(base_offset, OFFSET_INDEX_SUFFIX))


def end_reindex(directory: Directory, base_offsets: set[int]) -> None:
    """To be called when the indexes are written. Raises OSError."""
    for base_offset in base_offsets:
        for suffix in INDEX_SUFFIXES:
            directory.sync_file(file_name(base_offset, suffix))
    directory.sync()
    directory.delete(REINDEX_FILE)
