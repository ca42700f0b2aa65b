"""Finds the damage of a segment, and the best bytes for each hole."""

from collections.abc import Iterable
from contextlib import ExitStack, closing
from enum import Enum
from typing import NamedTuple

from kstore.cli.logs.repair.lost_markers import lost_markers
from kstore.cli.logs.repair.stored import StoredLog
from kstore.log.checks.batches import LARGE_BATCH
from kstore.log.checks.direct_file import DirectFile, Pace
from kstore.log.checks.survey import Subject, hole_of, survey
from kstore.log.repair.patch import Patch
from kstore.log.repair.without_copy import fillers, with_new_header
from kstore.log.segment.hole import Hole
from kstore.model import LONG_MAX


class Action(Enum):
    HEADER = "restore the header, the records are sound"
    BACKUP = "take them from the backup"
    DROP = "remove the bytes, which have no retained record"
    GIVE_UP = "GIVE THEM UP"
    NONE = "no sound copy"


class Step(NamedTuple):
    hole: Hole
    action: Action
    content: Iterable[bytes] = ()


class SegmentPlan(NamedTuple):
    log: StoredLog
    segment: Subject
    steps: list[Step]
    has_index_fault: bool

    @property
    def changes(self) -> list[Step]:
        return [step for step in self.steps if step.action is not Action.NONE]


class Planner:
    """Its plans are valid until `patches` is closed. Methods raise OSError."""

    def __init__(self, log: StoredLog, backup: StoredLog | None, patches: ExitStack, *, may_give_up: bool) -> None:
        self._log = log
        self._backup = backup
        self._patches = patches
        self._may_give_up = may_give_up

    def plan(self, segment: Subject, pace: Pace) -> SegmentPlan:
        found = survey(segment, pace)
        # After a crash the next start removes a torn end.
        steps = [self._step_for(segment, hole) for hole in found.holes if hole.end_offset < LONG_MAX]
        doubts = [hole_of(run) for run in found.doubtful_runs]
        if found.missing_end is not None and not self._log.is_compacted:
            doubts.append(found.missing_end)
        steps += [step for doubt in doubts if (step := self._from_backup(segment, doubt)) is not None]
        has_index_fault = bool(found.index_faults) and segment.is_sealed
        return SegmentPlan(self._log, segment, sorted(steps, key=lambda step: step.hole), has_index_fault)

    def _step_for(self, segment: Subject, hole: Hole) -> Step:
        log = self._log
        with closing(DirectFile(segment.path(), lambda _: None)) as file:
            if batch := with_new_header(segment, hole, file.read(hole.position, min(hole.size, LARGE_BATCH))):
                return Step(hole, Action.HEADER, [batch])
        if (step := self._from_backup(segment, hole)) is not None:
            return step
        if not hole.has_records_from(log.start_offset) and not self._may_be_records(segment, hole):
            return Step(hole, Action.DROP, fillers(segment, hole, {}))
        if self._may_give_up:
            return Step(hole, Action.GIVE_UP, fillers(segment, hole, lost_markers(log, hole)))
        return Step(hole, Action.NONE)

    def _may_be_records(self, segment: Subject, hole: Hole) -> bool:
        """The end of the last segment comes from a checkpoint, which may be wrong."""
        return segment is self._log.segments[-1] and hole.end == segment.size

    def _from_backup(self, segment: Subject, hole: Hole) -> Step | None:
        if self._backup is None:
            return None
        for is_dense in (True, False):
            has_gaps = bool(self._log.is_compacted)
            patch = Patch(segment, hole, self._log.start_offset, is_dense=is_dense, may_have_gaps=has_gaps)
            self._patches.callback(patch.close)
            for batch in self._backup.batches(patch.next_offset):
                if not (patch.wants_more and patch.add([batch])):
                    break
            if patch.position is not None:
                return Step(hole, Action.BACKUP, (piece for piece, _ in patch.pieces()))
        return None
