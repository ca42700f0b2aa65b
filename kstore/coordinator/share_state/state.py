"""The stored state of one share group in one partition (ShareGroupOffset.java, PersisterStateBatchCombiner.java).

Records below the start offset are finished. A later record without a range was never acknowledged.
"""

from collections.abc import Iterable, Sequence
from heapq import heappop, heappush
from typing import NamedTuple

from kstore.model import uuid_to_text

# A start offset that the leader has not chosen yet, a leader epoch before the first read, or an unknown count.
UNSET = -1


class ShareKey(NamedTuple):
    group_id: str
    topic_id: bytes
    partition: int

    def __str__(self) -> str:
        """The text that is hashed to find the coordinator (SharePartitionKey.asCoordinatorKey)."""
        return f"{self.group_id}:{uuid_to_text(self.topic_id)}:{self.partition}"


class Range(NamedTuple):
    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int


class ShareState(NamedTuple):
    """A whole state, or the fields that one request has. The names are those of Kafka's messages."""

    state_epoch: int = 0
    leader_epoch: int = UNSET
    start_offset: int = UNSET
    delivery_complete_count: int = UNSET  # the finished offsets from the start offset on
    state_batches: Sequence[Range] = ()

    @property
    def is_missing(self) -> bool:
        """True for the summary of a state that does not exist."""
        return self.state_epoch == 0 and self.start_offset == UNSET


NO_STATE = ShareState()


def combine(ranges: Iterable[Range], start_offset: int) -> list[Range]:
    """Ordered ranges without overlaps, from the start offset on.

    In an overlap the higher count wins, and then the higher state. So the order of writes does not matter, and a write
    may be repeated.
    """
    ahead = sorted((each for each in ranges if each.last_offset >= start_offset), reverse=True)
    begun: list[tuple[int, int, Range]] = []  # a heap with the winner on top
    combined: list[Range] = []
    offset = start_offset
    while ahead or begun:
        if not begun:
            offset = max(offset, ahead[-1].first_offset)
        while ahead and ahead[-1].first_offset <= offset:
            each = ahead.pop()
            heappush(begun, (-each.delivery_count, -each.delivery_state, each))
        _, _, (_, last, state, count) = begun[0]
        if last < offset:
            heappop(begun)
            continue
        if ahead:
            last = min(last, ahead[-1].first_offset - 1)
        if combined and combined[-1][1:] == (offset - 1, state, count):
            offset = combined.pop().first_offset
        combined.append(Range(offset, last, state, count))
        offset = last + 1
    return combined
