"""Losses that no other bytes in a segment can make up for: whole partitions, and segments that have left no gap.

To give one up is to remove its signs, so that a standalone broker serves the rest (rule known-loss).
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from kstore.cli.repair.plan import SegmentPlan
from kstore.cli.repair.stored import StoredLog
from kstore.log.dirs.lost_list import read_lost
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, fsync_directory
from kstore.log.storage.directory import INDEX_SUFFIXES, LOG_SUFFIX, DiskDirectory, file_name, partition_dir_name
from kstore.log.stored_end import loss_of_all_segments


class LostFiles(NamedTuple):
    """`give_up` raises OSError."""

    name: str
    text: str
    give_up: Callable[[], object]


def lost_partitions(root: str) -> Iterator[LostFiles]:
    """Those that the broker has listed. Raises OSError."""
    for name in map(partition_dir_name, sorted(read_lost(root))):
        if not os.path.exists(path := os.path.join(root, name)):
            yield LostFiles(name, f"{name}: its directory is lost", partial(_create_partition, path))


def lost_files(log: StoredLog, plans: Sequence[SegmentPlan]) -> Iterator[LostFiles]:
    """Leaves out what the plans of this log repair. Raises OSError."""
    if not log.segments and (loss := loss_of_all_segments(log.directory.path)):
        yield LostFiles(log.name, f"{log.name}: {loss}", partial(_begin_again, log))
        return
    lost = log.lost_segments()
    for base_offset in lost:
        if not any(plan.covers(base_offset) for plan in plans):
            text = f"{log.name}, segment {base_offset}: its file is lost"
            yield LostFiles(log.name, text, partial(_forget_segment, log, base_offset))
    if (head := log.lost_head()) and head.start not in lost:
        text = f"{log.name}: the oldest segments are lost, with offsets {head.start} to {head.stop - 1}"
        yield LostFiles(log.name, text, partial(_move_start, log, head.stop))


def _create_partition(path: str) -> None:
    (directory := DiskDirectory(path)).create()
    if (flushed_offset := stored_offset(path, RECOVERY_POINT_CHECKPOINT)) > 0:  # A killed broker leaves the entry.
        directory.write_file(file_name(flushed_offset, LOG_SUFFIX), b"")
        directory.sync()
    fsync_directory(os.path.dirname(path))


def _begin_again(log: StoredLog) -> None:
    """New records continue after the lost ones."""
    _move_start(log, log.flushed_offset)
    for base_offset in log.lost_segments():
        _forget_segment(log, base_offset)
    log.directory.write_file(file_name(log.flushed_offset, LOG_SUFFIX), b"")
    log.directory.sync()


def _forget_segment(log: StoredLog, base_offset: int) -> None:
    if log.segments and base_offset < log.segments[0].base_offset:
        _move_start(log, log.segments[0].base_offset)
    for suffix in INDEX_SUFFIXES:
        log.directory.delete(file_name(base_offset, suffix))
    log.directory.sync()


def _move_start(log: StoredLog, offset: int) -> None:
    epochs = LeaderEpochCache(log.directory)
    with suppress(CorruptCheckpointError):  # The next start rebuilds it.
        epochs.load(is_durable=True)
    epochs.truncate_from_start(offset)
    epochs.flush()
