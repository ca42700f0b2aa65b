"""Builds an image from batches of the metadata log and its snapshots.

The control records with KRaft's version and voters are kept, because each snapshot repeats them (KIP-853). A broker
on its own refuses a log with other voters.
"""

from collections import deque

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record
from kstore.cluster.image import ClusterImage
from kstore.cluster.records import NEWEST_METADATA_VERSION, ImageBuilder
from kstore.common.steps import Steps, finish
from kstore.errors import ConfigError, CorruptRecordError, KafkaError
from kstore.model import TopicPartition
from kstore.protocol.messages.control_records import KRaftVersionRecord, VotersRecord, decode_control_record
from kstore.protocol.messages.metadata_records import RemoveTopicRecord, decode_record

# Control record types (ControlRecordType.java).
KRAFT_VERSION = 5
KRAFT_VOTERS = 6

# Kafka writes no larger batch (KafkaRaftClient.MAX_BATCH_SIZE_BYTES). A batch is read in one piece.
MAX_BATCH_BYTES = 8 * 1024 * 1024
# A broker under KRaft controllers follows the log for as long as it runs, so it remembers only the latest deletions.
MAX_DELETED_TOPICS = 10_000


class MetadataReplay:
    """The records read so far. `source` is the name for error messages. `node_id` is None for an observer."""

    def __init__(self, source: str, *, node_id: int | None) -> None:
        self.source = source
        self._node_id = node_id
        self._builder = ImageBuilder(ClusterImage())
        self.offset = -1
        self.epoch = 0
        self.timestamp = 0
        # Control record type -> its original key and value.
        self.control: dict[int, tuple[bytes, bytes]] = {}
        self._removed_ids: deque[bytes] = deque(maxlen=MAX_DELETED_TOPICS)

    @property
    def in_transaction(self) -> bool:
        return self._builder.in_transaction

    def image(self) -> ClusterImage:
        return self._builder.build(offset=self.offset, epoch=self.epoch)

    def deleted_topic_ids(self, image: ClusterImage) -> set[bytes]:
        """The topics whose deletion was read. `image` still has those of an aborted or open transaction."""
        return {topic_id for topic_id in self._removed_ids if topic_id not in image.topic_names}

    def take_image(self) -> tuple[ClusterImage, set[TopicPartition]]:
        """An image that later batches leave unchanged, and the partitions that differ from the last such image."""
        assert not self.in_transaction
        image, changed = self.image(), self._builder.changed_partitions
        self._builder = ImageBuilder(image)
        return image, changed

    @property
    def kraft_version(self) -> int:
        record = decode_control_record(*self.control[KRAFT_VERSION]) if KRAFT_VERSION in self.control else None
        return record.kraft_version if isinstance(record, KRaftVersionRecord) else 0

    def batch(self, batch: RecordBatch) -> None:
        """Applies the records of one batch. Raises CorruptRecordError, UnsupportedVersionError, ConfigError."""
        finish(self.batch_in_steps(batch))

    def batch_in_steps(self, batch: RecordBatch) -> Steps[None]:
        """No image may be taken between the steps, because the records of a batch take effect together."""
        if batch.is_control:
            for record in batch.records(MAX_BATCH_BYTES):
                self._control(record)
        else:
            for record in batch.records(MAX_BATCH_BYTES):
                self._record(record)
                yield
        self.offset = batch.last_offset
        self.epoch = max(self.epoch, batch.partition_leader_epoch)
        self.timestamp = max(self.timestamp, batch.max_timestamp)

    def _record(self, record: Record) -> None:
        if record.value is None:
            raise CorruptRecordError(f"{self.source}: the record at offset {record.offset} has no value")
        try:
            message, _ = decode_record(record.value)
            self._builder.apply(message, record.value)
        except KafkaError as error:
            raise type(error)(f"{self.source}: offset {record.offset}: {error}") from error
        if isinstance(message, RemoveTopicRecord):
            self._removed_ids.append(message.topic_id)
        level = self._builder.metadata_version
        if level > NEWEST_METADATA_VERSION:
            raise ConfigError(
                f"{self.source}: metadata.version is {level}, above {NEWEST_METADATA_VERSION},"
                " the newest that kstore knows"
            )

    def _control(self, record: Record) -> None:
        key, value = bytes(record.key or b""), bytes(record.value or b"")
        control_type = int.from_bytes(key[2:4], "big")
        if control_type not in (KRAFT_VERSION, KRAFT_VOTERS):
            return
        self.control[control_type] = (key, value)
        if control_type == KRAFT_VOTERS:
            voters = decode_control_record(key, value)
            assert isinstance(voters, VotersRecord)
            self.check_voters([voter.voter_id for voter in voters.voters])

    def check_voters(self, voters: list[int] | tuple[int, ...]) -> None:
        """Raises ConfigError for a cluster with other controllers than this node."""
        if voters and self._node_id is not None and list(voters) != [self._node_id]:
            shown = ", ".join(map(str, voters))
            raise ConfigError(
                f"{self.source} has the voters {shown}; kstore is node {self._node_id} and the only voter"
            )
