"""All that a broker knows of the damage of one segment, and the steps that it needs. There is no I/O here.

    state            left by                              for
    UNCHECKED        a scan                               SOUND, IN_DOUBT, BAD_INDEXES, DAMAGED, or LOST without peers
    IN_DOUBT         the answers of the in-sync replicas  SOUND, PRESUMED_SOUND, DAMAGED
    PRESUMED_SOUND   the answers of all replicas          SOUND, DAMAGED
    DAMAGED          the refusals of all replicas         LOST
    DAMAGED, LOST    sound bytes, and a new scan          SOUND, BAD_INDEXES
    BAD_INDEXES      new indexes                          SOUND

Intact bytes come from another replica, or from the own disk if it can read them again.
"""

from collections.abc import Iterable
from enum import Enum, auto
from typing import TYPE_CHECKING, NamedTuple

from kstore.log.segment.damaged_range import DamagedRange

if TYPE_CHECKING:
    from kstore._native.checks.batch_check import Stretch


class Place(NamedTuple):
    path: str
    position: int


class ScanResult:
    # This is not a dataclass, because importing that module would slow down the start of every program.
    def __init__(
        self,
        damaged_ranges: Iterable[DamagedRange] = (),
        *,
        doubtful_runs: Iterable[Stretch] = (),
        missing_end: DamagedRange | None = None,
        index_faults: dict[str, str] | None = None,
        has_incomplete_index: bool = False,
        unreadable: Iterable[Place] = (),
        is_missing: bool = False,
    ) -> None:
        self.damaged_ranges = list(damaged_ranges)
        # Runs that differ from the epoch file, and offsets that are missing at the end. Another replica judges them.
        self.doubtful_runs = list(doubtful_runs)
        self.missing_end = missing_end
        # The first fault of each index, by its suffix.
        self.index_faults = index_faults or {}
        # True if an index is missing, or lacks its last entry. A crash explains that.
        self.has_incomplete_index = has_incomplete_index
        self.has_gaps = False
        # The blocks that the disk has refused to read. The scan has taken them for zeros.
        self.unreadable = list(unreadable)
        # True if the `.log` file does not exist.
        self.is_missing = is_missing

    @property
    def has_doubts(self) -> bool:
        return bool(self.doubtful_runs) or self.missing_end is not None

    @property
    def needs_indexes(self) -> bool:
        return bool(self.index_faults) or self.has_incomplete_index


def range_of(stretch: Stretch) -> DamagedRange:
    return DamagedRange(stretch.position, stretch.end, stretch.first_offset, stretch.end_offset)


class State(Enum):
    UNCHECKED = auto()
    SOUND = auto()
    # The in-sync replicas have yet to judge a finding. Reads wait there.
    IN_DOUBT = auto()
    # They have no objection, so reads continue. Another replica is asked when it is back.
    PRESUMED_SOUND = auto()
    BAD_INDEXES = auto()
    DAMAGED = auto()
    LOST = auto()


class Step(Enum):
    """In the order of one attempt at a repair."""

    ASK_PEERS = auto()
    SEAL = auto()
    FILL = auto()
    # After FILL, because a marginal block may be readable at each attempt, and fail again in each scan.
    READ_AGAIN = auto()
    REBUILD_INDEXES = auto()


