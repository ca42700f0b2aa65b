"""The contents of the coordinators' writes, and the errors of failed writes. `writes_core.pyx` has the class Write.

A response is a ticket with a result or a KafkaError. If the call of a request does not return its response, a later
call does. Each ticket gets exactly one response, at the latest when the shard is unloaded.
"""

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
