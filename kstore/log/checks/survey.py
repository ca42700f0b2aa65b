"""Reads one segment with its indexes from the disk, and finds the parts that need a repair. It runs in any thread.

Bytes count as damaged only if a second read fails too. The result is void if the segment has changed meanwhile.
"""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field
from io import BytesIO
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch
from kstore._native.checks.batch_check import BatchCheck, Stretch
from kstore._native.checks.index_check import OffsetIndexCheck, TimeIndexCheck
from kstore.errors import CorruptIndexError
from kstore.log.checks.aborts import index_faults
from kstore.log.checks.batches import HEAD, OldMessage, find_batch, is_batch_at, read_at
from kstore.log.checks.direct_file import PIECE, DirectFile, Pace, read_directly
from kstore.log.checks.entries import OFFSET_ENTRY, TIME_ENTRY, entries_in
from kstore.log.checks.epochs import wrong_epochs
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.log.segment.hole import Hole
from kstore.log.segment.transaction_index import AbortedTxn, parse_aborted
from kstore.log.storage.directory import (
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    file_name,
)


class Subject(NamedTuple):
    """A segment as its log knows it. `aborted` is the transaction index in memory, if all of it is in the file."""

    directory: str
    base_offset: int
    end_offset: int
    size: int
    is_sealed: bool
    epochs: Sequence[EpochEntry]
    aborted: Sequence[AbortedTxn] | None = None

    def path(self, suffix: str = LOG_SUFFIX) -> str:
        return f"{self.directory}/{file_name(self.base_offset, suffix)}"


@dataclass
class Survey:
    holes: list[Hole] = field(default_factory=list)
    # Runs that differ from the epoch file, and offsets that are missing at the end. Another replica decides on them.
    doubtful_runs: list[Stretch] = field(default_factory=list)
    missing_end: Hole | None = None
    # The first fault of each index, by its suffix.
    index_faults: dict[str, str] = field(default_factory=dict)
    # True if the time index lacks its last entry. A crash explains that.
    lacks_last_time: bool = False
    has_gaps: bool = False

    @property
    def has_doubts(self) -> bool:
        return bool(self.doubtful_runs) or self.missing_end is not None

    @property
    def needs_indexes(self) -> bool:
        return bool(self.index_faults) or self.lacks_last_time


def hole_of(stretch: Stretch) -> Hole:
    return Hole(stretch.position, stretch.end, stretch.first_offset, stretch.end_offset)


def survey(subject: Subject, pace: Pace, *, chunk_size: int = PIECE) -> Survey:
    """Raises OSError."""
    found = Survey()
    faults = found.index_faults
    contents = {suffix: read_directly(subject.path(suffix), pace) for suffix in INDEX_SUFFIXES}
    offsets = OffsetIndexCheck(
        entries_in(BytesIO(contents[OFFSET_INDEX_SUFFIX] or b""), OFFSET_ENTRY),
        subject.base_offset,
        lambda text: faults.setdefault(OFFSET_INDEX_SUFFIX, text),
    )
    times = TimeIndexCheck(
        entries_in(BytesIO(contents[TIME_INDEX_SUFFIX] or b""), TIME_ENTRY),
        subject.base_offset,
        lambda text: faults.setdefault(TIME_INDEX_SUFFIX, text),
    )
    starts = [entry.start_offset for entry in subject.epochs]
    check = BatchCheck(
        subject.base_offset, subject.end_offset, lambda *_: None, indexes=(offsets, times), epoch_starts=starts
    )
    with closing(DirectFile(subject.path(), pace)) as file:
        if not _read_batches(subject, file, check, chunk_size):
            return Survey()
    _judge_batches(subject, check, found)
    if subject.is_sealed:
        offsets.end(check.next_offset, subject.size)
        times.end(check.next_offset, subject.size)
        found.lacks_last_time = not times.is_complete
    if not found.holes and (fault := _txn_index_fault(subject, contents[TXN_INDEX_SUFFIX] or b"", check)):
        faults[TXN_INDEX_SUFFIX] = fault
    for suffix in [each for each in faults if read_directly(subject.path(each), pace) != contents[each]]:
        del faults[suffix]
    return found


def _read_batches(subject: Subject, file: DirectFile, check: BatchCheck, chunk_size: int) -> bool:
    """False if the segment has messages of format 0 or 1, which cannot be judged."""
    file.size_in_bytes = min(file.size_in_bytes, subject.size)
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
            size = _end_of_damage(file, position, range(subject.base_offset, subject.end_offset)) - position
            check.skip(position, position + size)
        position += size
    if position < subject.size:
        check.skip(position, subject.size)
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


def _judge_batches(subject: Subject, check: BatchCheck, found: Survey) -> None:
    wrong = list(wrong_epochs(check.runs, subject.epochs))
    found.holes = sorted(map(hole_of, [*check.holes, *(each.run for each in wrong if each.is_certain)]))
    found.doubtful_runs = [each.run for each in wrong if not each.is_certain]
    found.has_gaps = check.gaps > 0
    ends_in_hole = bool(check.holes) and check.holes[-1].end >= subject.size
    if subject.is_sealed and check.next_offset < subject.end_offset and not (check.gaps or ends_in_hole):
        found.missing_end = Hole(subject.size, subject.size, check.next_offset, subject.end_offset)


def _txn_index_fault(subject: Subject, content: bytes, check: BatchCheck) -> str | None:
    if subject.aborted is None:
        return None
    try:
        stored = parse_aborted(content, subject.path(TXN_INDEX_SUFFIX))
    except CorruptIndexError as error:
        return str(error)
    if stored[: len(subject.aborted)] != subject.aborted:
        return "the file has changed since it was read"
    return next(index_faults(subject.aborted, check.aborts, complete_offset=check.complete_offset), None)
