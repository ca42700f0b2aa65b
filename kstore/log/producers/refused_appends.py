"""Idempotent producers whose last batch was refused, by a full disk or because too few replicas were in sync.

A producer has up to five batches in flight. If the first is refused, the second has a gap in its sequence. It must not
fail with OUT_OF_ORDER_SEQUENCE_NUMBER, because the client would then start a new producer epoch, and librdkafka would
send batches again that other partitions have already appended: duplicates. KAFKA_STORAGE_ERROR makes the client retry
all batches in order.
"""

from kstore.errors import KafkaStorageError

# Limit for each partition. Further producers get OUT_OF_ORDER_SEQUENCE_NUMBER.
MAX_PRODUCERS = 1000


class RefusedAppends:
    __slots__ = ("_first",)

    def __init__(self) -> None:
        # Producer id -> its epoch and the first sequence that was refused in that epoch.
        self._first: dict[int, tuple[int, int]] = {}

    def add(self, producer_id: int, epoch: int, sequence: int) -> None:
        """Records that a batch was refused."""
        known_epoch, _ = self._first.get(producer_id, (None, 0))
        if known_epoch == epoch:
            return
        if len(self._first) >= MAX_PRODUCERS:
            del self._first[next(iter(self._first))]
        self._first[producer_id] = (epoch, sequence)

    def check(self, producer_id: int, epoch: int, sequence: int) -> None:
        """Raises KafkaStorageError for a batch after the refused one. The refused batch itself may be sent again.

        Not to be called for a stored batch or the one after it: then the refused batch was a duplicate.
        """
        refused = self._first.get(producer_id)
        if refused is None:
            return
        refused_epoch, first_sequence = refused
        if refused_epoch == epoch and first_sequence < sequence:
            raise KafkaStorageError(
                f"producer {producer_id}: sequence {sequence} must wait for sequence {first_sequence}, which was"
                " refused"
            )

    def remove(self, producer_id: int) -> None:
        """Forgets a producer, because one of its batches was appended."""
        if self._first:
            self._first.pop(producer_id, None)
