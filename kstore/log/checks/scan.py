"""Reads one segment with its indexes from the disk, and finds the parts that need a repair. It runs in any thread.

Bytes count as damaged only if a second read fails too. The result is void if the segment has changed meanwhile.
"""

import os
from collections.abc import Sequence
from contextlib import closing
from io import BytesIO
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch
from kstore._native.checks.batch_check import BatchCheck
from kstore._native.checks.index_check import OffsetIndexCheck, TimeIndexCheck
from kstore.errors import CorruptIndexError
from kstore.log.checks.aborts import index_faults
from kstore.log.checks.direct_file import PIECE, ActiveFile, DirectFile, Pace, read_directly
from kstore.log.checks.entries import OFFSET_ENTRY, TIME_ENTRY, entries_in
from kstore.log.checks.epochs import wrong_epochs
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.log.segment.batch_walk import HEAD, OldMessage, find_batch, is_batch_at, read_at
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.health import ScanResult, range_of
from kstore.log.segment.transaction_index import AbortedTxn, parse_aborted
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import INDEX_SUFFIXES, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_name


class SegmentInfo(NamedTuple):
    """A segment as its log knows it. `aborted` is the transaction index in memory, if all of it is in the file."""

    directory: str
    base_offset: int
    end_offset: int
    size: int
    is_sealed: bool
    epochs: Sequence[EpochEntry]
    aborted: Sequence[AbortedTxn] | None = None
    log_start_offset: int = 0
    # After a crash, the file may lack the epochs that begin here or later (rule epoch-before-recovery-point).
    unflushed_offset: int | None = None

    def may_lack_epoch(self, epoch: int, offset: int) -> bool:
        is_unflushed = self.unflushed_offset is not None and offset >= self.unflushed_offset
        return is_unflushed and all(entry.epoch < epoch for entry in self.epochs)

    @property
    def file_type(self) -> type[DirectFile]:
        return DirectFile if self.is_sealed else ActiveFile

    def path(self, suffix: str = LOG_SUFFIX) -> str:
        return f"{self.directory}/{file_name(self.base_offset, suffix)}"


def scan(info: SegmentInfo, pace: Pace, *, chunk_size: int = PIECE) -> ScanResult:
    """Raises OSError."""
    if _is_missing(info.path()) and os.path.isdir(info.directory):
        whole = DamagedRange(0, info.size, info.base_offset, info.end_offset)
        return ScanResult([whole], is_missing=True)
    found = ScanResult()
    faults = found.index_faults
    contents = {
        suffix: read_directly(info.path(suffix), pace, found.unreadable, info.file_type) for suffix in INDEX_SUFFIXES
    }
    offsets = OffsetIndexCheck(
        entries_in(BytesIO(contents[OFFSET_INDEX_SUFFIX] or b""), OFFSET_ENTRY),
        info.base_offset,
        lambda text: faults.setdefault(OFFSET_INDEX_SUFFIX, text),
    )
    times = TimeIndexCheck(
        entries_in(BytesIO(contents[TIME_INDEX_SUFFIX] or b""), TIME_ENTRY),
        info.base_offset,
        lambda text: faults.setdefault(TIME_INDEX_SUFFIX, text),
    )
    starts = [entry.start_offset for entry in info.epochs]
    check = BatchCheck(
        info.base_offset, info.end_offset, lambda *_: None, indexes=(offsets, times), epoch_starts=starts
    )
    with closing(info.file_type(info.path(), pace)) as file:
        file.unreadable = found.unreadable
        if not _read_batches(info, file, check, chunk_size):
            return ScanResult()
    _judge_batches(info, check, found)
    if info.is_sealed:
        offsets.end(check.next_offset, info.size)
        times.end(check.next_offset, info.size)
        found.has_incomplete_index = not times.is_complete
    found.has_incomplete_index |= None in (contents[OFFSET_INDEX_SUFFIX], contents[TIME_INDEX_SUFFIX])
    if not found.damaged_ranges and (fault := _txn_index_fault(info, contents[TXN_INDEX_SUFFIX] or b"", check)):
        faults[TXN_INDEX_SUFFIX] = fault
    for suffix in [
        each for each in faults if read_directly(info.path(each), pace, [], info.file_type) != contents[each]
    ]:
        del faults[suffix]
    return found


def _is_missing(path: str) -> bool:
    try:
        os.lstat(path)
    except FileNotFoundError:
        return True
    return False


def _read_batches(info: SegmentInfo, file: DirectFile, check: BatchCheck, chunk_size: int) -> bool:
    """False if the segment has messages of format 0 or 1, which cannot be judged."""
    file.size_in_bytes = min(file.size_in_bytes, info.size)
    position, rest = 0, b""
    while position < file.size_in_bytes:
        data = rest + file.view(position + len(rest), max(chunk_size, _claimed_size(rest) - len(rest)))
        if size := check.feed(data, position):
            position, rest = position + size, data[size:]
            continue
        rest, found = b"", read_at(file, position)
        if isinstance(found, OldMessage) and found.crc_valid:
            return False
        if not (isinstance(found, RecordBatch) and (size := check.feed(found.memoryview(), position))):
            size = _end_of_damage(file, position, range(info.base_offset, info.end_offset)) - position
            check.skip(position, position + size)
        position += size
    if position < info.size:
        check.skip(position, info.size)
    return True


def _claimed_size(head: bytes) -> int:
    if len(head) < HEAD.size:
        return 0
    _, length, _, _ = HEAD.unpack_from(head)
    return LOG_OVERHEAD + int(length)


def _end_of_damage(file: DirectFile, position: int, offsets: range) -> int:
    """The stored length comes first, because the value of a damaged record may itself be a batch."""
    end = position + _claimed_size(file.read(position, HEAD.size))
    if end == file.size_in_bytes or (end > position and is_batch_at(file, end, offsets)):
        return end
    end = find_batch(file, position + 1, offsets)
    return end if end >= 0 else file.size_in_bytes


def _judge_batches(info: SegmentInfo, check: BatchCheck, found: ScanResult) -> None:
    wrong = [
        each
        for each in wrong_epochs(check.runs, info.epochs)
        if not info.may_lack_epoch(each.run.epoch, each.run.first_offset)
    ]
    found.damaged_ranges = sorted(
        map(range_of, [*check.damaged_ranges, *(each.run for each in wrong if each.is_certain)])
    )
    found.doubtful_runs = [each.run for each in wrong if not each.is_certain]
    found.has_gaps = check.gaps > 0
    ends_in_damage = bool(check.damaged_ranges) and check.damaged_ranges[-1].end >= info.size
    if info.is_sealed and check.next_offset < info.end_offset and not (check.gaps or ends_in_damage):
        found.missing_end = DamagedRange(info.size, info.size, check.next_offset, info.end_offset)


def _txn_index_fault(info: SegmentInfo, content: bytes, check: BatchCheck) -> str | None:
    if info.aborted is None:
        return None
    try:
        stored = parse_aborted(content, info.path(TXN_INDEX_SUFFIX))
    except CorruptIndexError as error:
        return str(error)
    if stored[: len(info.aborted)] != info.aborted:
        return "the file has changed since it was read"
    faults = index_faults(
        info.aborted, check.aborts, complete_offset=check.complete_offset, log_start_offset=info.log_start_offset
    )
    return next(faults, None)
