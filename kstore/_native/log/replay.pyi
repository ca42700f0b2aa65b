from collections.abc import Iterable, Iterator

from kstore._native.batches.batch import RecordBatch
from kstore._native.log.producers import CompletedTxn
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.segment import Segment
from kstore.log.storage.files import Header

def read_marker(segment: Segment, header: Header) -> RecordBatch | None: ...
def apply_header(state: ProducerState, segment: Segment, header: Header, *, now_ms: int) -> CompletedTxn | None: ...
def replay_producers(
    state: ProducerState,
    segment: Segment,
    headers: Iterable[Header],
    first_offset: int,
    end_offset: int,
    *,
    now_ms: int,
) -> None: ...

class SegmentRecovery:
    def __init__(
        self, segment: Segment, state: ProducerState, position: int, from_offset: int, now_ms: int
    ) -> None: ...
    @property
    def position(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    def add_ordinary(self, headers: Iterator[Header], max_epoch: int, known_offset: int) -> Header | None: ...
    def add(self, header: Header) -> None: ...
