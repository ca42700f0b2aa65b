"""Finds the damage of a segment, and the best bytes for each damaged range."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from enum import Enum
from itertools import islice
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch
from kstore.cli.repair.lost_markers import lost_markers
from kstore.cli.repair.stored import StoredLog
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import warn
from kstore.log.checks.direct_file import DirectFile, Pace
from kstore.log.checks.scan import SegmentInfo
from kstore.log.repair.patch import Patch
from kstore.log.repair.without_copy import fillers, with_new_header
from kstore.log.segment.batch_walk import LARGE_BATCH
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.gap_verdict import Gap, judge_stored_gap
from kstore.log.segment.health import Place, range_of
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.model import LONG_MAX

# So many offsets on each side of a damaged range are compared with the backup. Some may be markers or gaps.
WITNESSES = 4


class Action(Enum):
    HEADER = "restore the header; the records are intact"
    BACKUP = "take them from the backup"
    DROP = "remove the bytes, which contain no retained record"
    GIVE_UP = "GIVE THEM UP"
    NONE = "no sound copy"


class Step(NamedTuple):
    damaged: DamagedRange
    action: Action
    content: Iterable[bytes] = ()


class SegmentPlan(NamedTuple):
    log: StoredLog
    segment: SegmentInfo
    steps: list[Step]
    has_index_fault: bool
    # False if damage stays in this segment or before it, and may hide markers.
    knows_transactions: bool
    # The blocks that the plan takes for zeros.
    unreadable: frozenset[Place]

    @property
    def changes(self) -> list[Step]:
        return [step for step in self.steps if step.action is not Action.NONE]

    def covers(self, offset: int) -> bool:
        return any(step.damaged.first_offset <= offset < step.damaged.end_offset for step in self.changes)


class Planner:
    """Takes the segments in order. Its plans are valid until `patches` is closed. Raises UsageError, OSError."""

    def __init__(self, log: StoredLog, backup: StoredLog | None, patches: ExitStack, *, may_give_up: bool) -> None:
        self._log = log
        self._backup = backup
        self._patches = patches
        self._may_give_up = may_give_up
        self._has_gaps = bool(log.is_compacted)
        self._has_inner_gaps = False
        self._steps: list[Step] = []

    def plan(self, segment: SegmentInfo, pace: Pace) -> SegmentPlan:
        found, first = self._log.scan(segment, pace), len(self._steps)
        if found.damaged_ranges and self._has_outgrown_checkpoint(segment, found.damaged_ranges[-1]):
            segment = segment._replace(end_offset=LONG_MAX, is_sealed=False)
            found = self._log.scan(segment, pace)
        if not segment.is_sealed and segment.base_offset < self._log.flushed_offset:
            flushed = segment._replace(end_offset=self._log.flushed_offset, is_sealed=True)
            if (cut := self._log.scan(flushed, pace)).missing_end is not None:
                segment, found = flushed, cut
        self._has_inner_gaps |= found.has_gaps
        if found.damaged_ranges or found.doubtful_runs or found.missing_end:
            first_offset = max(segment.base_offset, self._log.start_offset)  # A cleaning may end inside the segment.
            self._has_gaps = found.has_gaps or not self._judge_gap(first_offset, False).is_damage
        for damaged in found.damaged_ranges:
            if not self._log.is_unused(segment, damaged):
                self._plan_range(segment, damaged)
        doubts = [range_of(run) for run in found.doubtful_runs]
        if (missing := found.missing_end) is not None:
            gap = self._judge_gap(missing.end_offset - 1, self._has_inner_gaps)
            if self._is_log_end(segment, missing) or gap in (Gap.UNEXPLAINED, Gap.LOST):
                self._plan_range(segment, missing)
            elif not self._has_gaps:
                doubts.append(missing)
                if gap.is_damage:
                    warn(f"{self._log.name}: {missing} are missing, perhaps after an unfinished compaction")
        self._steps += [step for doubt in doubts if (step := self._from_backup(segment, doubt)) is not None]
        steps = sorted(self._steps[first:], key=lambda step: step.damaged)
        self._require_same_history([step.damaged for step in steps if step.action not in (Action.HEADER, Action.DROP)])
        if not (knows_transactions := all(step.action is not Action.NONE for step in self._steps)):
            found.index_faults.pop(TXN_INDEX_SUFFIX, None)
        has_index_fault = bool(found.index_faults) and segment.is_sealed
        return SegmentPlan(self._log, segment, steps, has_index_fault, knows_transactions, frozenset(found.unreadable))

    def _judge_gap(self, offset: int, has_inner_gaps: bool) -> Gap:
        path, is_compacted = self._log.directory.path, self._log.is_compacted
        return judge_stored_gap(path, offset, is_compacted=is_compacted, has_inner_gaps=has_inner_gaps)

    def _plan_range(self, segment: SegmentInfo, damaged: DamagedRange) -> None:
        # After a crash nothing shows which offsets the end had beyond the flushed ones.
        if is_torn := damaged.end_offset == LONG_MAX:
            damaged = damaged._replace(end_offset=max(damaged.first_offset, self._log.flushed_offset))
            if not damaged.has_records_from(self._log.start_offset):
                self._steps.append(self._without_copy(segment, damaged))
                return
        step = self._with_new_header(segment, damaged) or self._from_backup(segment, damaged)
        if step is None and (part := self._start_from_backup(segment, damaged)) is not None:
            if is_torn and part.damaged.end_offset == damaged.end_offset:
                step = part
            elif self._may_give_up:
                self._steps.append(part)
                damaged = damaged._replace(position=part.damaged.end, first_offset=part.damaged.end_offset)
        self._steps.append(step or self._without_copy(segment, damaged))

    # --- the end of the log ---

    def _is_log_end(self, segment: SegmentInfo, damaged: DamagedRange) -> bool:
        """Its offset comes from a checkpoint, which may be wrong."""
        return segment.base_offset == self._log.segments[-1].base_offset and damaged.end == segment.size

    def _has_outgrown_checkpoint(self, segment: SegmentInfo, damaged: DamagedRange) -> bool:
        """As a partition from another directory has. A single batch after a gap rather has a damaged offset."""
        if not (segment.is_sealed and self._is_log_end(segment, damaged)):
            return False
        beyond = [batch.base_offset for batch in islice(self._log.batches(segment.end_offset), 2)]
        return len(beyond) > 1 or beyond == [damaged.first_offset]

    # --- without a backup ---

    def _with_new_header(self, segment: SegmentInfo, damaged: DamagedRange) -> Step | None:
        with closing(DirectFile(segment.path(), lambda _: None)) as file:
            batch = with_new_header(segment, damaged, file.read(damaged.position, min(damaged.size, LARGE_BATCH)))
        return None if batch is None else Step(damaged, Action.HEADER, [batch])

    def _without_copy(self, segment: SegmentInfo, damaged: DamagedRange) -> Step:
        if not damaged.has_records_from(self._log.start_offset) and not self._is_log_end(segment, damaged):
            return Step(damaged, Action.DROP, fillers(segment, damaged, {}))
        if not self._may_give_up:
            return Step(damaged, Action.NONE)
        markers = lost_markers(self._log, damaged, self._batches_before(damaged))
        return Step(damaged, Action.GIVE_UP, list(fillers(segment, damaged, markers)))

    def _batches_before(self, damaged: DamagedRange) -> Iterator[RecordBatch]:
        """Those of the log as the earlier steps leave it."""
        offset = self._log.start_offset
        for step in sorted(self._steps, key=lambda step: step.damaged.first_offset):
            yield from self._log.batches_between(offset, step.damaged.first_offset)
            if step.action is Action.BACKUP and self._backup is not None:
                yield from self._backup.batches_between(step.damaged.first_offset, step.damaged.end_offset)
            elif step.action in (Action.HEADER, Action.GIVE_UP):
                yield from map(RecordBatch, step.content)
            offset = max(offset, step.damaged.end_offset)
        yield from self._log.batches_between(offset, damaged.first_offset)

    # --- with a backup ---

    def _from_backup(self, segment: SegmentInfo, damaged: DamagedRange) -> Step | None:
        for is_dense in (True, False):
            if (patch := self._patch(segment, damaged, is_dense=is_dense)) and patch.position is not None:
                return Step(damaged, Action.BACKUP, patch.content())
        return None

    def _start_from_backup(self, segment: SegmentInfo, damaged: DamagedRange) -> Step | None:
        """The backup may end inside the damaged range."""
        if self._has_gaps or not (patch := self._patch(segment, damaged, is_dense=True)) or not patch.size:
            return None
        start = damaged._replace(end=min(damaged.end, damaged.position + patch.size), end_offset=patch.next_offset)
        return Step(start, Action.BACKUP, patch.content())

    def _patch(self, segment: SegmentInfo, damaged: DamagedRange, *, is_dense: bool) -> Patch | None:
        if self._backup is None:
            return None
        patch = Patch(segment, damaged, self._log.start_offset, is_dense=is_dense, may_have_gaps=self._has_gaps)
        self._patches.callback(patch.close)
        for batch in self._backup.batches(patch.next_offset):
            if not (patch.wants_more and patch.add([batch])):
                break
        return patch

    def _require_same_history(self, damaged_ranges: list[DamagedRange]) -> None:
        """A topic id proves little: after a restore the same offsets and epochs have other records."""
        if self._backup is None or not damaged_ranges:
            return
        around = [(each.first_offset - WITNESSES, each.end_offset) for each in damaged_ranges]
        offsets = sorted({start + step for starts in around for start in starts for step in range(WITNESSES)})
        offsets = [
            at for at in offsets if not any(each.first_offset <= at < each.end_offset for each in damaged_ranges)
        ]
        offered = self._backup.records_at(offsets)
        for offset, own in self._log.records_at(offsets).items():
            if own.isdisjoint(offered.get(offset, own)):
                raise UsageError(f"{self._log.name}: the backup has different records, for example at offset {offset}")
