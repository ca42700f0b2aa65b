"""Offsets of one group: committed, being written, and of open transactions.

- OffsetFetch returns only committed offsets, so it never returns an offset that is lost later.
- `pending` has the latest write in flight of each partition. Until it ends, the offset is not stable and does not
  expire.
- The later of two commits is the one with the higher log offset, not the one that ended last. An offset of a
  transaction counts from the position of its record, not of the marker (GroupMetadata.scala,
  CommitRecordMetadataAndOffset).
"""

from collections.abc import Callable, Collection, Iterator

from kstore.coordinator.group.records import NO_EXPIRY, OffsetAndMetadata
from kstore.coordinator.group.topics import Topics
from kstore.coordinator.writes import Write

PartitionKey = tuple[str, int]  # topic and partition


def commit_timestamp_ms(offset: OffsetAndMetadata) -> int:
    return offset.commit_timestamp_ms


class GroupOffsets:
    __slots__ = ("committed", "pending", "transactional")

    def __init__(self) -> None:
        self.committed: dict[str, dict[int, OffsetAndMetadata]] = {}
        self.pending: dict[PartitionKey, Write] = {}
        self.transactional: dict[int, dict[PartitionKey, OffsetAndMetadata]] = {}  # by producer id

    def __len__(self) -> int:
        return sum(map(len, self.committed.values()))

    def __bool__(self) -> bool:
        """True if there are offsets, committed or not."""
        return bool(self.committed or self.pending or self.transactional)

    def get(self, topic: str, partition: int) -> OffsetAndMetadata | None:
        partitions = self.committed.get(topic)
        return None if partitions is None else partitions.get(partition)

    def valid(self, existing: Topics) -> dict[str, dict[int, OffsetAndMetadata]]:
        """The committed offsets without those of deleted topics."""
        return {
            topic: found
            for topic, partitions in self.committed.items()
            if (found := {index: each for index, each in partitions.items() if not existing.is_gone(each.topic_id)})
        }

    def replaced(self, existing: Topics) -> list[PartitionKey]:
        """Partitions whose only offset belongs to an earlier topic of the same name as an existing one."""
        return [
            (topic, partition)
            for topic, partitions in self.committed.items()
            if topic in existing.by_name
            for partition, offset in partitions.items()
            if existing.is_gone(offset.topic_id) and self.is_stable(topic, partition)
        ]

    def is_stable(self, topic: str, partition: int) -> bool:
        """True if the partition has no commit in flight or in an open transaction (KIP-447)."""
        if not self.pending and not self.transactional:
            return True
        key = (topic, partition)
        return key not in self.pending and not any(key in offsets for offsets in self.transactional.values())

    def put(self, topic: str, partition: int, committed: OffsetAndMetadata) -> None:
        """Stores a committed offset, unless a later one is known."""
        partitions = self.committed.setdefault(topic, {})
        known = partitions.get(partition)
        if known is None or known.log_offset <= committed.log_offset:
            partitions[partition] = committed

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

    def finish_write(self, topic: str, partition: int, write: Write) -> None:
        """Clears the pending state that `write` has set, because it has ended.

        A later write of the same partition stays pending.
        """
        if self.pending.get((topic, partition)) is write:
            del self.pending[topic, partition]

    def put_transactional(self, producer_id: int, topic: str, partition: int, offset: OffsetAndMetadata) -> None:
        self.transactional.setdefault(producer_id, {})[topic, partition] = offset

    def end_transaction(self, producer_id: int, *, commit: bool) -> None:
        for (topic, partition), offset in self.transactional.pop(producer_id, {}).items():
            if commit:
                self.put(topic, partition, offset)

    def drop_transactional(self, topic: str, partition: int, producer_id: int | None = None) -> None:
        """Applies a tombstone to the offsets of open transactions. If the tombstone is part of a transaction, only the
        offset of that producer is removed."""
        for known_id, offsets in list(self.transactional.items()):
            if producer_id is None or producer_id == known_id:
                offsets.pop((topic, partition), None)
                if not offsets:
                    del self.transactional[known_id]

    def partitions(self) -> Iterator[PartitionKey]:
        """All partitions with an offset, committed or not."""
        seen = {(topic, partition) for topic, partitions in self.committed.items() for partition in partitions}
        seen.update(self.pending)
        for offsets in self.transactional.values():
            seen.update(offsets)
        yield from sorted(seen)

    def partitions_of(self, topics: Collection[str]) -> list[PartitionKey]:
        known = self.committed.keys() | {topic for topic, _ in self.pending}
        for offsets in self.transactional.values():
            known |= {topic for topic, _ in offsets}
        if known.isdisjoint(topics):
            return []
        return [(topic, partition) for topic, partition in self.partitions() if topic in topics]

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
        expired = []
        for topic, partitions in self.committed.items():
            if topic in kept_topics:
                continue
            for partition, offset in partitions.items():
                if offset.expire_timestamp_ms != NO_EXPIRY:
                    is_due = wall_ms >= offset.expire_timestamp_ms
                else:
                    is_due = wall_ms - base_timestamp_ms(offset) >= retention_ms
                if is_due and self.is_stable(topic, partition):
                    expired.append((topic, partition))
        return expired
