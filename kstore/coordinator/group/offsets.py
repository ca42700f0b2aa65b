"""Offsets of one group: committed, being written, and of open transactions.

- OffsetFetch returns only committed offsets, so it never returns an offset that is lost later.
- `pending` has the writes in flight. Until they end, their offsets are not stable and do not expire.
- The later of two commits is the one with the higher log offset, not the one that ended last. An offset of a
  transaction counts from the position of its record, not of the marker (GroupMetadata.scala,
  CommitRecordMetadataAndOffset).

`GroupOffsetsCore` has the loops of commits and fetches.
"""

from collections.abc import Callable, Collection, Iterator

from kstore.coordinator.group.offsets_core import Entry, GroupOffsetsCore, OffsetAndMetadata
from kstore.coordinator.group.records import NO_EXPIRY
from kstore.coordinator.group.topics import DeletedTopics, Topics
from kstore.model import ZERO_UUID

type PartitionKey = tuple[str, int]  # topic and partition


def commit_timestamp_ms(offset: OffsetAndMetadata) -> int:
    return offset.commit_timestamp_ms


class GroupOffsets(GroupOffsetsCore):
    """`committed` has the offsets by topic and partition, and `transactional` by producer id and PartitionKey."""

    __slots__ = ()

    def __len__(self) -> int:
        return sum(map(len, self.committed.values()))

    def __bool__(self) -> bool:
        """True if there are offsets, committed or not."""
        return bool(self.committed or self.pending or self.transactional)

    def get(self, topic: str, partition: int) -> OffsetAndMetadata | None:
        partitions = self.committed.get(topic)
        return None if partitions is None else partitions.get(partition)

    def uncommitted(self) -> Iterator[Entry]:
        """The offsets that are in flight or in an open transaction."""
        for entries in self.pending.values():
            yield from entries
        for offsets in self.transactional.values():
            yield from ((topic, partition, offset) for (topic, partition), offset in offsets.items())

    def unstable(self) -> set[PartitionKey]:
        """The partitions with an uncommitted offset (KIP-447)."""
        return {(topic, partition) for topic, partition, _ in self.uncommitted()}

    def without(self, deleted: DeletedTopics) -> GroupOffsets:
        """The offsets for OffsetFetch during a deletion. Those without a topic id are left out if they are older."""
        if self.committed.keys().isdisjoint(deleted.names):
            return self
        visible = GroupOffsets()
        visible.pending.update(self.pending)
        visible.transactional.update(self.transactional)
        for topic, partitions in self.committed.items():
            visible.committed[topic] = partitions
            if topic in deleted.names:
                visible.committed[topic] = {
                    partition: offset
                    for partition, offset in partitions.items()
                    if offset.topic_id != ZERO_UUID or offset.commit_timestamp_ms > deleted.wall_ms
                }
        return visible

    def gone(self, existing: Topics) -> list[PartitionKey]:
        """Partitions whose only offset has the id of a topic that does not exist."""
        unstable = self.unstable()
        return [
            (topic, partition)
            for topic, partitions in self.committed.items()
            for partition, offset in partitions.items()
            if existing.is_gone(offset.topic_id) and (topic, partition) not in unstable
        ]

    def remove(self, topic: str, partition: int) -> bool:
        """Applies a tombstone. True if there was an offset. Log offsets need no comparison, because records after the
        tombstone are applied after it."""
        partitions = self.committed.get(topic)
        if partitions is None or partition not in partitions:
            return False
        del partitions[partition]
        if not partitions:
            del self.committed[topic]
        return True

    def drop_transactional(self, topic: str, partition: int) -> None:
        """Applies a tombstone to the offsets of open transactions."""
        for producer_id, offsets in list(self.transactional.items()):
            offsets.pop((topic, partition), None)
            if not offsets:
                del self.transactional[producer_id]

    def partitions(self) -> Iterator[PartitionKey]:
        """All partitions with an offset, committed or not."""
        seen = {(topic, partition) for topic, partitions in self.committed.items() for partition in partitions}
        yield from sorted(seen | self.unstable())

    def partitions_of(self, topics: Collection[str]) -> list[PartitionKey]:
        if (self.committed.keys() | {topic for topic, _, _ in self.uncommitted()}).isdisjoint(topics):
            return []
        found = {(topic, index) for topic, indexes in self.committed.items() if topic in topics for index in indexes}
        return sorted(found | {key for key in self.unstable() if key[0] in topics})

    def expired(
        self,
        *,
        wall_ms: int,
        retention_ms: int,
        base_timestamp_ms: Callable[[OffsetAndMetadata], int],
        kept_topics: Collection[str] = (),
    ) -> list[PartitionKey]:
        """Partitions whose offset is older than the retention time (GroupMetadata.removeExpiredOffsets; KIP-211).

        An offset with its own expiry time, which versions 2 to 4 of OffsetCommit can set, expires at that time.
        """
        expired, unstable = [], self.unstable()
        for topic, partitions in self.committed.items():
            if topic in kept_topics:
                continue
            for partition, offset in partitions.items():
                if offset.expire_timestamp_ms != NO_EXPIRY:
                    is_due = wall_ms >= offset.expire_timestamp_ms
                else:
                    is_due = wall_ms - base_timestamp_ms(offset) >= retention_ms
                if is_due and (topic, partition) not in unstable:
                    expired.append((topic, partition))
        return expired
