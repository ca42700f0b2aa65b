"""Truncates a partition of a store or a `Broker`, so that groups get the new records that reuse its offsets.

- The partition gets a new leader epoch. Running consumers and share groups find the truncation by it (KIP-320).
- Committed offsets beyond the new end are moved back to it, because many clients commit no epoch. So are the
  start offsets of share groups that were reset, which have no epoch either.

Both are durable before a record is removed, so a crash in between only repeats records.
"""

import logging
from collections.abc import Iterator
from contextlib import ExitStack

from kstore._native.batches.builder import BatchBuilder
from kstore._native.checks.sound_part import sound_part
from kstore._native.log.flush import Scope
from kstore.cluster.image import ClusterImage
from kstore.cluster.other_directories import listed
from kstore.cluster.standalone_election import claim
from kstore.coordinator.group.offset_records import offset_records
from kstore.coordinator.group.offsets_core import OffsetAndMetadata
from kstore.coordinator.group.records import OffsetKey, read_key, read_offset_value
from kstore.coordinator.last_records import KeptRecord
from kstore.coordinator.share_state import records as share_records
from kstore.coordinator.share_state.state import ShareState
from kstore.coordinator.writes import Record
from kstore.embedded.reading.reader import content
from kstore.embedded.truncating import Truncation
from kstore.errors import CorruptRecordError, InvalidTxnStateError, KafkaStorageError, UnknownTopicOrPartitionError
from kstore.log.partition.append import COORDINATOR
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC, TopicPartition
from kstore.protocol.schema import Message
from kstore.replica.leader import NO_EPOCH
from kstore.replica.manager import ReplicaManager
from kstore.replica.partition import Partition
from kstore.server.coordinators.log_replay import RECORDS_PER_STEP, new_last_records
from kstore.server.waiting.effects import Effects

logger = logging.getLogger(__name__)

READ_BYTES = 1024 * 1024


class TopicTruncation(ExitStack):
    """The two steps of a change of the metadata (`Topics.change`), which runs within this context."""

    def __init__(self, truncation: Truncation, replicas: ReplicaManager, effects: Effects) -> None:
        super().__init__()
        self._truncation = truncation
        self._key = truncation.partition.topic_partition
        self._replicas = replicas
        self._effects = effects

    def raise_epoch(self, image: ClusterImage) -> list[Message]:
        state = image.partition(self._key)
        if state is None or self._truncation.partition.leader is None:
            raise UnknownTopicOrPartitionError(f"{self._key} was deleted")
        if self._truncation.find_cut() is None:
            return []
        return [claim(image.topics[self._key.topic].id, self._key.partition, state, self._replicas.broker_id)]

    def truncate(self) -> None:
        """The new epoch begins right afterwards. Clients of a `Broker` may have changed the log since `raise_epoch`."""
        partition = self._truncation.partition
        if (cut := self._truncation.find_cut()) is None:
            return
        self._move_groups_back(max(cut.end_offset, partition.log.log_start_offset))
        self._truncation.run(cut, raises_epoch=True)
        # Waiting requests continue only in the new epoch. In the old one, a fetch would find its offset out of range.
        self.callback(self._effects.deliver, partition.interrupt_term(partition.leader_epoch + 1))

    def _move_groups_back(self, end_offset: int) -> None:
        """Raises KafkaStorageError, CorruptRecordError and InvalidTxnStateError before it writes anything."""
        finders = {GROUPS_TOPIC: self._commits_at, SHARE_GROUPS_TOPIC: self._share_states_at}
        if self._key.topic in finders:
            return  # Its damaged end may be the reason for the truncation.
        if offline := [TopicPartition(*key) for key in self._replicas.offline if key[0] in finders]:
            raise KafkaStorageError(
                f"{self._key} is not truncated, because the groups in {listed(offline)} could skip its new records:"
                f" {self._replicas.missing_error(*offline[0])}"
            )
        wanted = {
            partition: list(find(end_offset, partition.log))
            for topic, find in finders.items()
            for partition in self._replicas.topics.get(topic, {}).values()
        }
        for partition, records in wanted.items():
            if records:
                self._write(partition, records)

    def _share_states_at(self, end_offset: int, log: PartitionLog) -> Iterator[Record]:
        """A new snapshot for each share group of this log that was reset to beyond `end_offset`."""
        own = self._truncation.partition.log.topic_id, self._key.partition
        for record in _last_records(log):
            if record.key is None or record.value is None or (found := share_records.read_key(record.key)) is None:
                continue
            record_type, key = found
            if record_type == share_records.SNAPSHOT and (key.topic_id, key.partition) == own:
                epoch, state = share_records.read_value(record_type, record.value)
                if state.leader_epoch <= 0 and state.start_offset > end_offset:
                    moved = ShareState(state.state_epoch, start_offset=end_offset, delivery_complete_count=0)
                    yield from share_records.snapshot(key, moved, epoch + 1, self._truncation.now_ms)

    def _commits_at(self, end_offset: int, log: PartitionLog) -> Iterator[Record]:
        """A new commit for each group of this log that has passed `end_offset`. Raises InvalidTxnStateError."""
        for record in _last_records(log):
            if record.key is None or record.value is None:
                continue
            key = read_key(record.key)
            if isinstance(key, OffsetKey) and (key.topic, key.partition) == self._key:
                committed = read_offset_value(record.value, record.base_offset)
                if committed.offset > end_offset and record.producer_id is not None:
                    raise InvalidTxnStateError(
                        f"{self._key} is not truncated, because an open transaction is about to commit its offset"
                        f" {committed.offset} for the group {key.group_id!r}. Try again when the transaction has ended"
                    )
                if committed.offset > end_offset:
                    message = "%s: group %r goes back to the truncation, offset=%d new_offset=%d"
                    logger.info(message, self._key, key.group_id, committed.offset, end_offset)
                    yield from offset_records(key.group_id, [(key.topic, key.partition, _at(end_offset, committed))])

    def _write(self, partition: Partition, records: list[Record]) -> None:
        """The coordinator of a `Broker` then loads the partition again."""
        now_ms = self._truncation.now_ms
        try:
            for key, value in records:
                builder = BatchBuilder()
                builder.append(now_ms, key, value)
                data = builder.build()
                _, effects = partition.append_as_leader(
                    data, 0, len(data), required_acks=1, now_ms=now_ms, origin=COORDINATOR
                )
                self._effects.deliver(effects)
            partition.log.flush(Scope.RECORD_FILES)
        finally:
            # This log has only grown, so requests that wait for it stay valid.
            self._effects.deliver(partition.interrupt_term(partition.require_leader(NO_EPOCH).since_epoch))


def _at(offset: int, old: OffsetAndMetadata) -> OffsetAndMetadata:
    return OffsetAndMetadata(
        offset, NO_EPOCH, old.metadata, old.commit_timestamp_ms, old.expire_timestamp_ms, topic_id=old.topic_id
    )


def _last_records(log: PartitionLog) -> Iterator[KeptRecord]:
    """The last record of each key, as the coordinator loads them. Raises CorruptRecordError, KafkaStorageError."""
    last, offset = new_last_records(), log.log_start_offset
    while offset < log.log_end_offset and (data := content(log.read(offset, READ_BYTES).records)):
        size, next_offset = sound_part(data, offset, log.log_end_offset)
        if next_offset == offset:
            raise CorruptRecordError(f"{log.topic_partition} is damaged at offset {offset}")
        batches, position, offset = memoryview(data)[:size], 0, next_offset
        while position < size:
            position = last.take(batches, position, RECORDS_PER_STEP)
    return filter(None, last.drain())
