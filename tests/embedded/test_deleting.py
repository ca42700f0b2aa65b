"""Retention and `delete_before` alongside queues and cursors."""

import os
import shutil

import pytest

import kstore
from kstore.log.storage.directory import DiskDirectory
from tests.embedded.logs import fill, open_log
from tests.embedded.queues.jobs import drain


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("by_retention", [False, True])
def test_readers_are_durable_before_records_are_deleted(tmp_path, monkeypatch, shared, by_retention):
    def note(directory, name):
        if kstore.Log.open(tmp_path / "log", readonly=True).start_offset == 0:
            synced.add(os.path.join(directory.path, name))
        sync_file(directory, name)

    synced, sync_file = set(), DiskDirectory.sync_file
    with open_log(tmp_path / "log", shared=shared, retention_ms=1000, segment_ms=1000) as log:
        fill(log, 3)
        drain(queue := log.queue("jobs"))
        (cursor := log.cursor(path=tmp_path / "elsewhere")).commit(log[2])
        of_other_process = shutil.copy(cursor.path, f"{tmp_path}/log/other.cursor")
        monkeypatch.setattr(DiskDirectory, "sync_file", note)
        log._clock().advance(hours=by_retention)
        log.tend() if by_retention else log.delete_before(queue.offset)
        assert (log.start_offset, {queue.path, cursor.path, of_other_process} - synced) == (3, set())


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"retention_bytes": 2_000_000}, "Set segment_bytes"),
        ({"retention_ms": 3_600_000, "shared": True}, "Set segment_ms"),
        ({"retention_bytes": 2_000_000, "segment_bytes": 500_000}, None),
        ({"retention_bytes": 2_000_000, "cleanup_policy": "compact"}, None),
        ({"retention_ms": 7 * 86_400_000}, None),
        ({}, None),
    ],
)
def test_limit_far_below_its_segment_option_gets_a_warning(tmp_path, caplog, options, named):
    open_log(tmp_path, **options).close()
    assert [named in line for line in caplog.messages] == ([True] if named else [])


def test_store_warns_of_such_a_limit_too(caplog):
    with kstore.LogStore.open(None, background=False) as store:
        store.create("orders", retention_bytes=1000)
        store.configure("orders", segment_bytes=1000, retention_ms=1000)
    assert [line.split()[2] for line in caplog.messages] == ["retention_bytes=1000", "retention_ms=1000"]
