"""Records of `__transaction_state` (TransactionLog.scala).

Kafka 3.9 writes version 0. Version 1 is written since level 1 of the feature `transaction.version`.
"""

from functools import cache, lru_cache
from struct import Struct
from typing import NamedTuple

from kstore._native.codec.wire import EncodedArray, Program, encode_versioned
from kstore.coordinator.transaction.metadata import EMPTY, TransactionMetadata, TransactionState
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError, InvalidRequestError, UnsupportedVersionError
from kstore.protocol.messages.transaction_records import STATES, TransactionLogKey, TransactionLogValue

_VERSION = Struct(">h")
_NUMBERS = {state: STATES.index(state.value) for state in TransactionState}
_STATES = {number: state for state, number in _NUMBERS.items()}


class _Key(NamedTuple):
    transactional_id: str


class _Value(NamedTuple):
    """A row of TransactionLogValue."""

    producer_id: int
    previous_producer_id: int
    next_producer_id: int
    producer_epoch: int
    transaction_timeout_ms: int
    transaction_status: int
    transaction_partitions: EncodedArray | None
    transaction_last_update_timestamp_ms: int
    transaction_start_timestamp_ms: int
    client_transaction_version: int


@cache
def _programs(version: int) -> tuple[Program, Program]:
    """The programs of a value and of its topics."""
    of_value = TransactionLogValue.program(version)
    of_topic = of_value.part(TransactionLogValue.PartitionsSchema)
    assert of_topic is not None
    return of_value, of_topic


def transaction_key(transactional_id: str) -> bytes:
    encode = _encode_key if len(transactional_id) > MAX_CACHED_ID_LENGTH else _cached_key
    return encode(transactional_id)


def _encode_key(transactional_id: str) -> bytes:
    return encode_versioned(TransactionLogKey.program(0), _Key(transactional_id))


# Clients choose the ids, which can have 32 KB each.
MAX_CACHED_ID_LENGTH = 256
_cached_key = lru_cache(maxsize=1024)(_encode_key)


def transaction_record(transactional_id: str, metadata: TransactionMetadata, version: int) -> Record:
    of_value, of_topic = _programs(version)
    value = _Value(
        metadata.producer_id,
        metadata.previous_producer_id,
        metadata.next_producer_id,
        metadata.producer_epoch,
        metadata.timeout_ms,
        _NUMBERS[metadata.state],
        None if metadata.state is EMPTY else metadata.partitions.encoded(of_topic),
        metadata.update_ms,
        metadata.start_ms,
        metadata.version,
    )
    return transaction_key(transactional_id), encode_versioned(of_value, value)


def transaction_tombstone(transactional_id: str) -> Record:
    return transaction_key(transactional_id), None


def read_key(key: bytes) -> str | None:
    """The transactional id, None for a key of an unknown version. Raises CorruptRecordError."""
    if _version_of(key) != 0:
        return None
    try:
        transactional_id: str = TransactionLogKey.decode(key, _VERSION.size, len(key), 0).transactional_id
    except InvalidRequestError as error:
        raise CorruptRecordError(f"the key of a transaction: {error}") from error
    return transactional_id


def read_value(value: bytes) -> TransactionMetadata:
    """Decodes the stored state of a transactional id. Raises CorruptRecordError."""
    try:
        stored = TransactionLogValue.decode(value, _VERSION.size, len(value), _version_of(value))
    except (InvalidRequestError, UnsupportedVersionError) as error:
        raise CorruptRecordError(f"the state of a transaction: {error}") from error
    state = _STATES.get(stored.transaction_status)
    if state is None:
        raise CorruptRecordError(f"a transaction cannot be stored with status {stored.transaction_status}")
    return TransactionMetadata(
        producer_id=stored.producer_id,
        producer_epoch=stored.producer_epoch,
        timeout_ms=stored.transaction_timeout_ms,
        state=state,
        partitions=PartitionSet(
            (topic.topic, index) for topic in stored.transaction_partitions or () for index in topic.partition_ids
        ),
        start_ms=stored.transaction_start_timestamp_ms,
        update_ms=stored.transaction_last_update_timestamp_ms,
        previous_producer_id=stored.previous_producer_id,
        next_producer_id=stored.next_producer_id,
        version=stored.client_transaction_version,
    )


def _version_of(data: bytes) -> int:
    if len(data) < _VERSION.size:
        raise CorruptRecordError(f"a record of a transaction has {len(data)} bytes, and no version")
    return int(_VERSION.unpack_from(data)[0])
