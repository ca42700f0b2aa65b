"""A power cut after any call: a segment keeps at least the bytes of its last fsync, and a name that was synced."""

import os
import random
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore.embedded.paths.memory_directory import discard, memory_directory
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
        shutil.copytree(source, target)
        for file in source.glob("log-0/0*"):
            copy, size = target / "log-0" / file.name, file.stat().st_size
            least = min(size, self.sizes.get(file, 0))
            os.truncate(copy, chance.choice([least, size, chance.randint(least, size)]))
            if file not in self.names and chance.random() < 0.5:
                copy.unlink()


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
