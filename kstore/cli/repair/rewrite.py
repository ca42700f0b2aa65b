"""Carries out the plan of one segment. After a crash the segment is the old or the new one, with indexes that fit it.

The old bytes of each damaged range stay beside it as `<base offset>.<position>.log.damaged`.
"""

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import partial

from kstore._native.storage.new_files import open_file
from kstore.cli.repair.plan import Action, SegmentPlan
from kstore.log.checks.direct_file import PIECE, DirectFile, is_any_readable
from kstore.log.checks.scan import SegmentInfo
from kstore.log.config import LogConfig
from kstore.log.producers.producer_replay import apply_batch
from kstore.log.producers.producer_state import ProducerState
from kstore.log.repair.new_indexes import create_indexes, sound_headers
from kstore.log.segment.damaged_end import free_name
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.transaction_index import ENTRY, VERSION
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import (
    CLEANED_SUFFIX,
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    DiskDirectory,
    file_name,
)
from kstore.model import TopicPartition


def carry_out(plan: SegmentPlan) -> None:
    """Raises OSError."""
    directory, base_offset = plan.log.directory, plan.segment.base_offset
    name, status = file_name(base_offset, LOG_SUFFIX), os.stat(plan.segment.path())
    indexes = [file_name(base_offset, suffix) for suffix in (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX)]
    try:
        if plan.unreadable and is_any_readable(sorted(plan.unreadable)):
            raise OSError(errno.EAGAIN, "a block can be read again, so repeat the command", plan.segment.path())
        with closing(DirectFile(plan.segment.path(), lambda _: None)) as old:
            for damaged in [step.damaged for step in plan.changes if step.damaged.size]:
                kept = free_name(directory, f"{file_name(base_offset, '')}.{damaged.position}")
                _write(directory, kept, _pieces(old, damaged.position, damaged.end), status)
            _write(directory, name + CLEANED_SUFFIX, _new_content(plan, old), status)
        # An empty index fits each segment. A missing one would make a start rebuild the transaction index too.
        for index in indexes:
            directory.append_file(index, b"", 0)
            directory.truncate_file(index, 0)
            _finish(directory, index, status)
        directory.sync()
        directory.rename(name + CLEANED_SUFFIX, name)
        directory.sync()
        info = plan.segment._replace(size=os.path.getsize(plan.segment.path()))
        found = plan.log.scan(info, lambda _: None)
        _write_indexes(directory, info, found.damaged_ranges)
        if TXN_INDEX_SUFFIX in found.index_faults and plan.knows_transactions:
            indexes.append(file_name(base_offset, TXN_INDEX_SUFFIX))
            _write(directory, indexes[-1] + CLEANED_SUFFIX, _aborted_entries(plan), status)
        for index in indexes:
            _finish(directory, index + CLEANED_SUFFIX, status)
            directory.rename(index + CLEANED_SUFFIX, index)
    finally:
        for each in (name, *indexes):
            directory.delete(each + CLEANED_SUFFIX)
    for lost in filter(plan.covers, plan.log.lost_segments()):
        for suffix in INDEX_SUFFIXES:
            directory.delete(file_name(lost, suffix))
    directory.sync()


def _pieces(file: DirectFile, position: int, end: int) -> Iterator[bytes]:
    return (file.read(start, min(PIECE, end - start)) for start in range(position, end, PIECE))


def _new_content(plan: SegmentPlan, old: DirectFile) -> Iterator[bytes]:
    position = 0
    for step in plan.steps:
        yield from _sound_pieces(plan, old, position, step.damaged.position)
        yield from _pieces(old, step.damaged.position, step.damaged.end) if step.action is Action.NONE else step.content
        position = step.damaged.end
    yield from _sound_pieces(plan, old, position, old.size_in_bytes)


def _sound_pieces(plan: SegmentPlan, file: DirectFile, position: int, end: int) -> Iterator[bytes]:
    """Raises OSError rather than copy zeros for bytes that the plan has found sound."""
    file.unreadable.clear()
    yield from _pieces(file, position, end)
    if not plan.unreadable.issuperset(file.unreadable):
        raise OSError(errno.EIO, "a block that was readable cannot be read now", plan.segment.path())


def _write(directory: DiskDirectory, name: str, pieces: Iterable[bytes], like: os.stat_result) -> None:
    with open(f"{directory.path}/{name}", "wb", opener=partial(open_file, like=like)) as file:
        file.writelines(pieces)
    _finish(directory, name, like)


def _finish(directory: DiskDirectory, name: str, like: os.stat_result) -> None:
    """The file keeps the segment's time for retention."""
    directory.set_modified_ms(name, like.st_mtime_ns // 1_000_000)
    directory.sync_file(name)


def _aborted_entries(plan: SegmentPlan) -> Iterator[bytes]:
    state = ProducerState(TopicPartition(plan.log.name, 0), plan.log.directory, names=[])
    for batch in plan.log.batches(0, plan.segment.base_offset):
        if batch.is_transactional and (ended := apply_batch(state, batch, now_ms=0)):
            if ended.is_aborted and batch.base_offset >= plan.segment.base_offset:
                yield ENTRY.pack(VERSION, *state.aborted_txn(ended))
            state.complete(ended)


def _write_indexes(directory: DiskDirectory, info: SegmentInfo, damaged_ranges: list[DamagedRange]) -> None:
    config = LogConfig()
    create_indexes(
        directory,
        info.base_offset,
        sound_headers(directory, info.base_offset, info.size, damaged_ranges),
        index_interval_bytes=config.index_interval_bytes,
        max_index_bytes=config.segment_index_bytes,
    )
