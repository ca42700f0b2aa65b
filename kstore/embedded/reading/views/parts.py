"""A scan consists of parts, which any thread can read. The reader's thread takes and finishes them in order."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from kstore.embedded.reading.isolation import Isolation
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.source import ReadHold, Source
from kstore.embedded.reading.truncation_watch import TruncationWatch


class Range(NamedTuple):
    """The offsets of one log. Transactions count as they were when the log ended at `stable_end`."""

    source: Source
    offset: int
    until: int
    stable_end: int
    watch: TruncationWatch
    hold: ReadHold
    is_from_start: bool


class Times(NamedTuple):
    """The first and the last timestamp that a scan wants."""

    since_ms: int
    last_ms: int


class Part(ABC):
    """The offsets [offset, until) of one partition, whose batches have about `stored_bytes`."""

    def __init__(self, partition: int, offset: int, until: int, stored_bytes: int) -> None:
        self.partition, self.offset, self.until, self.stored_bytes = partition, offset, until, stored_bytes
        # The offset at which the last use of `pieces` has ended.
        self.reached_offset = until

    @property
    def is_interrupted(self) -> bool:
        """True if it has ended early, so that all later parts are invalid. `finish` then goes back to that place."""
        return False

    @abstractmethod
    def pieces(self) -> Iterator[Piece]:
        """Each call reads from the start. A piece must be used up before the next one is taken."""


class Parts(ABC):
    @abstractmethod
    def take(self, wanted_bytes: int) -> Part | None:
        """The next part, with about so many stored bytes or fewer. None at the end."""

    def finish(self, part: Part) -> None:  # noqa: B027  Not every kind has something to check.
        """To be called when the part and all earlier ones have been read. Raises if the log has changed meanwhile."""

    def run_unlocked[Result](self, function: Callable[[], Result]) -> Result:
        """Calls a function that may wait for other threads which read parts."""
        return function()


class OwnScanner:
    """A kind of source that reads all ranges of a scan itself, so that it can work ahead across partitions."""

    @staticmethod
    @abstractmethod
    def scan(ranges: Sequence[Range], times: Times, isolation: Isolation) -> Parts:
        """The parts may also contain records of other times."""


def pieces_of(parts: Iterable[Part], times: Times) -> Iterator[tuple[int, Piece]]:
    """Each piece with the number of its partition, up to the end of an interrupted part."""
    for part in parts:
        for piece in part.pieces():
            piece.since_ms, piece.last_ms = times
            yield part.partition, piece
        if part.is_interrupted:
            return
