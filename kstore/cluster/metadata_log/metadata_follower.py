"""A copy in memory of the metadata log of KRaft controllers, as one of their observers keeps it (KafkaRaftClient.java).

A response may have records that are not committed yet. They are held until the high watermark passes them, and dropped
if a new leader does not have them. An image shows committed records only, and no part of a metadata transaction.
"""

from collections import deque
from collections.abc import Collection
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_replay import MetadataReplay
from kstore.common.steps import Steps
from kstore.errors import CorruptRecordError
from kstore.model import TopicPartition

SOURCE = "the metadata log of the controllers"


class Update(NamedTuple):
    image: ClusterImage
    # The partitions that were created, changed or deleted since the last update. None after a snapshot.
    changed: Collection[TopicPartition] | None


class MetadataFollower:
    """All methods raise CorruptRecordError, UnsupportedVersionError and ConfigError for an unusable log."""

    def __init__(self) -> None:
        self.replay = MetadataReplay(SOURCE, node_id=None)
        self.high_watermark = -1
        self._held: deque[RecordBatch] = deque()
        self._has_new_snapshot = False

    @property
    def fetch_offset(self) -> int:
        return self._held[-1].next_offset if self._held else self.replay.offset + 1

    @property
    def last_fetched_epoch(self) -> int:
        return self._held[-1].partition_leader_epoch if self._held else self.replay.epoch

    def on_records(self, records: bytes, high_watermark: int) -> Steps[None]:
        for batch in iter_batches(records, allow_partial_tail=True):
            if batch.last_offset < self.fetch_offset:
                continue
            if batch.base_offset != self.fetch_offset or not batch.is_crc_valid():
                raise CorruptRecordError(f"{SOURCE}: the batch for offset {self.fetch_offset} is damaged")
            self._held.append(batch)
        self.high_watermark = max(self.high_watermark, high_watermark)
        # Only the sender's own high watermark counts, because it may be a leader that was replaced.
        while self._held and self._held[0].last_offset < high_watermark:
            yield from self.replay.batch_in_steps(self._held[0])
            self._held.popleft()

    def on_divergence(self) -> None:
        """The leader does not have the last record that was fetched."""
        if not self._held:
            raise CorruptRecordError(f"{SOURCE} has lost the committed record at offset {self.replay.offset}")
        self._held.clear()

    def on_snapshot(self, content: bytes, *, end_offset: int, epoch: int) -> Steps[None]:
        if end_offset <= self.replay.offset:
            raise CorruptRecordError(f"{SOURCE} has lost the committed record at offset {self.replay.offset}")
        replay = MetadataReplay(f"the snapshot at offset {end_offset} of {SOURCE}", node_id=None)
        for batch in iter_batches(content):
            if not batch.is_crc_valid():
                raise CorruptRecordError(f"{replay.source} is damaged")
            yield from replay.batch_in_steps(batch)
        replay.source, replay.offset, replay.epoch = SOURCE, end_offset - 1, epoch
        self.replay, self._has_new_snapshot = replay, True
        self._held.clear()

    def take_update(self) -> Update | None:
        """None inside a metadata transaction."""
        if self.replay.in_transaction:
            return None
        image, changed = self.replay.take_image()
        is_whole, self._has_new_snapshot = self._has_new_snapshot, False
        return Update(image, None if is_whole else changed)
