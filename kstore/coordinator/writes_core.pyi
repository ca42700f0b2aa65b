from collections.abc import Sequence

from kstore.coordinator.writes import Marker, ProducerEpoch, Record

MAX_STRING_BYTES: int

class Write:
    records: Sequence[Record]
    producer: ProducerEpoch | None
    marker: Marker | None
    follows: Write | None
    is_refused: bool
    def __init__(
        self, records: Sequence[Record], *, producer: ProducerEpoch | None = None, marker: Marker | None = None
    ) -> None: ...
    def may_share_batch(self) -> bool: ...
    def refuse(self) -> None: ...
    def check(self) -> None: ...

def is_too_long(text: str, more_bytes: int = 0) -> bool: ...
def is_any_too_long(texts: Sequence[str], more_bytes: int = 0) -> bool: ...
