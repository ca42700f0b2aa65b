"""A pending write of a checkpoint file never restores an offset that was lowered or removed later."""

from pathlib import Path
from threading import Event, Thread, current_thread

import pytest

from kstore.log.storage import offset_checkpoint
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, read_offsets, write_offsets
from kstore.log.storage.offset_checkpoint import OffsetCheckpoint
from kstore.model import TopicPartition

ONE, TWO = TopicPartition("topic", 1), TopicPartition("topic", 2)


@pytest.fixture
def checkpoint(tmp_path: Path) -> OffsetCheckpoint:
    return OffsetCheckpoint(str(tmp_path), "some-checkpoint")


def said(checkpoint: OffsetCheckpoint) -> dict[TopicPartition, int]:
    found = read_offsets(checkpoint.path)
    assert checkpoint.offsets == found
    return found


def lower(checkpoint: OffsetCheckpoint, topic_partition: TopicPartition, offset: int) -> None:
    replacement = checkpoint.begin_lowering(topic_partition, offset)
    if replacement is not None:
        replacement.run()


def test_file_is_replaced_when_the_replacement_runs(checkpoint: OffsetCheckpoint) -> None:
    checkpoint.read()
    replacement = checkpoint.begin_replacement({ONE: 1, TWO: 2})
    assert said(checkpoint) == {}
    replacement.run()
    assert said(checkpoint) == {ONE: 1, TWO: 2}


def test_lowered_entry_is_not_overwritten_by_a_pending_replacement(checkpoint: OffsetCheckpoint) -> None:
    """A replacement that began before the entry was lowered must not restore the old offset."""
    replacement = checkpoint.begin_replacement({ONE: 9, TWO: 2})
    lower(checkpoint, ONE, 4)
    replacement.run()
    assert said(checkpoint).get(ONE, 0) <= 4
    checkpoint.begin_replacement({ONE: 9, TWO: 2}).run()
    assert said(checkpoint) == {ONE: 9, TWO: 2}


def test_written_content_is_not_overwritten_by_a_pending_replacement(checkpoint: OffsetCheckpoint) -> None:
    checkpoint.write({ONE: 1})
    replacement = checkpoint.begin_replacement({ONE: 9, TWO: 2})
    assert checkpoint.has_entry(TWO)
    checkpoint.write({ONE: 1})
    assert not checkpoint.has_entry(TWO)
    replacement.run()
    assert said(checkpoint) == {ONE: 1}


class BeingWritten:
    """A replacement that a thread is writing. It continues when the owner waits for it, or at the end of the block."""

    def __init__(
        self, checkpoint: OffsetCheckpoint, monkeypatch: pytest.MonkeyPatch, offsets: dict[TopicPartition, int]
    ) -> None:
        self.lock = checkpoint._lock
        self.writing, self.go_on = Event(), Event()
        self.writer = Thread(target=checkpoint.begin_replacement(offsets).run)
        monkeypatch.setattr(offset_checkpoint, "write_offsets", self.write)
        monkeypatch.setattr(checkpoint, "_lock", self.OwnersLock(self))

    class OwnersLock:
        def __init__(self, being_written: BeingWritten) -> None:
            self.being_written = being_written

        def __enter__(self) -> None:
            if current_thread() is not self.being_written.writer:
                self.being_written.go_on.set()
            self.being_written.lock.acquire()

        def __exit__(self, *error: object) -> None:
            self.being_written.lock.release()

    def write(self, path: str, offsets: dict[TopicPartition, int]) -> None:
        if current_thread() is self.writer:
            self.writing.set()
            assert self.go_on.wait(60)
        write_offsets(path, offsets)

    def __enter__(self) -> None:
        self.writer.start()
        assert self.writing.wait(60)

    def __exit__(self, *error: object) -> None:
        self.go_on.set()
        self.writer.join()


def test_entry_is_lowered_in_what_is_being_written(
    checkpoint: OffsetCheckpoint, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The entry is lowered even if its offset is only in a replacement that a thread is writing."""
    checkpoint.write({ONE: 100})
    with BeingWritten(checkpoint, monkeypatch, {ONE: 500, TWO: 2}):
        lower(checkpoint, ONE, 200)
    assert said(checkpoint) == {ONE: 200, TWO: 2}


def test_has_entry_includes_a_replacement_that_is_being_written(
    checkpoint: OffsetCheckpoint, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a deleted partition would stay in the file, and a new one with its name would inherit the offset."""
    checkpoint.write({ONE: 100})
    with BeingWritten(checkpoint, monkeypatch, {ONE: 100, TWO: 2}):
        assert checkpoint.has_entry(TWO)
        checkpoint.write({ONE: 100})
    assert said(checkpoint) == {ONE: 100}


def test_content_that_is_being_written_is_replaced(
    checkpoint: OffsetCheckpoint, monkeypatch: pytest.MonkeyPatch
) -> None:
    checkpoint.write({ONE: 1})
    with BeingWritten(checkpoint, monkeypatch, {ONE: 9, TWO: 2}):
        later = checkpoint.begin_replacement({ONE: 10})
        checkpoint.write({ONE: 1})
    assert said(checkpoint) == {ONE: 1}
    later.run()
    assert said(checkpoint) == {ONE: 1}


def test_one_write_serves_all_pending_replacements(checkpoint: OffsetCheckpoint) -> None:
    keys = [TopicPartition("topic", number) for number in range(30)]
    checkpoint.write(dict.fromkeys(keys, 9))
    first, *others = [checkpoint.begin_lowering(key, 4) for key in keys]
    assert first is not None
    first.run()
    assert said(checkpoint) == dict.fromkeys(keys, 4)
    Path(checkpoint.path).unlink()
    for replacement in others:
        assert replacement is not None
        replacement.run()
    assert not Path(checkpoint.path).exists()


def test_lowering_waits_for_a_higher_offset_that_a_thread_may_still_write(checkpoint: OffsetCheckpoint) -> None:
    checkpoint.write({ONE: 1})
    checkpoint.begin_replacement({ONE: 9})
    for offset in range(30):
        checkpoint.begin_replacement({ONE: 3, TWO: offset})
    assert checkpoint.begin_lowering(ONE, 4) is not None
    lower(checkpoint, ONE, 4)
    assert said(checkpoint) == {ONE: 3, TWO: 29}
    assert checkpoint.begin_lowering(ONE, 4) is None


def test_lowering_an_entry_that_is_low_enough_writes_nothing(checkpoint: OffsetCheckpoint) -> None:
    checkpoint.write({ONE: 5})
    Path(checkpoint.path).unlink()
    lower(checkpoint, ONE, 5)
    lower(checkpoint, TWO, 0)
    assert not Path(checkpoint.path).exists()


def test_damaged_file_is_refused_and_replaced(checkpoint: OffsetCheckpoint) -> None:
    Path(checkpoint.path).write_bytes(b"garbage")
    with pytest.raises(CorruptCheckpointError):
        checkpoint.read()
    assert not checkpoint.is_equal_to({})
    checkpoint.write({})
    assert said(checkpoint) == {}
