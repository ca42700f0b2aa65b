"""Records of `__consumer_offsets`: committed offsets and groups.

They are written in the versions that Kafka 3.9 writes. The value of an offset has version 3, or 1 if it has its own
expiry time. The value of a group has version 3, the last one before the flexible versions, so that an older Kafka can
read it (GroupMetadataManager.scala, KIP-915). All versions can be read.
"""

from collections.abc import Mapping, Sequence
from struct import Struct
from typing import NamedTuple

from kstore.coordinator.group.member import Member
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError, InvalidRequestError, UnsupportedVersionError
from kstore.protocol.messages.group_records import (
    GroupMetadataKey,
    GroupMetadataValue,
    OffsetCommitKey,
    OffsetCommitValue,
)
from kstore.protocol.schema import Message, MessageKind

OFFSET_KEY_VERSION = OffsetCommitKey.max_version
GROUP_KEY_VERSION = GroupMetadataKey.max_version
NEWER_RECORD_TYPES = range(3, 24)
OFFSET_VALUE_VERSION = 3
OFFSET_VALUE_VERSION_WITH_EXPIRY = 1
GROUP_VALUE_VERSION = 3

NO_EXPIRY = -1
NO_STATE_TIMESTAMP = -1

_VERSION = Struct(">h")
_NEWER_KEY_HEAD = Struct(">hh")  # record type, length of the group id
_VERSION_BYTES = {version: _VERSION.pack(version) for version in range(5)}


class OffsetAndMetadata(NamedTuple):
    """A committed offset."""

    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int = NO_EXPIRY
    log_offset: int = -1  # base offset of its batch, which tells the later of two commits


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


class StoredGroup(NamedTuple):
    """The content of a group's record."""

    protocol_type: str | None
    generation_id: int
    protocol_name: str | None
    leader: str | None
    state_timestamp_ms: int
    members: Sequence[Member]


def _encode(message: Message, version: int) -> bytes:
    return _VERSION_BYTES[version] + message.encode(version)


def offset_key(group_id: str, topic: str, partition: int) -> bytes:
    return _encode(OffsetCommitKey(group=group_id, topic=topic, partition=partition), OFFSET_KEY_VERSION)


def offset_record(group_id: str, topic: str, partition: int, committed: OffsetAndMetadata) -> Record:
    expires = committed.expire_timestamp_ms != NO_EXPIRY
    value = OffsetCommitValue(
        offset=committed.offset,
        leader_epoch=committed.leader_epoch,
        metadata=committed.metadata,
        commit_timestamp=committed.commit_timestamp_ms,
        expire_timestamp=committed.expire_timestamp_ms,
    )
    version = OFFSET_VALUE_VERSION_WITH_EXPIRY if expires else OFFSET_VALUE_VERSION
    return offset_key(group_id, topic, partition), _encode(value, version)


def offset_tombstone(group_id: str, topic: str, partition: int) -> Record:
    return offset_key(group_id, topic, partition), None


def group_key(group_id: str) -> bytes:
    return _encode(GroupMetadataKey(group=group_id), GROUP_KEY_VERSION)


def group_record(group_id: str, group: StoredGroup, assignments: Mapping[str, bytes]) -> Record:
    """Encodes the record of a group. `assignments` has an entry for every member."""
    protocol_name = group.protocol_name
    value = GroupMetadataValue(
        protocol_type=group.protocol_type or "",
        generation=group.generation_id,
        protocol=protocol_name,
        leader=group.leader,
        current_state_timestamp=group.state_timestamp_ms,
        members=[_stored_member(member, protocol_name, assignments) for member in group.members],
    )
    return group_key(group_id), _encode(value, GROUP_VALUE_VERSION)


