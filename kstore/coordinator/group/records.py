"""Keys of `__consumer_offsets`, and the values of committed offsets.

`offset_records.pyx` writes the values of offsets, and all their versions can be read here. Each protocol has the values
of its groups.
"""

from struct import Struct
from typing import NamedTuple

from kstore._native.codec.wire import encode_versioned
from kstore.coordinator.group.offset_records import OFFSET_KEY_VERSION
from kstore.coordinator.group.offsets_core import OffsetAndMetadata
from kstore.coordinator.group.tables import encode_key
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError, InvalidRequestError, UnsupportedVersionError
from kstore.protocol.messages.group_records import (
    GroupMetadataKey,
    OffsetCommitKey,
    OffsetCommitValue,
)
from kstore.protocol.schema import Message

GROUP_KEY_VERSION = GroupMetadataKey.max_version
NEWER_RECORD_TYPES = range(3, 24)

NO_EXPIRY = -1

_VERSION = Struct(">h")
_NEWER_KEY_HEAD = Struct(">hh")  # record type, length of the group id


class OffsetKey(NamedTuple):
    group_id: str
    topic: str
    partition: int


class GroupKey(NamedTuple):
    group_id: str


class NewerKey(NamedTuple):
    """The key of a record of Kafka 4's group protocols. `rest` follows the group id, such as a member id."""

    record_type: int
    group_id: str
    rest: bytes


class UnknownKey(NamedTuple):
    version: int


def encode_part(message: Message, version: int) -> bytes:
    """A key or a value: the version, and the message in that version."""
    return encode_versioned(message.program(version), message)


def offset_tombstone(group_id: str, topic: str, partition: int) -> Record:
    return encode_part(OffsetCommitKey(group=group_id, topic=topic, partition=partition), OFFSET_KEY_VERSION), None


def group_key(group_id: str) -> bytes:
    return encode_part(GroupMetadataKey(group=group_id), GROUP_KEY_VERSION)


def group_tombstone(group_id: str) -> Record:
    return group_key(group_id), None


def version_of(data: bytes, what: str) -> int:
    if len(data) < _VERSION.size:
        raise CorruptRecordError(f"{what} of {len(data)} bytes has no version")
    return int(_VERSION.unpack_from(data)[0])


def decode_part[MessageKind: Message](kind: type[MessageKind], data: bytes, version: int) -> MessageKind:
    try:
        return kind.decode(data, _VERSION.size, len(data), version)
    except (InvalidRequestError, UnsupportedVersionError) as error:
        raise CorruptRecordError(f"{kind.__name__}: {error}") from error


def read_key(key: bytes) -> OffsetKey | GroupKey | NewerKey | UnknownKey:
    """Decodes a key of `__consumer_offsets`. Raises CorruptRecordError."""
    version = version_of(key, "a key of the offsets topic")
    if 0 <= version <= OFFSET_KEY_VERSION:
        offset = decode_part(OffsetCommitKey, key, version)
        return OffsetKey(offset.group, offset.topic, offset.partition)
    if version == GROUP_KEY_VERSION:
        return GroupKey(decode_part(GroupMetadataKey, key, version).group)
    if version in NEWER_RECORD_TYPES:
        return _read_newer_key(key, version)
    return UnknownKey(version)


def _read_newer_key(key: bytes, record_type: int) -> NewerKey:
    """Its start has the layout of a classic group's key."""
    end = _NEWER_KEY_HEAD.size + int.from_bytes(key[_VERSION.size : _NEWER_KEY_HEAD.size])
    return NewerKey(record_type, decode_part(GroupMetadataKey, key[:end], GROUP_KEY_VERSION).group, bytes(key[end:]))


def newer_key(key: NewerKey) -> bytes:
    return encode_key(key.record_type, key.group_id.encode(), None) + key.rest


def read_offset_value(value: bytes, log_offset: int) -> OffsetAndMetadata:
    """Decodes the value of a committed offset. Raises CorruptRecordError."""
    stored = decode_part(OffsetCommitValue, value, version_of(value, "an offset's value"))
    return OffsetAndMetadata(
        offset=stored.offset,
        leader_epoch=stored.leader_epoch,
        metadata=stored.metadata,
        commit_timestamp_ms=stored.commit_timestamp,
        expire_timestamp_ms=stored.expire_timestamp,
        log_offset=log_offset,
        topic_id=stored.topic_id,
    )
