"""The last batches of one producer in one partition (BatchMetadata.java, ProducerStateEntry.java)."""

class BatchMetadata:
    """Sequence numbers and offsets of an appended batch, for the response to a duplicate."""

    def __init__(self, last_sequence: int, last_offset: int, offset_delta: int, timestamp: int) -> None: ...
    @property
    def last_sequence(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def offset_delta(self) -> int: ...
    @property
    def timestamp(self) -> int: ...
    @property
    def first_sequence(self) -> int: ...
    @property
    def first_offset(self) -> int: ...

class ProducerBatches:
    """Base class of `ProducerEntry` (log/producers/producer_entry.py), with the attributes that each append of an
    idempotent producer uses."""

    def add_batch(self, last_sequence: int, last_offset: int, offset_delta: int, timestamp: int, now_ms: int) -> None:
        """Adds a batch that was appended at `now_ms`, and removes the oldest of more than five."""