def _stored_member(
    member: Member, protocol_name: str | None, assignments: Mapping[str, bytes]
) -> GroupMetadataValue.MemberMetadata:
    assert protocol_name is not None, "a group with members has chosen a protocol"
    return GroupMetadataValue.MemberMetadata(
        member_id=member.member_id,
        group_instance_id=member.group_instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout=member.rebalance_timeout_ms,
        session_timeout=member.session_timeout_ms,
        subscription=member.metadata(protocol_name),
        assignment=assignments[member.member_id],
    )


def group_tombstone(group_id: str) -> Record:
    return group_key(group_id), None


def _version_of(data: bytes, what: str) -> int:
    if len(data) < _VERSION.size:
        raise CorruptRecordError(f"{what} of {len(data)} bytes has no version")
    return int(_VERSION.unpack_from(data)[0])


def _decode(kind: type[MessageKind], data: bytes, version: int) -> MessageKind:
    try:
        return kind.decode(data, _VERSION.size, len(data), version)
    except (InvalidRequestError, UnsupportedVersionError) as error:
        raise CorruptRecordError(f"{kind.__name__}: {error}") from error


def read_key(key: bytes) -> OffsetKey | GroupKey | NewerKey | UnknownKey:
    """Decodes a key of `__consumer_offsets`. Raises CorruptRecordError."""
    version = _version_of(key, "a key of the offsets topic")
    if 0 <= version <= OFFSET_KEY_VERSION:
        offset = _decode(OffsetCommitKey, key, version)
        return OffsetKey(offset.group, offset.topic, offset.partition)
    if version == GROUP_KEY_VERSION:
        return GroupKey(_decode(GroupMetadataKey, key, version).group)
    if version in NEWER_RECORD_TYPES:
        return _read_newer_key(key, version)
    return UnknownKey(version)


def _read_newer_key(key: bytes, record_type: int) -> NewerKey:
    """Its start has the layout of a classic group's key."""
    end = _NEWER_KEY_HEAD.size + int.from_bytes(key[_VERSION.size : _NEWER_KEY_HEAD.size])
    return NewerKey(record_type, _decode(GroupMetadataKey, key[:end], GROUP_KEY_VERSION).group, bytes(key[end:]))


def newer_key(key: NewerKey) -> bytes:
    return _VERSION.pack(key.record_type) + group_key(key.group_id)[_VERSION.size :] + key.rest


def read_offset_value(value: bytes, log_offset: int) -> OffsetAndMetadata:
    """Decodes the value of a committed offset. Raises CorruptRecordError."""
    stored = _decode(OffsetCommitValue, value, _version_of(value, "an offset's value"))
    return OffsetAndMetadata(
        offset=stored.offset,
        leader_epoch=stored.leader_epoch,
        metadata=stored.metadata,
        commit_timestamp_ms=stored.commit_timestamp,
        expire_timestamp_ms=stored.expire_timestamp,
        log_offset=log_offset,
    )


def read_group_value(value: bytes) -> StoredGroup:
    """Decodes the value of a group's record. Raises CorruptRecordError."""
    version = _version_of(value, "a group's value")
    stored = _decode(GroupMetadataValue, value, version)
    if stored.members and stored.protocol is None:
        raise CorruptRecordError(f"a group of {len(stored.members)} members without a protocol")
    members = [
        Member(
            member_id=member.member_id,
            group_instance_id=member.group_instance_id,
            client_id=member.client_id,
            client_host=member.client_host,
            session_timeout_ms=member.session_timeout,
            # Version 0 has no rebalance timeout and uses the session timeout.
            rebalance_timeout_ms=member.session_timeout if version == 0 else member.rebalance_timeout,
            protocols=[(stored.protocol or "", bytes(member.subscription))],
            assignment=bytes(member.assignment),
        )
        for member in stored.members
    ]
    return StoredGroup(
        protocol_type=stored.protocol_type or None,
        generation_id=stored.generation,
        protocol_name=stored.protocol,
        leader=stored.leader,
        state_timestamp_ms=stored.current_state_timestamp,
        members=members,
    )
