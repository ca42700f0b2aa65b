"""Groups in the log that kstore does not serve: streams groups (KIP-1071), and the remains of a consumer group or
share group whose id a classic group has taken without ending it, as Kafka 3.9 and earlier versions of kstore do.

Kafka may come back to the directory. It refuses to load a whole partition whose records contradict each other. So
(GroupMetadataManager.java, ConsumerGroup.createGroupTombstoneRecords):

- The id of a share group, or of a streams group with members, is reserved.
- The members of a streams group are removed one session timeout after the load, because kstore renews no session.
- Any other group ends in a single batch, which first has tombstones for all its keys.

Every key of these groups is a record type followed by the group id, so no value has to be decoded.
"""

from typing import NamedTuple

from kstore.coordinator.group.records import NewerKey, group_tombstone, newer_key
from kstore.coordinator.writes import Record


class RecordTypes(NamedTuple):
    """The record types of one kind of group. Kafka expects the tombstones of `of_member` and `of_group` even for keys
    that have no record."""

    tombstone_order: tuple[int, ...]
    member: int
    of_member: tuple[int, ...]
    of_group: tuple[int, ...]


# kstore/protocol/messages/group_records.py has their names.
CONSUMER = RecordTypes(tombstone_order=(8, 7, 6, 5, 16, 4, 3), member=5, of_member=(8, 7), of_group=(6, 4, 3))
STREAMS = RecordTypes(
    tombstone_order=(22, 21, 20, 19, 18, 17, 23), member=19, of_member=(22, 21), of_group=(20, 17, 23)
)
SHARE_TYPES = range(9, 16)


class NewerGroup:
    """The keys of one group that have no tombstone."""

    __slots__ = ("group_id", "has_classic_record", "keys")

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.keys: set[NewerKey] = set()
        # True if the log may have a classic record of this id too, after which Kafka accepts no newer record.
        self.has_classic_record = False

    @property
    def is_share_group(self) -> bool:
        return any(key.record_type in SHARE_TYPES for key in self.keys)

    @property
    def is_streams_group(self) -> bool:
        return any(key.record_type in STREAMS.tombstone_order for key in self.keys)

    @property
    def has_members(self) -> bool:
        return any(key.record_type in (CONSUMER.member, STREAMS.member) for key in self.keys)

    @property
    def is_reserved(self) -> bool:
        return self.is_share_group or (self.is_streams_group and self.has_members)

    @property
    def is_consumer_group(self) -> bool:
        return not (self.is_share_group or self.is_streams_group)

    def streams_member_keys(self) -> list[NewerKey]:
        """The keys whose tombstones remove all members of a streams group, in Kafka's order."""
        members = sorted(key for key in self.keys if key.record_type == STREAMS.member)
        return [key._replace(record_type=each) for key in members for each in (*STREAMS.of_member, STREAMS.member)]

    def tombstones(self) -> list[Record]:
        """The records that end this group, which is not reserved."""
        records = [group_tombstone(self.group_id)] if self.has_classic_record else []
        for types in (CONSUMER, STREAMS):
            keys = {key for key in self.keys if key.record_type in types.tombstone_order}
            if keys:
                members = [key for key in keys if key.record_type == types.member]
                keys |= {member._replace(record_type=each) for member in members for each in types.of_member}
                keys |= {NewerKey(each, self.group_id, b"") for each in types.of_group}
                for record_type in types.tombstone_order:
                    records += [(newer_key(key), None) for key in sorted(keys) if key.record_type == record_type]
        return records
