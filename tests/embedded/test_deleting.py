"""Retention and `delete_before` alongside queues and cursors."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

import kstore
from kstore.log.storage.directory import DiskDirectory
from kstore.log.storage.reader_files import LEAST_NOTES_TO_PRUNE, OtherReaders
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
        log._source.clock().advance(hours=by_retention)
        log.tend() if by_retention else log.delete_before(queue.offset)
        assert (log.start_offset, {queue.path, cursor.path, of_other_process} - synced) == (3, set())


def test_retention_in_a_store_flushes_only_its_own_readers_and_without_the_lock(tmp_path, monkeypatch):
    def note(_directory, name):
        if name.endswith(".cursor"):
            synced.append((name, other_thread.submit(store.log("kept").append, "value").result(30)))

    synced, clock = [], kstore.ManualClock()
    with ThreadPoolExecutor(1) as other_thread, kstore.LogStore.open(tmp_path, background=False, clock=clock) as store:
        store.create("kept")
        store.create("short", retention_ms=1000, segment_ms=1000)
        fill(log := store.log("short"), 3)
        log.cursor("own"), store.log("kept").cursor(path=tmp_path / "other.cursor")
        monkeypatch.setattr(DiskDirectory, "sync_file", note)
        clock.advance(hours=1)
        store.tend()
        assert (log.start_offset, synced) == (3, [("own.cursor", 0)])


def test_readers_of_deleted_logs_are_forgotten(tmp_path):
    readers = OtherReaders()
    for number in range(3 * LEAST_NOTES_TO_PRUNE):
        readers.note(f"{tmp_path}/{number}", f"{tmp_path}/{number}.cursor")
    assert len(readers.paths) <= LEAST_NOTES_TO_PRUNE


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"retention_bytes": 2_000_000, "segment_bytes": 2**30}, "Leave segment_bytes out"),
        ({"retention_ms": 3_600_000, "segment_ms": 86_400_000, "shared": True}, "Leave segment_ms out"),
        ({"retention_bytes": 1000, "retention_ms": 1000}, None),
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
    with kstore.LogStore.open(":memory:", background=False) as store:
        store.create("orders", retention_bytes=1000, segment_bytes=1_000_000)
        store.configure("orders", segment_bytes=1000, retention_ms=1000, segment_ms=1_000_000)
    assert [line.split()[2] for line in caplog.messages] == ["retention_bytes=1000", "retention_ms=1000"]


def test_store_warns_of_a_raised_segment_option_and_again_at_open(tmp_path, caplog):
    with kstore.LogStore.open(tmp_path, background=False) as store:
        store.create("orders", partitions=2, retention_bytes=1000, segment_bytes=1000)
        store.configure("orders", segment_bytes=1_000_000)
    kstore.LogStore.open(tmp_path, background=False).close()
    assert [line.split()[2] for line in caplog.messages] == 2 * ["retention_bytes=1000"]
