"""A broker starts before the copy of its store has brought a topic's folder (rule keep-note)."""

import pytest

from kstore.errors import KafkaStorageError
from kstore.server.remote import claiming
from tests.embedded.archives.histories import manifest_file
from tests.judge.java import wait_until


@pytest.mark.parametrize("overwrites", [False, True], ids=["adds", "overwrites"])
@pytest.mark.parametrize("is_manifest_first", [False, True], ids=["objects-first", "manifest-first"])
def test_no_record_is_skipped_or_deleted(tiered, tmp_path, monkeypatch, overwrites, is_manifest_first):
    monkeypatch.setattr(claiming, "HOLD_S", 0)
    tiered.create().fill(23).settle().broker.stop()
    objects, folder = tiered.objects, manifest_file(tiered).parent
    away = folder.rename(tmp_path / "away")
    tiered.start().settle()
    wait_until(lambda: tiered.list_offset(-1) == (0, 23), timeout=30, what="the end of the hold")
    assert tiered.fill(10).settle().fetch(0).error_code == KafkaStorageError.code
    assert "WAITING" in tiered.alarms

    folder.mkdir(exist_ok=True)
    for path in sorted(away.iterdir(), reverse=is_manifest_first):
        if overwrites or not (folder / path.name).exists():
            path.replace(folder / path.name)
        tiered.settle()
    for _ in range(2):
        assert (tiered.read(), tiered.local_start, tiered.alarms) == (list(range(33)), 30, {})
        assert tiered.start().settle().objects[: len(objects)] == objects
