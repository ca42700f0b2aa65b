"""The metadata log keeps durable changes through restarts, crashes, snapshots and changes of Kafka."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from kstore._native.batches.builder import BatchBuilder
from kstore._native.storage.file_records import FileRecords
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log import metadata_log
from kstore.cluster.metadata_log.bootstrap import QuorumVoter
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.metadata_log.quorum_state import QuorumState, read_quorum_state, write_quorum_state
from kstore.cluster.metadata_log.snapshot import SnapshotId, find_snapshots
from kstore.errors import ConfigError, CorruptRecordError, KafkaStorageError, RecordListTooLargeError
from kstore.log.partition.leader_epoch import EpochWrite
from kstore.log.storage.log_dir import LogDir
from kstore.model import uuid_from_text
from kstore.protocol.messages import metadata_records as kinds
from kstore.protocol.messages.control_records import VotersRecord, encode_control_record
from kstore.protocol.schema import Message
from tests.golden import golden as golden_files
from tests.golden.golden import KRAFT

NOW = 1_700_000_000_000
ME = QuorumVoter(1, bytes(range(16)))
LOG = f"{0:020}.log"


def start(root: Path, **options: int) -> MetadataLog:
    return MetadataLog.open(str(root), ME, now_ms=NOW, **options)


def write(metadata: MetadataLog, *messages: Message) -> ClusterImage:
    change = metadata.append(messages, now_ms=NOW)
    change.run()
    metadata.complete(change, now_ms=NOW)
    return metadata.image


def topic(number: int) -> list[Message]:
    topic_id = number.to_bytes(16, "big")
    return [
        kinds.TopicRecord(name=f"topic-{number}", topic_id=topic_id),
        kinds.PartitionRecord(
            partition_id=0,
            topic_id=topic_id,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
            directories=[ME.directory_id],
        ),
    ]


def take_snapshot(metadata: MetadataLog) -> None:
    snapshot = metadata.begin_snapshot(now_ms=NOW)
    assert snapshot is not None
    snapshot.run()
    metadata.complete_snapshot(snapshot, now_ms=NOW)


def append_foreign(root: Path, *messages: Message, epoch: int = 1, control: bool = False) -> None:
    """Appends a batch at the end of the log, in another writer's epoch."""
    path = root / "__cluster_metadata-0" / LOG
    records = FileRecords(path, writable=True)
    end = max((batch.next_offset for batch in records.scan()), default=0)
    builder = BatchBuilder(base_offset=end, partition_leader_epoch=epoch, is_control=control)
    for message in messages:
        if control:
            builder.append(NOW, *encode_control_record(message))
        else:
            builder.append(NOW, None, kinds.encode_record(message, 0))
    records.append(builder.build())
    records.close()