class SegmentHealth:
    """`findings` is the last scan, while something of it is open. A verdict on an earlier scan has no effect."""

    __slots__ = (
        "_is_presumed_sound",
        "checked_ms",
        "damaged_ranges",
        "findings",
        "found_ms",
        "is_end_judged",
        "is_gap_reported",
        "is_missing",
        "rests_until_ms",
        "version",
    )

    def __init__(self) -> None:
        self.damaged_ranges: tuple[DamagedRange, ...] = ()
        self.findings: ScanResult | None = None
        # True if the `.log` file does not exist. It outlasts the findings, because retention still has to delete the
        # segment after the log start has passed it.
        self.is_missing = False
        # The time since which there are findings.
        self.found_ms = -1
        # True once a read may pass the offsets that are missing before the next segment.
        self.is_end_judged = self._is_presumed_sound = False
        # True once a read has warned of missing offsets at the end, which no other replica can judge.
        self.is_gap_reported = False
        # The monotonic times of the last scan, and before which no reader gets another one.
        self.checked_ms: int | None = None
        self.rests_until_ms = 0
        # Rises with each scan and each repair. A scan that has begun at another version is void.
        self.version = 0

    def copy(self) -> SegmentHealth:
        other = SegmentHealth()
        for name in self.__slots__:
            setattr(other, name, getattr(self, name))
        return other

    # --- questions ---

    def open_ranges(self, log_start_offset: int) -> list[DamagedRange]:
        return [each for each in self.damaged_ranges if each.has_records_from(log_start_offset)]

    @property
    def is_in_doubt(self) -> bool:
        return self.findings is not None and self.findings.has_doubts and not self._is_presumed_sound

    def state(self, log_start_offset: int) -> State:
        if ranges := self.open_ranges(log_start_offset):
            return State.LOST if all(each.is_final for each in ranges) else State.DAMAGED
        if self.findings is not None and self.findings.has_doubts:
            return State.IN_DOUBT if self.is_in_doubt else State.PRESUMED_SOUND
        if self.findings is not None and self.findings.needs_indexes:
            return State.BAD_INDEXES
        return State.UNCHECKED if self.checked_ms is None else State.SOUND

    def needs(self, step: Step, log_start_offset: int) -> bool:
        if (found := self.findings) is None:
            return False
        match step:
            case Step.READ_AGAIN:
                return bool(found.unreadable and self.damaged_ranges)
            case Step.ASK_PEERS:
                return found.has_doubts
            case Step.SEAL:
                return bool(self.damaged_ranges) or found.needs_indexes
            case Step.FILL:
                return bool(self.open_ranges(log_start_offset))
            case Step.REBUILD_INDEXES:
                return found.needs_indexes

    # --- scans ---

    def on_scan(
        self, found: ScanResult, *, is_sealed: bool, is_alone: bool, now_ms: int, monotonic_ms: int
    ) -> list[DamagedRange]:
        """Returns the ranges that are new. A doubt that the other replicas have confirmed stays damage."""
        self.version += 1
        self.checked_ms, self.is_missing = monotonic_ms, found.is_missing
        self.is_end_judged |= is_sealed and found.missing_end is None
        if found.missing_end is not None and self._known(found.missing_end):
            found.damaged_ranges, found.missing_end = [*found.damaged_ranges, found.missing_end], None
        for run in [each for each in found.doubtful_runs if self._known(range_of(each))]:
            found.doubtful_runs.remove(run)
            found.damaged_ranges.append(range_of(run))
        is_open = found.damaged_ranges or found.has_doubts or found.needs_indexes
        if self.findings is None:
            self.found_ms = now_ms
        self.findings, self._is_presumed_sound = found if is_open else None, False
        return self._set_ranges(found.damaged_ranges, is_alone=is_alone)

    def on_verdict(
        self, found: ScanResult, confirmed: list[DamagedRange], *, has_all_answers: bool
    ) -> list[DamagedRange]:
        """The other replicas have `confirmed` these doubts as damage. Returns the ranges that are new."""
        if found is not self.findings:
            return []
        self.is_end_judged |= found.missing_end is not None
        self._is_presumed_sound = True
        if has_all_answers or confirmed:
            found.doubtful_runs, found.missing_end = [], None
        ranges = [*self.damaged_ranges, *(each for each in confirmed if not self._known(each))]
        return self._set_ranges(ranges, is_alone=False)

    def _known(self, damaged: DamagedRange) -> DamagedRange | None:
        return next((each for each in self.damaged_ranges if each._replace(is_final=damaged.is_final) == damaged), None)

    def _set_ranges(self, ranges: Iterable[DamagedRange], *, is_alone: bool) -> list[DamagedRange]:
        known = {each: self._known(each) for each in ranges}
        self.damaged_ranges = tuple(sorted(old or new._replace(is_final=is_alone) for new, old in known.items()))
        return [new for new, old in known.items() if old is None]

    # --- repairs ---

    def on_refused(self, damaged: DamagedRange, *, is_final: bool) -> None:
        """No replica has filled the range. It is final if none of them may do that later."""
        self.damaged_ranges = tuple(
            each._replace(is_final=is_final) if each == damaged else each for each in self.damaged_ranges
        )

    def on_written(self, damaged: DamagedRange, left: list[DamagedRange]) -> None:
        """The range has new bytes. `left` are its parts that stay closed to readers."""
        self.version += 1
        self.is_missing = False
        self.damaged_ranges = tuple(sorted(self.ranges_beside(damaged) + left))

    def ranges_beside(self, damaged: DamagedRange) -> list[DamagedRange]:
        return [
            each for each in self.damaged_ranges if not damaged.position <= each.position <= each.end <= damaged.end
        ]

    def on_indexes_rebuilt(self, found: ScanResult) -> None:
        self.version += 1
        found.index_faults, found.has_incomplete_index = {}, False

    def on_attempt_ended(self, found: ScanResult, log_start_offset: int) -> None:
        """Damage below the log start needs no repair."""
        if found is self.findings and self.state(log_start_offset) is State.SOUND:
            self.findings = None

    # --- truncations ---

    def on_truncated(self, position: int) -> None:
        self.damaged_ranges = tuple(each for each in self.damaged_ranges if each.position < position)
        self.is_missing = False

    def on_log_truncated(self) -> None:
        """The findings may be outdated. The known ranges stay until the next scan."""
        if self.findings is not None:
            self.findings = ScanResult()
