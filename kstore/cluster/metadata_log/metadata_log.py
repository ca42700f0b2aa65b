"""The metadata log `__cluster_metadata-0` of a standalone broker, in Kafka's KRaft format.

A change is appended and fsynced before it becomes part of `image`. This node is the only voter, so every durable record
is committed.

Each start that writes uses a new leader epoch, above every epoch in the log and in quorum-state. If Kafka starts on the
directory later, it continues with the next epoch (KafkaRaftClient.initialize, QuorumState.initialize). A new log gets
metadata.version 21, which Kafka 3.9 and 4.x support; a log of Kafka keeps its version. Records that kstore does not use
are kept, and snapshots have them unchanged.
"""

import logging
import os
from collections.abc import Mapping, Sequence

from kstore._native.batches.builder import BatchBuilder
from kstore._native.log.flush import Scope
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.new_files import make_directory
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.bootstrap import QuorumVoter, bootstrap_messages, voter_records
from kstore.cluster.metadata_log.metadata_load import check_for_damage, load
from kstore.cluster.metadata_log.metadata_replay import KRAFT_VERSION, MAX_BATCH_BYTES, MetadataReplay
from kstore.cluster.metadata_log.quorum_state import QuorumState, read_quorum_state, write_quorum_state
from kstore.cluster.metadata_log.snapshot import SnapshotId, find_snapshots, remove_unfinished, write_snapshot
from kstore.cluster.records import ImageBuilder, encode_at_level
from kstore.errors import DiskWaitError, KafkaError, RecordListTooLargeError
from kstore.log.config import LogConfig
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.partition.append import COORDINATOR, LogAppendInfo
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.recoveries import FlushNotes
from kstore.log.segment.cold_ends import ColdEnds
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.disk_space import SMALL_LOAN_BYTES
from kstore.log.storage.log_dir import LogDir
from kstore.model import METADATA_TOPIC, TopicPartition
from kstore.protocol.messages.metadata_records import AbortTransactionRecord, PartitionRecord, encode_record
from kstore.protocol.schema import Message

logger = logging.getLogger(__name__)

METADATA_PARTITION = TopicPartition(METADATA_TOPIC, 0)
METADATA_TOPIC_ID = bytes(15) + b"\x01"  # Uuid.METADATA_TOPIC_ID

# Kafka's metadata.log.segment.bytes and metadata.log.max.record.bytes.between.snapshots.
SEGMENT_BYTES = 1024 * 1024 * 1024
SNAPSHOT_BYTES = 20 * 1024 * 1024
# Time until the next attempt after a full disk refused a snapshot.
SNAPSHOT_RETRY_MS = 60_000
# A start after a crash writes a record of at most this size for each partition.
LOAN_BYTES_PER_RECORD = 128


class MetadataWrite:
    """A pending change. Call `run` in any thread, then `MetadataLog.complete` in the thread that owns the log."""

    __slots__ = ("image", "info", "job")

    def __init__(self, image: ClusterImage, job: FlushJob | None, info: LogAppendInfo) -> None:
        self.image = image
        self.job = job
        self.info = info

    def run(self) -> None:
        if self.job is not None:
            self.job.run()
            if self.job.error is None:  # A later start then notices if the change is lost.
                FlushNotes().note(self.job.directory, self.image.offset + 1, create=True)


class Preparation:
    """The fsyncs before the first change after a start. Call `run` in any thread, then
    `MetadataLog.complete_preparation`."""

    __slots__ = ("error", "job", "log", "state")

    def __init__(self, log: PartitionLog, state: QuorumState | None, job: FlushJob | None) -> None:
        self.log = log
        self.state = state
        self.job = job
        self.error: OSError | None = None

    def run(self) -> None:
        with self.log.log_dir.space.loan():
            try:
                if self.state is not None:
                    write_quorum_state(self.log.directory.path, self.state)
            except OSError as error:
                self.error = error
                return
            if self.job is not None:
                self.job.run()


