"""Loading the log directories: stray partitions of unknown topics, and partitions that exist twice."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kstore.errors import ConfigError
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition
from tests.log.build import NOW, append, batch, batches_of, fill, offsets_of

TP = TopicPartition("topic", 0)
OLD, NEW = bytes(range(16)), bytes(range(16, 32))


def is_stray(topic_partition: TopicPartition, topic_id: bytes | None) -> bool:
    """The one topic is `topic`, with the id NEW."""
    return topic_partition.topic != "topic" or topic_id not in (None, NEW)


def make(root: Path, topic: str = "topic", *, topic_id: bytes | None = NEW, records: int = 1, epoch: int = 0) -> Path:
    """A partition that was closed properly, its records of one leader epoch; returns its directory."""
    with loaded(root) as manager:
        log = manager.get_or_create(TopicPartition(topic, 0), topic_id=topic_id, now_ms=NOW)
        for _ in range(records):
            append(log, batch(), leader_epoch=epoch)
        manager.close(NOW)
    return root / f"{topic}-0"


@contextmanager
def loaded(*roots: Path) -> Iterator[LogManager]:
    manager = LogManager([str(root) for root in roots])
    try:
        manager.load_all(NOW, is_stray=is_stray)
        yield manager
    finally:
        manager.close_handles()


def log_in(manager: LogManager) -> PartitionLog:
    log = manager.get(TP)
    assert log is not None
    return log


def strays(root: Path) -> list[str]:
    return sorted(path.name.partition(".")[0] for path in root.iterdir() if path.name.endswith("-stray"))


def test_strays_are_set_aside_and_nothing_of_them_is_deleted(tmp_path: Path) -> None:
    with loaded(tmp_path) as manager:
        for topic, topic_id in (("topic", OLD), ("gone", NEW)):
            fill(manager.get_or_create(TopicPartition(topic, 0), topic_id=topic_id, now_ms=NOW), 3)
        manager.close(NOW)
    with loaded(tmp_path) as manager:
        assert manager.logs == {}
        assert strays(tmp_path) == ["gone-0", "topic-0"]
        assert all(path.stat().st_size for path in tmp_path.glob("*-stray/*.log"))
        assert manager.get_or_create(TP, topic_id=NEW, now_ms=NOW).log_end_offset == 0


@pytest.mark.parametrize("stray_in", ["a", "b"])
def test_stray_is_not_in_the_way_of_the_right_log(tmp_path: Path, stray_in: str) -> None:
    """The right log must be served, whichever of the two directories is loaded first."""
    for name in "ab":
        make(tmp_path / name, topic_id=OLD if name == stray_in else NEW, records=5 if name == stray_in else 2)
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert offsets_of(batches_of(log_in(manager))) == [0, 1]
        assert manager.offline == {}
        assert strays(tmp_path / stray_in) == ["topic-0"]


def test_stray_that_cannot_be_loaded_is_set_aside_too(tmp_path: Path) -> None:
    """The stray must be renamed, so that a new topic can use its name."""
    directory = make(tmp_path, topic_id=OLD)
    (segment,) = directory.glob("*.log")
    content = bytearray(segment.read_bytes())
    content[16] = 1  # an old message format
    segment.write_bytes(content)
    with loaded(tmp_path) as manager:
        assert strays(tmp_path) == ["topic-0"]
        assert manager.offline == {}


def test_failed_rename_of_a_stray_takes_only_its_directory_offline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A failed rename must not stop the start of the broker."""
    make(tmp_path / "a", "gone")
    make(tmp_path / "b")
    rename = DiskDirectory.rename_self

    def refuse(directory: DiskDirectory, new_name: str) -> None:
        if directory.parent == str(tmp_path / "a"):
            raise OSError(errno.EIO, "Input/output error")
        rename(directory, new_name)

    monkeypatch.setattr(DiskDirectory, "rename_self", refuse)
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert [log_dir.path for log_dir in manager.live_dirs] == [str(tmp_path / "b")]
        assert list(manager.logs) == [TP]
    assert f"renaming stray partition {tmp_path / 'a' / 'gone-0'}" in caplog.text


def test_partition_in_two_directories_stops_the_start_and_both_are_named(tmp_path: Path) -> None:
    """Serving either one would hide the records of the other."""
    paths = [make(tmp_path / name, records=number, epoch=number) for number, name in enumerate("ab", 1)]
    with pytest.raises(ConfigError) as raised, loaded(tmp_path / "a", tmp_path / "b"):
        pass
    for path in paths:
        assert str(path) in str(raised.value)
        assert path.is_dir()


