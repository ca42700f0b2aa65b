"""Records of `__transaction_state` (TransactionLog.scala).

Kafka 3.9 writes version 0. Version 1 is written since level 1 of the feature `transaction.version`.
"""

from struct import Struct

from kstore.coordinator.transaction.metadata import EMPTY, TransactionMetadata, TransactionState
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError, InvalidRequestError, UnsupportedVersionError
from kstore.model import TopicPartition
from kstore.protocol.messages.transaction_records import STATES, TransactionLogKey, TransactionLogValue

_VERSION = Struct(">h")
_VERSIONS = _VERSION.pack(0), _VERSION.pack(1)
_NUMBERS = {state: STATES.index(state.value) for state in TransactionState}
_STATES = {number: state for state, number in _NUMBERS.items()}


def transaction_key(transactional_id: str) -> bytes:
    return _VERSIONS[0] + TransactionLogKey(transactional_id=transactional_id).encode(0)


def transaction_record(transactional_id: str, metadata: TransactionMetadata, version: int) -> Record:
    by_topic: dict[str, list[int]] = {}
    for topic, partition in sorted(metadata.partitions):
        by_topic.setdefault(topic, []).append(partition)
    value = TransactionLogValue(
        producer_id=metadata.producer_id,
        producer_epoch=metadata.producer_epoch,
        transaction_timeout_ms=metadata.timeout_ms,
        transaction_status=_NUMBERS[metadata.state],
        transaction_partitions=None
        if metadata.state is EMPTY
        else [
            TransactionLogValue.PartitionsSchema(topic=topic, partition_ids=partitions)
            for topic, partitions in by_topic.items()
        ],
        transaction_last_update_timestamp_ms=metadata.update_ms,
        transaction_start_timestamp_ms=metadata.start_ms,
        previous_producer_id=metadata.previous_producer_id,
        next_producer_id=metadata.next_producer_id,
        client_transaction_version=metadata.version,
    )
    return transaction_key(transactional_id), _VERSIONS[version] + value.encode(version)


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
        partitions=frozenset(
            TopicPartition(topic.topic, partition)
            for topic in stored.transaction_partitions or ()
            for partition in topic.partition_ids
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