def test_new_log_has_metadata_version_of_kafka_39_and_one_voter(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    assert metadata.image.features == {"metadata.version": 21}
    assert metadata.image.topics == {}
    directory = tmp_path / "__cluster_metadata-0"
    assert find_snapshots(str(directory)) == [SnapshotId(0, 0)]
    assert read_quorum_state(str(directory)) == QuorumState(1, 1, version=1)
    metadata.close(now_ms=NOW)


@pytest.mark.parametrize("closed", [True, False], ids=["closed", "abandoned"])
def test_completed_change_survives_restart(tmp_path: Path, closed: bool) -> None:
    metadata = start(tmp_path)
    image = write(metadata, *topic(1), kinds.ProducerIdsRecord(broker_id=1, next_producer_id=1000))
    if closed:
        metadata.close(now_ms=NOW)
    assert start(tmp_path).image == image


def test_change_takes_effect_on_completion(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    change = metadata.append(topic(1), now_ms=NOW)
    assert metadata.image.topics == {}
    change.run()
    assert metadata.image.topics == {}
    metadata.complete(change, now_ms=NOW)
    assert set(metadata.image.topics) == {"topic-1"}


def test_each_start_that_writes_has_a_new_epoch(tmp_path: Path) -> None:
    epochs = []
    for number in range(3):
        metadata = start(tmp_path)
        write(metadata, *topic(number))
        epochs.append(metadata.image.epoch)
        metadata.close(now_ms=NOW)
        state = read_quorum_state(str(tmp_path / "__cluster_metadata-0"))
        assert state is not None
        assert state.leader_epoch == epochs[-1]
    assert epochs == [1, 2, 3]


def test_start_without_a_write_leaves_files_unchanged(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    write(metadata, *topic(1))
    metadata.close(now_ms=NOW)
    before = {file.name: file.read_bytes() for file in (tmp_path / "__cluster_metadata-0").iterdir()}
    start(tmp_path).close(now_ms=NOW)
    after = {file.name: file.read_bytes() for file in (tmp_path / "__cluster_metadata-0").iterdir()}
    assert {name: after[name] for name in (LOG, "quorum-state", "leader-epoch-checkpoint")} == {
        name: before[name] for name in (LOG, "quorum-state", "leader-epoch-checkpoint")
    }


def test_epoch_is_above_quorum_state_and_its_version_is_kept(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    directory = str(tmp_path / "__cluster_metadata-0")
    write_quorum_state(directory, QuorumState(41, 1, 0, (1,)))
    metadata = start(tmp_path)
    assert write(metadata, *topic(1)).epoch == 42
    assert read_quorum_state(directory) == QuorumState(42, 1, 0, (1,))


def test_incomplete_last_batch_is_removed(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    image = write(metadata, *topic(1))
    path = tmp_path / "__cluster_metadata-0" / LOG
    good = path.stat().st_size
    metadata.append(topic(2), now_ms=NOW)
    metadata.close_handles()
    whole = path.read_bytes()
    for size in (good + 1, good + 30, good + 70, len(whole) - 1):
        path.write_bytes(whole[:size])
        again = start(tmp_path)
        assert again.image.topics == image.topics
        again.close(now_ms=NOW)


@pytest.mark.parametrize("kept_bytes", [0, 30], ids=["between batches", "inside a batch"])
def test_lost_flushed_end_stops_each_start_until_it_is_given_up(tmp_path: Path, kept_bytes: int) -> None:
    metadata = start(tmp_path)
    image = write(metadata, *topic(1))
    path = tmp_path / "__cluster_metadata-0" / LOG
    good = path.stat().st_size
    write(metadata, *topic(2))
    metadata.close_handles()
    os.truncate(path, good + kept_bytes)
    for _ in range(2):
        with pytest.raises(CorruptRecordError, match=r"has lost offsets 3 to 4.* delete .*/\.kstore_recoveries$"):
            start(tmp_path)
    with pytest.raises(CorruptRecordError, match="has lost offsets"):
        read_image(str(path.parent), ME.node_id)
    assert read_image(str(path.parent)).topics == image.topics
    path.with_name(".kstore_recoveries").unlink()
    assert start(tmp_path).image.topics == image.topics


@pytest.mark.parametrize("where", ["first batch", "before the last"])
def test_damage_before_valid_batches_stops_the_start(tmp_path: Path, where: str) -> None:
    metadata = start(tmp_path)
    path = tmp_path / "__cluster_metadata-0" / LOG
    position = 80 if where == "first batch" else path.stat().st_size + 80
    for number in range(2):
        write(metadata, *topic(number))
    metadata.close(now_ms=NOW)
    data = bytearray(path.read_bytes())
    data[position] ^= 1
    path.write_bytes(data)
    with pytest.raises(CorruptRecordError, match=rf"{LOG} is damaged at position \d+"):
        start(tmp_path)
    assert path.read_bytes() == data


def test_incomplete_snapshot_stops_the_start(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    write(metadata, *topic(1))
    take_snapshot(metadata)
    metadata.close(now_ms=NOW)
    newest = find_snapshots(str(tmp_path / "__cluster_metadata-0"))[-1]
    path = tmp_path / "__cluster_metadata-0" / newest.name
    path.write_bytes(path.read_bytes()[:-10])
    with pytest.raises(CorruptRecordError, match=newest.name):
        start(tmp_path)


def test_old_segments_are_deleted_and_two_snapshots_kept(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    for number in range(5):
        write(metadata, *topic(number))
        take_snapshot(metadata)
    image = write(metadata, *topic(9))
    metadata.close(now_ms=NOW)
    directory = tmp_path / "__cluster_metadata-0"
    assert len(find_snapshots(str(directory))) == 2
    assert not (directory / LOG).exists()
    again = start(tmp_path)
    assert again.image == image
    assert write(again, *topic(10)).offset > image.offset


def test_snapshot_is_due_once_after_enough_bytes(tmp_path: Path) -> None:
    metadata = start(tmp_path, snapshot_bytes=1000)
    numbers = iter(range(100))
    while not metadata.is_snapshot_due(now_ms=NOW):
        write(metadata, *topic(next(numbers)))
    snapshot = metadata.begin_snapshot(now_ms=NOW)
    assert snapshot is not None
    assert not metadata.is_snapshot_due(now_ms=NOW)
    assert metadata.begin_snapshot(now_ms=NOW) is None
    change = metadata.append(topic(500), now_ms=NOW)  # while the snapshot is written
    snapshot.run()
    metadata.complete_snapshot(snapshot, now_ms=NOW)
    change.run()
    metadata.complete(change, now_ms=NOW)
    image = metadata.image
    metadata.close(now_ms=NOW)
    assert start(tmp_path).image == image


def test_snapshot_refused_by_a_full_disk_is_retried_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The snapshot used to be retried and logged each second."""
    metadata = start(tmp_path, snapshot_bytes=1)
    write(metadata, *topic(1))

    def no_room(*_arguments: object, **_options: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as full:
        full.setattr(metadata_log, "write_snapshot", no_room)
        with pytest.raises(KafkaStorageError):
            take_snapshot(metadata)
    assert metadata.failure is None
    assert not metadata.is_snapshot_due(now_ms=NOW)
    assert not metadata.is_snapshot_due(now_ms=NOW + metadata_log.SNAPSHOT_RETRY_MS - 1)
    assert metadata.is_snapshot_due(now_ms=NOW + metadata_log.SNAPSHOT_RETRY_MS)
    assert metadata.is_snapshot_due(now_ms=NOW - 3_600_000), "the clock was set back"
    take_snapshot(metadata)
    metadata.close(now_ms=NOW)


def test_unfinished_snapshot_is_removed(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    directory = tmp_path / "__cluster_metadata-0"
    for name in (f"{7:020}-{1:010}.checkpoint.part", f"{7:020}-{1:010}.checkpoint.deleted"):
        (directory / name).write_bytes(b"half")
    start(tmp_path).close(now_ms=NOW)
    assert not [name for name in directory.iterdir() if name.suffix in (".part", ".deleted")]


def test_open_transaction_is_aborted_before_the_next_record(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    append_foreign(tmp_path, kinds.BeginTransactionRecord(), kinds.TopicRecord(name="half", topic_id=bytes(16)))
    metadata = start(tmp_path)
    assert metadata.image.topics == {}
    write(metadata, *topic(1))
    write(metadata, *topic(2))
    metadata.close(now_ms=NOW)
    again = start(tmp_path)
    assert set(again.image.topics) == {"topic-1", "topic-2"}
    assert again.image == metadata.image


def test_unknown_record_type_stops_the_start(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    records = FileRecords(tmp_path / "__cluster_metadata-0" / LOG, writable=True)
    builder = BatchBuilder(base_offset=1, partition_leader_epoch=1)
    builder.append(NOW, None, b"\x01\x7f\x00")
    records.append(builder.build())
    records.close()
    with pytest.raises(Exception, match=r"offset 1: metadata record type 127 is unknown") as caught:
        start(tmp_path)
    assert "__cluster_metadata-0" in str(caught.value)


def test_newer_metadata_version_stops_the_start(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    append_foreign(tmp_path, kinds.FeatureLevelRecord(name="metadata.version", feature_level=34))
    with pytest.raises(ConfigError, match="is 34, above 33"):
        start(tmp_path)


def test_other_voters_in_the_log_stop_the_start(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    voters = [VotersRecord.Voter(voter_id=voter) for voter in (1, 2, 3)]
    append_foreign(tmp_path, VotersRecord(voters=voters), control=True)
    with pytest.raises(ConfigError, match=r"voters 1, 2, 3"):
        start(tmp_path)


def test_other_voters_in_quorum_state_stop_the_start(tmp_path: Path) -> None:
    start(tmp_path).close(now_ms=NOW)
    write_quorum_state(str(tmp_path / "__cluster_metadata-0"), QuorumState(1, 2, 0, (1, 2, 3)))
    with pytest.raises(ConfigError, match=r"voters 1, 2, 3"):
        start(tmp_path)


def test_gap_between_snapshot_and_log_stops_the_start(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    for number in range(3):
        write(metadata, *topic(number))
        take_snapshot(metadata)
    write(metadata, *topic(9))
    metadata.close(now_ms=NOW)
    directory = tmp_path / "__cluster_metadata-0"
    for snapshot in find_snapshots(str(directory)):
        (directory / snapshot.name).unlink()
    with pytest.raises(CorruptRecordError, match="its newest snapshot ends at 0"):
        start(tmp_path)


def test_snapshot_beyond_the_log_end_replaces_the_log(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    write(metadata, *topic(1))
    size = (tmp_path / "__cluster_metadata-0" / LOG).stat().st_size
    image = write(metadata, *topic(2))
    take_snapshot(metadata)
    metadata.close(now_ms=NOW)
    directory = tmp_path / "__cluster_metadata-0"
    for file in directory.glob("0*.log"):
        if file.name != LOG:
            file.unlink()
    with open(directory / LOG, "r+b") as file:
        file.truncate(size)
    again = start(tmp_path)
    assert again.image.topics == image.topics
    assert write(again, *topic(3)).offset == image.offset + 2


def test_too_large_change_is_refused(tmp_path: Path) -> None:
    metadata = start(tmp_path)
    huge = [
        kinds.ConfigRecord(resource_type=2, resource_name="t", name=f"{number}", value="x" * 30_000)
        for number in range(300)
    ]
    with pytest.raises(RecordListTooLargeError):
        metadata.append(huge, now_ms=NOW)
    assert set(write(metadata, *topic(1)).topics) == {"topic-1"}


def test_failed_fsync_takes_the_directory_offline(tmp_path: Path) -> None:
    log_dir = LogDir(str(tmp_path))
    metadata = MetadataLog.open(str(tmp_path), ME, now_ms=NOW, log_dir=log_dir)
    change = metadata.append(topic(1), now_ms=NOW)
    assert change.job is not None
    change.job.error = OSError(errno.EIO, "the disk is gone")
    with pytest.raises(KafkaStorageError):
        metadata.complete(change, now_ms=NOW)
    assert metadata.image.topics == {}
    assert log_dir.failure is not None
    with pytest.raises(KafkaStorageError):
        metadata.append(topic(2), now_ms=NOW)


def test_change_succeeds_after_a_full_disk_refused_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    metadata = start(tmp_path)
    write(metadata, *topic(1))

    def full(*arguments: object, **options: object) -> None:
        raise KafkaStorageError("No space left")

    with monkeypatch.context() as patch:
        patch.setattr(type(metadata._log), "begin_flush", full)
        with pytest.raises(KafkaStorageError):
            metadata.append(topic(2), now_ms=NOW)
    image = write(metadata, *topic(3))
    assert set(image.topics) == {"topic-1", "topic-3"}
    metadata.close(now_ms=NOW)
    assert start(tmp_path).image == image


def test_change_whose_epoch_found_no_space_does_not_return_at_the_next_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    metadata = start(tmp_path)
    write(metadata, *topic(1))
    metadata.close(now_ms=NOW)
    metadata = start(tmp_path)

    def full(_write: EpochWrite) -> None:
        raise OSError(errno.ENOSPC, "No space left")

    with monkeypatch.context() as patch:
        patch.setattr(EpochWrite, "run", full)
        with pytest.raises(KafkaStorageError):
            write(metadata, *topic(2))
    assert set(write(metadata, *topic(3)).topics) == {"topic-1", "topic-3"}
    metadata.close(now_ms=NOW)
    assert set(start(tmp_path).image.topics) == {"topic-1", "topic-3"}


@pytest.mark.parametrize("name", KRAFT)
def test_log_and_snapshot_of_kafka_are_continued_at_their_version(name: str, tmp_path: Path) -> None:
    golden = golden_files.golden(name)
    root = tmp_path / "data"
    shutil.copytree(golden.directory, root)
    metadata = MetadataLog.open(str(root), QuorumVoter(golden.node_id, bytes(16)), now_ms=NOW)
    image = metadata.image
    found = {(topic.name, index): topic.id for topic in image.topics.values() for index in topic.partitions}
    for key, partition in golden.partitions.items():
        assert found[key] == uuid_from_text(partition.topic_id)
    assert image.metadata_version == {"kafka-3.9.1": 21, "kafka-4.3.0": 30}[name]
    assert image.topic_config("append-time")["message.timestamp.type"] == "LogAppendTime"
    assert image.next_producer_id >= 1000
    assert ("broker", golden.node_id) in image.kept
    epoch = image.epoch
    after = write(metadata, *topic(1))
    assert after.epoch > epoch
    take_snapshot(metadata)
    metadata.close(now_ms=NOW)
    again = MetadataLog.open(str(root), QuorumVoter(golden.node_id, bytes(16)), now_ms=NOW)
    # The snapshot has portable configurations, on which both Kafkas start.
    assert again.image == after._replace(nonportable_configs=frozenset())


@pytest.mark.parametrize("name", KRAFT)
def test_log_of_kafka_equals_its_snapshot_and_later_records(name: str, tmp_path: Path) -> None:
    images = []
    for keep in (True, False):
        root = tmp_path / str(keep)
        shutil.copytree(golden_files.golden(name).directory, root)
        directory = root / "__cluster_metadata-0"
        if not keep:
            for snapshot in find_snapshots(str(directory)):
                (directory / snapshot.name).unlink()
        metadata = MetadataLog.open(str(root), QuorumVoter(golden_files.golden(name).node_id, bytes(16)), now_ms=NOW)
        images.append(metadata.image)
        metadata.close(now_ms=NOW)
    assert images[0]._replace(kept={}) == images[1]._replace(kept={})
    assert images[0].kept.keys() == images[1].kept.keys()


@pytest.mark.parametrize("name", KRAFT)
def test_directory_formatted_by_kafka_starts_with_bootstrap_records(name: str, tmp_path: Path) -> None:
    golden = golden_files.golden(name)
    shutil.copy(golden.directory / "bootstrap.checkpoint", tmp_path)
    metadata = MetadataLog.open(str(tmp_path), QuorumVoter(golden.node_id, bytes(16)), now_ms=NOW)
    assert metadata.image.metadata_version == {"kafka-3.9.1": 21, "kafka-4.3.0": 30}[name]
    if name == "kafka-4.3.0":
        assert metadata.image.features["group.version"] == 1
