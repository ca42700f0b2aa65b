"""Decides whether the end of a log is clean, spare, torn or damaged. All readers ask here (rule one-verdict).

A log ends after its last valid batch. The flushed offset decides first, because no crash removes a flushed record.
The remaining bytes decide only above that offset, where a broker's checkpoint lags.
"""

from enum import Enum, auto
from typing import NamedTuple

from kstore.log.recoveries import read_flushed_offset
from kstore.log.segment.batch_walk import Readable
from kstore.log.segment.torn_writes import Rest, rest_at


class Writer(Enum):
    LIVE = auto()
    CRASHED = auto()
    CLOSED = auto()
    # The partition was copied or mounted without its log directory, so nothing shows that a power cut is likely.
    UNKNOWN = auto()


class Reach(Enum):
    """The end of the valid batches, compared with the flushed offset."""

    BELOW = auto()
    AT = auto()
    ABOVE = auto()


class EndState(Enum):
    CLEAN = auto()
    # Zeros follow, and no record belongs there (rule zeros-ahead).
    SPARE = auto()
    # An append is under way, or a crash has interrupted it. Batches behind it are not part of the log.
    TORN = auto()
    # Records are missing or unreadable, and no crash explains that.
    DAMAGED = auto()


class Case(NamedTuple):
    reach: Reach | None
    writer: Writer | None
    rest: Rest | None
    state: EndState

    def matches(self, reach: Reach, writer: Writer, rest: Rest) -> bool:
        return self.reach in (ANY, reach) and self.writer in (ANY, writer) and self.rest in (ANY, rest)


ANY = None
# The first case that matches decides.
CASES = (
    Case(Reach.BELOW, ANY,           ANY,                 EndState.DAMAGED),
    Case(ANY,         ANY,           Rest.NOTHING,        EndState.CLEAN),
    # A clean shutdown flushes everything, and stores the end. Without that proof, zeros may have been records.
    Case(Reach.AT,    Writer.CLOSED, Rest.ZEROS,          EndState.SPARE),
    Case(ANY,         Writer.CLOSED, ANY,                 EndState.DAMAGED),
    Case(ANY,         ANY,           Rest.ZEROS,          EndState.SPARE),
    # The end of a process explains these two.
    Case(ANY,         ANY,           Rest.CUT_BATCH,      EndState.TORN),
    Case(ANY,         ANY,           Rest.UNFINISHED,     EndState.TORN),
    # This one needs a power cut, or a writer that is overwriting zeros.
    Case(ANY,         ANY,           Rest.PARTLY_WRITTEN, EndState.TORN),
    Case(ANY,         Writer.LIVE,   Rest.ONLY_MARKED,    EndState.TORN),
    Case(ANY,         ANY,           ANY,                 EndState.DAMAGED),
)  # fmt: skip


class EndVerdict(NamedTuple):
    state: EndState
    rest: Rest
    # The log has lost the records from its end up to this offset. None if all flushed records are there.
    lost_until: int | None = None

    @property
    def needs_more_than_kill(self) -> bool:
        """True if the end of a process cannot explain it, so acknowledged records may be gone (rule complete-data)."""
        if self.rest is Rest.ONLY_MARKED:
            return self.lost_until is not None
        return self.state is EndState.DAMAGED or self.rest is Rest.PARTLY_WRITTEN


def flushed_offset_of(directory: str, recovery_point: int, writer: Writer) -> int:
    """The checkpoint may be a minute old. The library also notes each of its flushes. Raises OSError."""
    return recovery_point if writer is Writer.CLOSED else max(recovery_point, read_flushed_offset(directory))


def judge_end(records: Readable, position: int, next_offset: int, writer: Writer, flushed_offset: int) -> EndVerdict:
    """The valid batches end at `position`, where `next_offset` belongs. Raises OSError."""
    reach = Reach.BELOW if next_offset < flushed_offset else Reach.AT if next_offset == flushed_offset else Reach.ABOVE
    rest = rest_at(records, position, next_offset, may_lack_sectors=writer is Writer.CRASHED)
    state = next(case.state for case in CASES if case.matches(reach, writer, rest))
    return EndVerdict(state, rest, flushed_offset if reach is Reach.BELOW else None)
