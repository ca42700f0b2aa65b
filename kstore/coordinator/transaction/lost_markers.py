"""Finds the decision whose marker a partition lacks, although the coordinator's log calls the transaction complete.

Kafka skips the markers of partitions without a leader while it stops, and a power cut may take a marker. The open
records may also belong to a later transaction, of which the coordinator has lost all records. Before transaction
version 2 both have the same epoch. Then the times of the markers tell them apart, because decisions and markers of a
single broker have the same clock. In doubt there is no decision, and the next producer aborts the records.
"""

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from kstore.coordinator.transaction.metadata import EPOCH_PER_TRANSACTION, PREPARE_COMMIT, TransactionMetadata


class StoredMarker(NamedTuple):
    timestamp_ms: int
    is_commit: bool


# Tells whether the partition has a marker of the producer that is not older than the given time, lies before the open
# records, and passes the given test.
HasMarker = Callable[[int, Callable[[StoredMarker], bool]], Awaitable[bool]]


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

    async def without_marker(
        self, open_epoch: int, has_marker: HasMarker, *, written_ms: int | None = None
    ) -> TransactionMetadata | None:
        """The decision that ends the open records, whose producer epoch is `open_epoch`.

        `written_ms` is the time of their last append. It is needed if the partition may have deleted old markers.
        """
        last, abort = self.last, self.last_abort
        if last is None:
            return None
        if last.version >= EPOCH_PER_TRANSACTION and open_epoch + 1 >= last.producer_epoch:
            return last if open_epoch + 1 == last.producer_epoch else None
        if open_epoch > last.producer_epoch or (written_ms is not None and written_ms >= last.update_ms):
            return None
        if await has_marker(last.update_ms, lambda _: True):
            return None
        if abort is None or abort is last:
            return last
        # The partition may lack several markers. It must have that of the abort, or a later one.
        abort_ms = abort.update_ms
        is_ended = await has_marker(abort_ms, lambda marker: not marker.is_commit or marker.timestamp_ms > abort_ms)
        return last if is_ended else None
