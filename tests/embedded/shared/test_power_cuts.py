"""A power cut after any call: a segment keeps at least the bytes of its last fsync, and a name that was synced."""

import os
import random
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore.cli.main import main
from kstore.embedded.paths.memory_directory import discard, memory_directory
from kstore.errors import KafkaStorageError
from kstore.log.storage import directory
from tests.embedded.logs import fill, open_log
from tests.marks import amount


class Disk:
    def __init__(self, monkeypatch):
        self.sizes, self.names = {}, set()
        note = self.note_sync

        class NotedRecords(FileRecords):
            def flush(self):
                note(self.fileno())

        monkeypatch.setattr(directory.calls, "sync", note)
        monkeypatch.setattr(directory, "FileRecords", NotedRecords)

    def note_sync(self, descriptor):
        path = Path(os.readlink(f"/proc/self/fd/{descriptor}"))
        self.sizes[path] = path.stat().st_size
        self.names.update(path.iterdir() if path.is_dir() else ())

    def cut_power(self, source, target, chance):
        """A segment's indexes are created after it, so a file system with a journal does not keep them without it."""
        shutil.copytree(source, target)
        for file in source.glob("log-0/0*"):
            copy, size = target / "log-0" / file.name, file.stat().st_size
            least = min(size, self.sizes.get(file, 0))
            os.truncate(copy, chance.choice([least, size, chance.randint(least, size)]))
            if file not in self.names and chance.random() < 0.5:
                copy.unlink()
        for index in target.glob("log-0/0*index"):
            if not index.with_suffix(".log").exists() and source / "log-0" / index.name not in self.names:
                index.unlink()


@pytest.mark.parametrize("seed", range(amount(2, long=40)))
def test_flush_of_one_member_keeps_the_records_of_all(monkeypatch, seed):
    disk, chance, root, flushed = Disk(monkeypatch), random.Random(seed), Path(memory_directory()), 0
    with ExitStack() as stack:
        stack.callback(discard, root)
        members = [stack.enter_context(open_log(root / "log", shared=True, segment_bytes=400)) for _ in range(3)]
        for step in range(20):
            fill(chance.choice(members), chance.randrange(9))
            if chance.random() < 0.5:
                log = chance.choice(members)
                chance.choice([log.flush, log.flush, log.tend])()
                flushed = log.end_offset
            disk.cut_power(root / "log", root / str(step), chance)
            with open_log(root / str(step), shared=step % 2 == 0) as after:
                assert after.end_offset >= flushed
                assert [record.value for record in after] == [b"value %d" % each for each in range(after.end_offset)]


def test_unflushed_segment_that_has_left_only_its_indexes_can_be_given_up(tmp_path):
    """A power cut can leave that on a file system without a journal. It looks like a segment removed by hand."""
    with open_log(tmp_path / "log", shared=True, segment_bytes=400) as log:
        fill(log, 3)
        log.flush()
        fill(log, 20)
        shutil.copytree(tmp_path / "log", cut := tmp_path / "cut")
    sorted(cut.glob("log-0/*.log"))[-2].unlink()
    with pytest.raises(KafkaStorageError, match="--give-up"):
        open_log(cut)
    assert main(["log", "repair", str(cut / "log-0"), "--give-up", "--execute"]) == 0
    with open_log(cut) as after:
        assert [after[each].value for each in range(3)] == [b"value %d" % each for each in range(3)]
