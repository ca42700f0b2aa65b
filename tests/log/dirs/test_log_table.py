"""The partitions of a broker: their creation, their deletion, and the failure of their directory (LogManagerTest)."""

import errno
import os
from pathlib import Path

import pytest

from kstore.errors import InconsistentTopicIdError, KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition
from tests.executed_lines import executed_lines
from tests.log.build import NOW, append, batch, create, fill
from tests.log.conftest import MakeManager

TP = TopicPartition("topic", 0)
SIZE = len(batch())
MINUTE = 60_000


def test_partition_is_made_once_and_found(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    assert manager.get(TP) is None
    log = create(manager)
    assert (tmp_path / "topic-0" / "00000000000000000000.log").exists()
    assert create(manager) is log
    assert manager.get(TP) is log


def test_different_topic_id_is_refused(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.get_or_create(TP, topic_id=bytes(16), now_ms=NOW)
    manager.get_or_create(TP, topic_id=bytes(16), now_ms=NOW)
    with pytest.raises(InconsistentTopicIdError):
        manager.get_or_create(TP, topic_id=bytes(range(16)), now_ms=NOW)


def test_new_partitions_are_created_in_the_directory_with_the_fewest(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(*(tmp_path / name for name in "abc"))
    for number in range(20):
        create(manager, number)
        counts = [len(manager.logs_in(log_dir)) for log_dir in manager.dirs]
        assert max(counts) - min(counts) <= 1


def test_choice_of_a_directory_does_not_visit_all_logs(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    counts = []
    for number in range(40):
        with executed_lines() as lines:
            create(manager, number)
        counts.append(lines.count)
    assert min(counts[-5:]) <= counts[3]  # A single call may also run the finalizer of an unrelated object.


def test_directory_of_deleted_partitions_is_filled_first(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    for number in range(4):
        create(manager, number)
    emptied = manager.dirs[1]
    for log in manager.logs_in(emptied):
        manager.delete(log.topic_partition, now_ms=0)
    assert [create(manager, number).log_dir for number in (4, 5)] == [emptied, emptied]


def test_partition_is_made_elsewhere_when_a_directory_fails(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    (tmp_path / "a" / "topic-0").write_bytes(b"in the way")
    log = create(manager)
    assert log.log_dir.path == str(tmp_path / "b")
    assert list(manager.take_failed_dirs()) == [str(tmp_path / "a")]
    assert manager.take_failed_dirs() == {}


def test_failed_creation_of_a_partition_leaves_no_files(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    full = str(tmp_path / "a" / "topic-0" / "00000000000000000000.log")
    open_records = DiskDirectory.open_records

    def without_room(directory: DiskDirectory, name: str, **arguments: object) -> object:
        if os.path.join(directory.path, name) == full:
            raise OSError(errno.ENOSPC, "no room", full)
        return open_records(directory, name, **arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(DiskDirectory, "open_records", without_room)
    log = create(manager)
    fill(log, 1)
    assert log.log_dir.path == str(tmp_path / "b")
    assert not os.path.exists(tmp_path / "a" / "topic-0")
    manager.close(NOW)
    again = managers(tmp_path / "a", tmp_path / "b")
    assert again.logs[TP].log_end_offset == 1
    assert not again.offline


def test_existing_partition_is_not_recreated_while_a_directory_is_offline(
    tmp_path: Path, managers: MakeManager
) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    manager.dirs[0].fail("testing", OSError(errno.EIO, "broken"))
    with pytest.raises(KafkaStorageError):
        manager.get_or_create(TP, is_new=False, now_ms=NOW)
    manager.get_or_create(TP, is_new=True, now_ms=NOW)


def test_failed_directory_takes_its_partitions_along_and_no_others(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    logs = [create(manager, number) for number in range(4)]
    for log in logs:
        fill(log, 1)
    failed = logs[0].log_dir
    failed.fail("testing", OSError(errno.EIO, "broken"))
    gone = [log.topic_partition for log in logs if log.log_dir is failed]
    assert manager.take_failed_dirs() == {failed.path: gone}
    for log in logs:
        if log.topic_partition in gone:
            assert manager.get(log.topic_partition) is None
            with pytest.raises(KafkaStorageError):
                append(log, batch())
            with pytest.raises(KafkaStorageError):
                manager.get_or_create(log.topic_partition, now_ms=NOW)
        else:
            append(log, batch())
    manager.close(NOW)
    assert not os.path.exists(f"{failed.path}/.kafka_cleanshutdown")
    assert (tmp_path / "b" / ".kafka_cleanshutdown").exists()


def test_files_of_a_deleted_partition_are_removed_after_a_delay(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path, default_config=LogConfig(file_delete_delay_ms=5000))
    fill(create(manager, file_delete_delay_ms=1), 3)
    assert manager.delete(TP, now_ms=NOW)
    assert manager.get(TP) is None
    assert not manager.delete(TP, now_ms=NOW)
    (left,) = [path for path in tmp_path.iterdir() if path.is_dir()]
    assert left.name.endswith("-delete")
    manager.run_due(NOW + 4999)
    assert left.exists()
    manager.run_due(NOW + 5000)
    assert not left.exists()
    assert create(manager).log_end_offset == 0


def test_name_of_a_deleted_directory_fits_whatever_the_topics_length(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    long = TopicPartition("t" * 249, 0)
    manager.get_or_create(long, now_ms=NOW)
    assert manager.delete(long, now_ms=NOW)
    (left,) = [path for path in tmp_path.iterdir() if path.is_dir()]
    assert len(left.name) == 255
