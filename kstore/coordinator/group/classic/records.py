"""The record of a classic group in `__consumer_offsets`.

Its value is written in version 3, the last one before the flexible versions, so that an older Kafka can read it
(GroupMetadataManager.scala, KIP-915). All versions can be read.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore.coordinator.group.classic.member import Member
from kstore.coordinator.group.records import decode_part, encode_part, group_key, version_of
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError
from kstore.protocol.messages.group_records import GroupMetadataValue

GROUP_VALUE_VERSION = 3
NO_STATE_TIMESTAMP = -1


class StoredGroup(NamedTuple):
    """The content of a group's record."""

    protocol_type: str | None
    generation_id: int
    protocol_name: str | None
    leader: str | None
    state_timestamp_ms: int
    members: Sequence[Member]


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
    return group_key(group_id), encode_part(value, GROUP_VALUE_VERSION)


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


def read_group_value(value: bytes) -> StoredGroup:
    """Decodes the value of a group's record. Raises CorruptRecordError."""
    version = version_of(value, "a group's value")
    stored = decode_part(GroupMetadataValue, value, version)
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
