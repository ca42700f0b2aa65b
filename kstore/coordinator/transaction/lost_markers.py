"""Finds the decision whose marker a partition lacks, although the coordinator's log calls the transaction complete.

Kafka skips the markers of partitions without a leader while it stops, and a power cut may take a marker. The open
records may also belong to a later transaction, of which the coordinator has lost all records. Before transaction
version 2 both have the same epoch. Then the times of the markers tell them apart, because decisions and markers of a
single broker have the same clock. The times of records say nothing, because producers choose them. In doubt there is no
decision, and the next producer aborts the records.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from kstore.coordinator.transaction.metadata import PREPARE_COMMIT, TransactionMetadata
from kstore.coordinator.writes import EPOCH_PER_TRANSACTION

# The time of a decision is computed from two clocks, so its marker may seem to be older by this much.
CLOCK_ROUNDING_MS = 1


class StoredMarker(NamedTuple):
    timestamp_ms: int
    is_commit: bool


class EarlierMarkers(Protocol):
    """The markers of the producer that lie before its open records."""

    async def has(self, since_ms: int, is_wanted: Callable[[StoredMarker], bool]) -> bool:
        """True if a marker is not older than `since_ms`, and passes the test."""

    async def are_complete(self, since_ms: int) -> bool:
        """True if retention, compaction and damage cannot have taken a marker that is not older than `since_ms`."""


class Decisions:
    """The last decision, and the last abort, about the records of one producer id in one partition."""

    __slots__ = ("last", "last_abort")

    def __init__(self) -> None:
        self.last: TransactionMetadata | None = None
        self.last_abort: TransactionMetadata | None = None

    def add(self, prepared: TransactionMetadata) -> None:
        self.last = prepared
        if prepared.state is not PREPARE_COMMIT:
            self.last_abort = prepared

    async def without_marker(self, open_epoch: int, markers: EarlierMarkers) -> TransactionMetadata | None:
        """The decision that ends the open records, whose producer epoch is `open_epoch`."""
        last, abort = self.last, self.last_abort
        if last is None:
            return None
        if last.version >= EPOCH_PER_TRANSACTION and open_epoch + 1 >= last.producer_epoch:
            return last if open_epoch + 1 == last.producer_epoch else None
        # Only an abort can have a later epoch than its records, because it may fence their producer.
        if open_epoch > last.producer_epoch or (open_epoch < last.producer_epoch and abort is not last):
            return None
        decided_ms = last.update_ms - CLOCK_ROUNDING_MS
        if await markers.has(decided_ms, lambda _: True) or not await markers.are_complete(decided_ms):
            return None
        if abort is None or abort is last:
            return last
        # The partition may lack several markers. It must have that of the abort, or a later one.
        abort_ms = abort.update_ms
        is_ended = await markers.has(abort_ms, lambda marker: not marker.is_commit or marker.timestamp_ms > abort_ms)
        return last if is_ended else None
