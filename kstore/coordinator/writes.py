"""Writes of the coordinators, and the errors of failed writes.

A response is a ticket with a result or a KafkaError. If the call of a request does not return its response, a later
call does. Each ticket gets exactly one response, at the latest when the shard is unloaded.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.errors import (
    CoordinatorNotAvailableError,
    KafkaError,
    KafkaStorageError,
    NotCoordinatorError,
    NotEnoughReplicasAfterAppendError,
    NotEnoughReplicasError,
    NotLeaderOrFollowerError,
    RequestTimedOutError,
    UnknownTopicOrPartitionError,
)

# Identifies a request to the caller, which sends the response: the broker uses its PendingResponse. The coordinator
# never looks into it.
Ticket = object

Record = tuple[bytes, bytes | None]  # key and value; a value of None is a tombstone


# The length of a string in a record is an int16.
MAX_STRING_BYTES = 32767
# The transaction version since which each transaction has an epoch of its own (TransactionVersion.java).
EPOCH_PER_TRANSACTION = 2


class ProducerEpoch(NamedTuple):
    """A producer id with its epoch."""

    id: int
    epoch: int


class Marker(NamedTuple):
    """The control record that ends a transaction in one partition."""

    producer: ProducerEpoch
    coordinator_epoch: int
    is_commit: bool
    transaction_version: int = 0

    @property
    def has_own_epoch(self) -> bool:
        """True if its producer epoch is higher than that of the records which it ends."""
        return self.transaction_version >= EPOCH_PER_TRANSACTION


class Write:
    """Records to append as one batch, or a marker. Writes are appended in order. The caller reports the outcome of each
    to `on_committed` or `on_append_failed` of the shard. With a `producer` the batch is part of its transaction.

    A write without records appends nothing, and is committed when all earlier writes are. The caller calls `refuse`
    as soon as it knows that the records are not in the log. It then also refuses a write that `follows` this one.
    """

    __slots__ = ("follows", "is_refused", "marker", "producer", "records")

    def __init__(
        self, records: Sequence[Record], *, producer: ProducerEpoch | None = None, marker: Marker | None = None
    ) -> None:
        self.records = records
        self.producer = producer
        self.marker = marker
        self.follows: Write | None = None
        self.is_refused = False

    def may_share_batch(self) -> bool:
        """True if the records may be in one batch with those of other writes, and get the same base offset."""
        return False

    def refuse(self) -> None:
        self.is_refused = True

    def check(self) -> None:
        """Raises KafkaError if the write must not be appended."""
        if self.follows is not None and self.follows.is_refused:
            raise CoordinatorNotAvailableError("an earlier write of the same group was refused")


def is_too_long(text: str, more_bytes: int = 0) -> bool:
    """True if a record cannot hold the string `text` with `more_bytes` added. Only a string that may be too long is
    encoded."""
    limit = MAX_STRING_BYTES - more_bytes
    return len(text) * 4 > limit and len(text.encode("utf-8", "surrogatepass")) > limit


def is_any_too_long(texts: Sequence[str], more_bytes: int = 0) -> bool:
    """`is_too_long` for each of the texts. Usually not even all of them together are."""
    return is_too_long("".join(texts), more_bytes) and any(is_too_long(text, more_bytes) for text in texts)


_UNREACHABLE = (
    UnknownTopicOrPartitionError,
    NotEnoughReplicasError,
    NotEnoughReplicasAfterAppendError,
    RequestTimedOutError,
)
_MOVED = (NotLeaderOrFollowerError, KafkaStorageError)


def coordinator_error(error: KafkaError) -> KafkaError:
    """The error that a coordinator's client expects instead of an error of the log
    (CoordinatorOperationExceptionHelper.java, TransactionStateManager.appendTransactionToLog)."""
    if isinstance(error, _UNREACHABLE):
        return CoordinatorNotAvailableError(str(error))
    if isinstance(error, _MOVED):
        return NotCoordinatorError(str(error))
    return error