def test_partition_in_two_directories_stops_the_start_although_one_cannot_be_loaded(tmp_path: Path) -> None:
    paths = [make(tmp_path / name) for name in "ab"]
    (paths[0] / "x.log").write_bytes(b"")
    refusal = pytest.raises(ConfigError, match=r"topic-0 lies in two directories.*delete neither")
    with refusal, loaded(tmp_path / "a", tmp_path / "b"):
        pass


def test_one_of_two_replicas_with_the_same_history_is_set_aside(tmp_path: Path) -> None:
    """A move between two directories may be interrupted between its two renames."""
    for name in "ab":
        make(tmp_path / name, records=2)
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert offsets_of(batches_of(log_in(manager))) == [0, 1]
        assert strays(tmp_path / "a") + strays(tmp_path / "b") == ["topic-0"]


@pytest.mark.parametrize("longer", ["a", "b"])
def test_the_shorter_of_two_replicas_with_one_history_is_set_aside(
    tmp_path: Path, longer: str, caplog: pytest.LogCaptureFixture
) -> None:
    """After a power loss between the two renames of a move, one replica may lack its unflushed records."""
    for name in "ab":
        make(tmp_path / name, records=3 if name == longer else 2)
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert offsets_of(batches_of(log_in(manager))) == [0, 1, 2]
        assert strays(tmp_path / ("b" if longer == "a" else "a")) == ["topic-0"]
    assert f"all its records are in {tmp_path / longer / 'topic-0'}" in caplog.text


@pytest.mark.parametrize("begun_in", ["a", "b"])
def test_empty_directory_of_a_failed_creation_is_no_duplicate(tmp_path: Path, begun_in: str) -> None:
    """On a full disk an empty directory may remain after the partition was created elsewhere."""
    make(tmp_path / ("b" if begun_in == "a" else "a"), records=2)
    (tmp_path / begun_in / "topic-0").mkdir(parents=True)
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert offsets_of(batches_of(log_in(manager))) == [0, 1]
        assert strays(tmp_path / begun_in) == ["topic-0"]


def test_loading_alone_sets_nothing_aside(tmp_path: Path) -> None:
    directory = make(tmp_path, topic_id=OLD)
    manager = LogManager([str(tmp_path)])
    manager.load(NOW, is_stray=is_stray)
    assert (directory.is_dir(), manager.refused, manager.vanished) == (True, [(TP, OLD)], set())
    manager.set_aside_strays()
    manager.close_handles()
    assert strays(tmp_path) == ["topic-0"]


@pytest.mark.parametrize("has_replica", [True, False])
def test_unfinished_copy_of_an_earlier_topic_is_set_aside(tmp_path: Path, has_replica: bool) -> None:
    make(tmp_path / "a", topic_id=OLD).rename(tmp_path / "a" / f"topic-0.{'0' * 32}-future")
    if has_replica:
        make(tmp_path / "b")
    with loaded(tmp_path / "a", tmp_path / "b") as manager:
        assert manager.moves.futures == {}
    assert strays(tmp_path / "a") == ["topic-0"]


def test_new_partition_does_not_inherit_the_files_of_an_offline_one(tmp_path: Path) -> None:
    (make(tmp_path) / "x.log").touch()
    with loaded(tmp_path) as manager:
        assert TP in manager.offline
        assert manager.delete(TP, now_ms=NOW)
        assert manager.get_or_create(TP, topic_id=OLD, now_ms=NOW).log_end_offset == 0


def test_log_that_ends_below_its_checkpoint_is_a_loss(tmp_path: Path) -> None:
    (segment,) = make(tmp_path, records=3).glob("*.log")
    segment.write_bytes(b"")
    with loaded(tmp_path) as manager:
        assert manager.dirs[0].has_lost_batches
        assert log_in(manager).recovered_from_crash


def test_unfinished_copy_is_kept_if_its_replica_is_missing(tmp_path: Path) -> None:
    """It may have the only records that are left."""
    make(tmp_path, records=3).rename(tmp_path / f"topic-0.{'0' * 32}-future")
    with loaded(tmp_path) as manager:
        manager.get_or_create(TP, topic_id=NEW, now_ms=NOW)
    (segment,) = tmp_path.glob("*-stray/*.log")
    assert segment.stat().st_size
