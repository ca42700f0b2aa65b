"""Groups of Kafka 4's protocols in the log: consumer (KIP-848), share (KIP-932) and streams groups (KIP-1071).

kstore does not serve them, but Kafka may come back to the directory. It refuses to load a whole partition whose records
contradict each other. So (GroupMetadataManager.java, ConsumerGroup.createGroupTombstoneRecords):

- The id of a share or streams group is reserved.
- A consumer group becomes a classic one in a single batch, which first has tombstones for all its keys.

Every key of these groups is a record type followed by the group id, so no value has to be decoded.
"""

from kstore.coordinator.group.records import NewerKey, group_tombstone, newer_key
from kstore.coordinator.writes import Record

GROUP_EPOCH, TOPIC_METADATA, MEMBER, TARGET_EPOCH, MEMBER_TARGET, MEMBER_ASSIGNMENT, REGEX = 3, 4, 5, 6, 7, 8, 16
# The record types of a consumer group, in the order in which Kafka has to read their tombstones.
TOMBSTONE_ORDER = (MEMBER_ASSIGNMENT, MEMBER_TARGET, TARGET_EPOCH, MEMBER, REGEX, TOPIC_METADATA, GROUP_EPOCH)
SHARE_TYPES = range(9, 16)
STREAMS_TYPES = range(17, 24)
STREAMS_MEMBER = 19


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
    def is_reserved(self) -> bool:
        return self.is_share_group or any(key.record_type in STREAMS_TYPES for key in self.keys)

    @property
    def has_members(self) -> bool:
        return any(key.record_type in (MEMBER, STREAMS_MEMBER) for key in self.keys)

    def tombstones(self) -> list[Record]:
        """The records that end this consumer group. Kafka expects some tombstones even for keys that have no record."""
        keys = self.keys | {NewerKey(each, self.group_id, b"") for each in (TARGET_EPOCH, TOPIC_METADATA, GROUP_EPOCH)}
        for member in (key for key in self.keys if key.record_type == MEMBER):
            keys |= {member._replace(record_type=each) for each in (MEMBER_ASSIGNMENT, MEMBER_TARGET)}
        ordered = sorted(keys, key=lambda key: (TOMBSTONE_ORDER.index(key.record_type), key.rest))
        first = [group_tombstone(self.group_id)] if self.has_classic_record else []
        return [*first, *((newer_key(key), None) for key in ordered)]