class SnapshotWrite:
    """A pending snapshot. Call `run` in any thread, then `MetadataLog.complete_snapshot`."""

    __slots__ = ("control", "covered_bytes", "directory", "error", "id", "image", "last_timestamp", "now_ms")

    def __init__(
        self,
        directory: str,
        image: ClusterImage,
        control: list[tuple[bytes, bytes]],
        *,
        covered_bytes: int,
        last_timestamp: int,
        now_ms: int,
    ) -> None:
        self.directory = directory
        self.covered_bytes = covered_bytes
        self.id = SnapshotId(image.epoch, image.offset + 1)
        self.image = image
        self.control = control
        self.last_timestamp = last_timestamp
        self.now_ms = now_ms
        self.error: OSError | None = None

    def run(self) -> None:
        try:
            write_snapshot(
                self.directory,
                self.id,
                self.image,
                control=self.control,
                last_timestamp=self.last_timestamp,
                now_ms=self.now_ms,
            )
        except OSError as error:
            self.error = error


class MetadataLog:
    """The metadata log. `image` has all durable changes.

    One thread owns the log, and only one change is pending at a time.
    """

    def __init__(
        self,
        log: PartitionLog,
        replay: MetadataReplay,
        quorum: QuorumState | None,
        voter: QuorumVoter,
        *,
        snapshot_bytes: int,
        unsnapshotted: int,
        lock: DirLock | None = None,
    ) -> None:
        self._lock = lock
        self._log = log
        self._controller = voter
        self._quorum = quorum
        # The control records that every snapshot repeats, by their type.
        self._control = replay.control
        self._last_timestamp = replay.timestamp
        self._must_abort = replay.in_transaction
        self._leads = False
        self._writing: MetadataWrite | None = None
        self._snapshotting: SnapshotWrite | None = None
        self._snapshot_bytes = snapshot_bytes
        self._unsnapshotted = unsnapshotted
        self._next_snapshot_ms = 0
        self.image = replay.image()
        # The topics that were deleted between the last snapshot and this start.
        self.deleted_topic_ids = replay.deleted_topic_ids(self.image)
        # This node's leader epoch, which is above every epoch in the log and in quorum-state.
        self.epoch = max(replay.epoch, log.latest_epoch, quorum.leader_epoch if quorum else 0) + 1

    @classmethod
    def open(
        cls,
        root: str,
        voter: QuorumVoter,
        *,
        now_ms: int,
        log_dir: LogDir | None = None,
        lock: DirLock | None = None,
        segment_bytes: int = SEGMENT_BYTES,
        snapshot_bytes: int = SNAPSHOT_BYTES,
        first_features: Mapping[str, int] = {},
    ) -> MetadataLog:
        """Opens the metadata log in the log directory `root`, or creates it. `lock` belongs to a directory that has no
        other log. `close` releases it. A new log begins with the levels in `first_features`.

        Raises ConfigError if the log belongs to a cluster of several nodes or to a newer Kafka, CorruptRecordError if
        it is damaged, OSError and KafkaStorageError if the disk fails.
        """
        directory = os.path.join(root, str(METADATA_PARTITION))
        if not os.path.isdir(directory):
            make_directory(directory)
            fsync_directory(root)
        remove_unfinished(directory)
        check_for_damage(directory, needs_flushed_end=True)
        log = PartitionLog.open(
            directory,
            METADATA_PARTITION,
            LogConfig(
                segment_bytes=segment_bytes,
                max_message_bytes=MAX_BATCH_BYTES,
                retention_ms=-1,
                retention_bytes=-1,
            ),
            log_dir=log_dir,
            # Like Kafka, every start checks all batches, even after a clean shutdown.
            clean_shutdown=False,
            now_ms=now_ms,
            topic_id=METADATA_TOPIC_ID,
        )
        replay = MetadataReplay(directory, node_id=voter.node_id)
        quorum = read_quorum_state(directory)
        replay.check_voters(quorum.voters if quorum else ())
        size = load(log, replay, now_ms=now_ms)
        metadata = cls(
            log,
            replay,
            quorum,
            voter,
            snapshot_bytes=snapshot_bytes,
            unsnapshotted=size,
            lock=lock,
        )
        if not metadata.image.metadata_version:
            metadata._begin(root, first_features, now_ms)
        return metadata

    @property
    def directory(self) -> str:
        return self._log.directory.path

    @property
    def log_dir(self) -> LogDir:
        return self._log.log_dir

    @property
    def directory_id(self) -> bytes:
        """The id of this voter's metadata directory (KIP-853)."""
        return self._controller.directory_id

    @property
    def kraft_version(self) -> int:
        """1 if the log contains the voter set (KIP-853), else 0."""
        return int(KRAFT_VERSION in self._control)

    @property
    def failure(self) -> str | None:
        """Why the log directory is offline, or None."""
        return self._log.log_dir.failure

    def _begin(self, root: str, first_features: Mapping[str, int], now_ms: int) -> None:
        """Writes the first records of a new cluster."""
        if not self._control and self._log.log_end_offset == 0:
            self._control.update(voter_records(self._controller))
            write_snapshot(
                self.directory,
                SnapshotId(0, 0),
                ClusterImage(),
                control=self._control.values(),
                last_timestamp=0,
                now_ms=now_ms,
            )
        write = self.append(bootstrap_messages(root, first_features), now_ms=now_ms)
        write.run()
        self.complete(write, now_ms=now_ms)
        logger.info("began a metadata log at metadata.version %d", self.image.metadata_version)

    # --- change ---

    def append(self, messages: Sequence[Message], *, now_ms: int) -> MetadataWrite:
        """Appends `messages` as one batch. They take effect after `run` and `complete`.

        Raises KafkaStorageError if the write failed. The log is unchanged then.
        """
        assert self._writing is None, "one change of the metadata log at a time"
        if self._adds_partitions(messages):
            # New partitions get nothing of the reserve, because they need more space than their records.
            return self._append(messages, now_ms)
        with self.log_dir.space.loan(SMALL_LOAN_BYTES + LOAN_BYTES_PER_RECORD * len(messages)):
            return self._append(messages, now_ms)

    def _adds_partitions(self, messages: Sequence[Message]) -> bool:
        records = [message for message in messages if isinstance(message, PartitionRecord)]
        names, topics = self.image.topic_names, self.image.topics
        return any(
            record.topic_id not in names or record.partition_id not in topics[names[record.topic_id]].partitions
            for record in records
        )

    def _append(self, messages: Sequence[Message], now_ms: int) -> MetadataWrite:
        self._lead()
        builder = ImageBuilder(self.image)
        batch = BatchBuilder(partition_leader_epoch=self.epoch)
        if self._must_abort:
            # Abort the open metadata transaction, whose writer is gone. Otherwise Kafka would drop our records with it.
            batch.append(now_ms, None, encode_record(AbortTransactionRecord(reason="new leader"), 0))
        for message in messages:
            value = encode_at_level(message, builder.metadata_version)
            builder.apply(message, value)
            batch.append(now_ms, None, value)
        data = batch.build()
        if len(data) > MAX_BATCH_BYTES:
            raise RecordListTooLargeError(
                f"{len(data)} bytes of metadata in one change are more than {MAX_BATCH_BYTES}"
            )
        info = self._log.append_as_leader(
            data, 0, len(data), leader_epoch=self.epoch, now_ms=now_ms, origin=COORDINATOR
        )
        self._last_timestamp = max(self._last_timestamp, now_ms)
        try:
            job = self._log.begin_flush()
        except KafkaError:
            self._take_back(info.first_offset, now_ms)
            raise
        image = builder.build(offset=info.last_offset, epoch=self.epoch)
        self._writing = MetadataWrite(image, job, info)
        return self._writing

    def complete(self, write: MetadataWrite, *, now_ms: int) -> None:
        """Adds a durable change to `image`.

        Raises KafkaStorageError if the flush failed. The log is unchanged then, or its directory is offline.
        """
        assert write is self._writing, "a change is completed once"
        self._writing = None
        if write.job is not None:
            try:
                write.job.complete(now_ms)
            except KafkaError:
                self._take_back(write.info.first_offset, now_ms)
                raise
        self._log.maybe_increment_high_watermark(write.image.offset + 1)
        self._must_abort = False
        self._unsnapshotted += write.info.size_in_bytes
        self.image = write.image

    def _take_back(self, offset: int, now_ms: int) -> None:
        """Removes a change that is reported as failed, because the next start would apply it. A full disk may have
        refused its index entries or its leader epoch."""
        try:
            self._log.truncate_to(offset, now_ms=now_ms)
        except KafkaError as error:
            self.log_dir.fail("removing a refused change of the metadata", OSError(str(error)))

    def _lead(self) -> None:
        preparation = self.begin_preparation()
        if preparation is not None:
            preparation.run()
            self.complete_preparation(preparation)

    def begin_preparation(self) -> Preparation | None:
        """The fsyncs that the next `append` would wait for; None if there are none. They write our leader epoch to
        quorum-state before the first record of this epoch. Raises KafkaStorageError."""
        self._log.log_dir.check()
        job = state = None
        try:
            self._log.prepare_append(self.epoch, self._log.log_end_offset, wait=False)
        except DiskWaitError:
            job = self._log.begin_flush(Scope.BLOCKING_FILES)
        if not self._leads:
            node_id = self._controller.node_id
            version = self._quorum.version if self._quorum else int(KRAFT_VERSION in self._control)
            state = QuorumState(self.epoch, node_id, version, (node_id,))
        return None if job is None and state is None else Preparation(self._log, state, job)

    def find_cold_ends(self) -> ColdEnds | None:
        """The files that a thread should read before the next change or snapshot, or None if they are cached."""
        active = self._log.segments.active
        if isinstance(records := active.records_if_open, FileRecords) and not records.is_end_cached():
            return ColdEnds(active)
        return self._log.find_cold_ends()

    def complete_preparation(self, preparation: Preparation) -> None:
        """Raises KafkaStorageError if it has failed."""
        if preparation.error is not None:
            raise self._log.log_dir.io_error("writing quorum-state", preparation.error) from preparation.error
        self._leads = True
        if preparation.job is not None:
            preparation.job.complete(now_ms=0)

    # --- snapshots ---

    def is_snapshot_due(self, *, now_ms: int) -> bool:
        """True if a snapshot should be written. After a failed one, the next is due SNAPSHOT_RETRY_MS later."""
        return (
            self._unsnapshotted >= self._snapshot_bytes
            and self._snapshotting is None
            # A longer wait means that the clock was set back.
            and not 0 < self._next_snapshot_ms - now_ms <= SNAPSHOT_RETRY_MS
            and self.failure is None
        )

    @property
    def is_writing_snapshot(self) -> bool:
        return self._snapshotting is not None

    def begin_snapshot(self, *, now_ms: int) -> SnapshotWrite | None:
        """Prepares a snapshot of `image`. Returns None if nothing has changed, or if a snapshot is being written."""
        if self._snapshotting is not None or not self._unsnapshotted:
            return None
        self._snapshotting = SnapshotWrite(
            self.directory,
            self.image,
            list(self._control.values()),
            covered_bytes=self._unsnapshotted,
            last_timestamp=self._last_timestamp,
            now_ms=now_ms,
        )
        return self._snapshotting

    def complete_snapshot(self, write: SnapshotWrite, *, now_ms: int) -> None:
        """Finishes a snapshot, and deletes the data before the previous one. That one stays in case the new one is
        damaged.

        Raises KafkaStorageError when the snapshot could not be written; the log has lost nothing then.
        """
        assert write is self._snapshotting, "a snapshot is completed once"
        self._snapshotting = None
        if write.error is not None:
            self._next_snapshot_ms = now_ms + SNAPSHOT_RETRY_MS
            raise self._log.log_dir.io_error(f"writing the snapshot {write.id.name}", write.error) from write.error
        self._unsnapshotted -= write.covered_bytes
        logger.info("wrote the metadata snapshot %s", write.id.name)
        snapshots = find_snapshots(self.directory)
        if self._writing is None:
            self._log.roll(now_ms=now_ms)
        if len(snapshots) < 2:
            return
        oldest = snapshots[-2]
        self._log.maybe_increment_log_start_offset(oldest.offset)
        self._log.delete_old_segments(now_ms)
        for snapshot in snapshots[:-2]:
            os.unlink(os.path.join(self.directory, snapshot.name))

    def close_handles(self) -> None:
        """Closes the files without a flush, like a crash."""
        for segment in self._log.segments:
            segment.drop_handles()
        if self._lock is not None:
            self._lock.release()

    def close(self, *, now_ms: int) -> None:
        """Flushes and closes the files."""
        if self._log.log_dir.failure is None:
            with self.log_dir.space.loan():
                job = self._log.begin_close()
            if job is not None:
                job.run()
                job.complete(now_ms)
        self._log.close()
        if self._lock is not None:
            self._lock.release()
