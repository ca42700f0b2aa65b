"""With default options, a write returns when its records are on the disk, and no reader gets them earlier."""

import asyncio
import os
import random
import shutil
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import pytest

import kstore
from kstore.embedded.shared.appender import Appender
from kstore.log.partition.flush_job import FlushJob
from kstore.log.storage.directory import DiskDirectory
from tests.embedded.logs import in_a_child, wait_for
from tests.embedded.shared.test_power_cuts import Disk
from tests.embedded.ways_of_writing import VALUES, WAYS, stored_values
from tests.log.test_real_disks import volume  # noqa: F401

both_kinds = pytest.mark.parametrize("shared", [False, True])


class Flushes:
    """Counts the flushes of plain and shared logs, and can hold them back."""

    def __init__(self, monkeypatch):
        self.count, self._may_run = 0, threading.Event()
        self._may_run.set()
        for owner, name in ((FlushJob, "run"), (Appender, "_sync_files")):
            monkeypatch.setattr(owner, name, self._watched(getattr(owner, name)))

    def _watched(self, flush):
        def run(owner):
            self.count += 1
            assert self._may_run.wait(60)
            return flush(owner)

        return run

    @contextmanager
    def held(self):
        self.count = 0
        self._may_run.clear()
        try:
            yield
        finally:
            self._may_run.set()


@pytest.fixture
def flushes(monkeypatch):
    return Flushes(monkeypatch)


@pytest.mark.parametrize("way", WAYS)
def test_confirmed_records_survive_a_simulated_power_cut(tmp_path, monkeypatch, way):
    disk, source, target = Disk(monkeypatch), tmp_path / "before", tmp_path / "after"
    worst = random.Random()
    worst.choice, worst.random = lambda sizes: sizes[0], lambda: 0
    WAYS[way](source, VALUES, partial(disk.cut_power, source, target, worst))
    assert sorted(stored_values(target, way)) == sorted(VALUES)


@pytest.mark.slow
@pytest.mark.fuse
def test_confirmed_records_survive_real_power_cuts(volume):  # noqa: F811
    def cut_and_end():
        volume.cut_power()
        os._exit(0)

    for way, write in WAYS.items():
        if (child := os.fork()) == 0:
            try:
                write(volume.path / way, VALUES, cut_and_end)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        volume.mount_again()
        found = in_a_child(
            lambda way=way: {"values": [each.decode() for each in stored_values(volume.path / way, way)]}
        )
        assert (way, sorted(found["values"])) == (way, sorted(each.decode() for each in VALUES))


@both_kinds
@pytest.mark.parametrize(
    ("options", "flushed_offset"),
    [({}, 3), ({"flush_ms": 60_000}, 3), ({"durable": False}, 0), ({"flush_messages": 2}, 2)],
)
def test_only_two_options_turn_the_flush_of_each_write_off(tmp_path, shared, options, flushed_offset):
    with kstore.Log.open(tmp_path, shared=shared, **options) as log:
        for _ in range(3):
            log.append("value")
        assert log.flushed_offset == flushed_offset


def test_bulk_load_does_not_weaken_the_application(tmp_path):
    for durable, flushed_offset in ((False, 0), (True, 2)):
        with kstore.LogStore.open(tmp_path, durable=durable) as store:
            store.create("t", exist_ok=True)
            (log := store.log("t")).append("value")
            assert log.flushed_offset == flushed_offset


@pytest.mark.parametrize(("shared", "mode"), [(False, "readonly"), (True, "readonly"), (True, "shared")])
def test_other_process_gets_no_record_before_its_flush(tmp_path, flushes, shared, mode):
    with (
        kstore.Log.open(tmp_path / "log", shared=shared) as writer,
        kstore.Log.open(tmp_path / "log", **{mode: True}) as reader,
        ThreadPoolExecutor() as pool,
        reader.queue(path=tmp_path / "jobs.queue") as queue,
    ):
        writer.append("old", key="key", timestamp_ms=1)
        table, cursor = reader.table(), reader.cursor(path=tmp_path / "reader.cursor")
        queue.take().accept()
        with flushes.held():
            appending = pool.submit(writer.append, "new", key="key", timestamp_ms=2)
            wait_for(lambda: flushes.count)
            assert [[record.value for record in each] for each in (reader, cursor)] == [[b"old"]] * 2
            assert (reader.end_offset, table["key"], reader.offset_for_timestamp(2)) == (1, b"old", None)
            assert queue.take(timeout_s=0) is None
            with pytest.raises(kstore.NoSuchRecordError):
                reader[1]
            near, far = socket.socketpair()
            with near, far:
                assert reader.send_slice(near, 0, 10_000).next_offset == 1
        assert (next(reader.follow(1)).value, table["key"], appending.result()) == (b"new", b"new", 1)


def test_member_without_flushes_shows_its_records_at_once(tmp_path):
    with (
        kstore.Log.open(tmp_path, shared=True) as durable,
        kstore.Log.open(tmp_path, shared=True, durable=False) as lazy,
    ):
        durable.append("flushed")
        lazy.append("not flushed")
        ends = [each.end_offset for each in (durable, lazy, kstore.Log.open(tmp_path, readonly=True))]
        assert (ends, lazy.flushed_offset) == ([2, 2, 2], 1)


def append_without_flush(log):
    log._source.unflushed_writes().append(log._source.encoder.encode_all(["unconfirmed"], 0).build(), 0, None, None)


def test_member_without_flushes_reads_its_own_record_behind_an_unflushed_one(tmp_path):
    with (
        kstore.Log.open(tmp_path, shared=True) as durable,
        kstore.Log.open(tmp_path, shared=True, durable=False) as lazy,
    ):
        append_without_flush(durable)
        assert (lazy[lazy.append("own")].value, lazy.flushed_offset) == (b"own", 2)


def test_store_opens_after_a_power_cut_during_a_bulk_load(tmp_path):
    clock = kstore.ManualClock()
    with kstore.LogStore.open(tmp_path / "before", durable=False, background=False, clock=clock) as store:
        store.create("t")
        store.log("t").append("flushed")
        store.log("t").flush()
        size = store.log("t").size_in_bytes
        store.log("t").append("lost")
        clock.advance(seconds=6)
        store.tend()
        shutil.copytree(tmp_path / "before", tmp_path / "after")
    (checkpoint := tmp_path / "after/replication-offset-checkpoint").write_text(checkpoint.read_text())
    assert "t 0 2" in checkpoint.read_text()
    os.truncate(tmp_path / f"after/t-0/{0:020}.log", size)
    with kstore.LogStore.open(tmp_path / "after") as store:
        assert store.log("t").append("new") == 1


def append_and_die(path, shared):
    log = kstore.Log.open(path, shared=shared)
    append_without_flush(log)
    return {}


def test_record_of_a_killed_member_stays_hidden_behind_that_of_a_live_one(tmp_path):
    with kstore.Log.open(tmp_path, shared=True) as log:
        in_a_child(partial(append_and_die, tmp_path, True))
        append_without_flush(log)
        assert (log.end_offset, kstore.Log.open(tmp_path, readonly=True).end_offset) == (0, 0)


def test_reader_flushes_the_record_of_a_killed_member_while_another_has_the_log_open(tmp_path, monkeypatch):
    with kstore.Log.open(tmp_path, shared=True), monkeypatch.context() as patch:
        in_a_child(partial(append_and_die, tmp_path, True))
        synced = []
        patch.setattr(DiskDirectory, "sync_file", lambda _, name: synced.append(name))
        assert (kstore.Log.open(tmp_path, readonly=True).end_offset, synced) == (1, [f"{0:020}.log"])


def test_member_flushes_the_record_of_a_killed_writer_before_it_reads_it(tmp_path):
    with kstore.Log.open(tmp_path, shared=True) as log:
        in_a_child(partial(append_and_die, tmp_path, True))
        assert (log.flushed_offset, log.end_offset, log.flushed_offset) == (0, 1, 1)


@both_kinds
def test_record_of_a_killed_writer_is_flushed_before_the_next_program_reads_it(tmp_path, monkeypatch, shared):
    in_a_child(partial(append_and_die, tmp_path, shared))
    synced = []
    with monkeypatch.context() as patch:
        patch.setattr(DiskDirectory, "sync_file", lambda _, name: synced.append(name))
        assert (kstore.Log.open(tmp_path, readonly=True).end_offset, synced) == (1, [f"{0:020}.log"])
    with kstore.Log.open(tmp_path, shared=shared) as log:
        assert (log.end_offset, log.flushed_offset) == (1, 1)


@both_kinds
def test_tasks_share_their_flushes(tmp_path, flushes, shared):
    async def main():
        async with kstore.AsyncLog.open(tmp_path, shared=shared) as log:
            await log.append("first")
            flushes.count = 0
            assert await asyncio.gather(*(log.append("value") for _ in range(3000))) == list(range(1, 3001))
            assert (log.flushed_offset, flushes.count < 10) == (3001, True)

    asyncio.run(main())


@both_kinds
def test_record_of_a_cancelled_task_is_flushed_all_the_same(tmp_path, flushes, shared):
    async def main():
        async with kstore.AsyncLog.open(tmp_path, shared=shared) as log:
            await log.append("first")
            with flushes.held():
                running = asyncio.create_task(log.append("second"))
                await asyncio.to_thread(wait_for, lambda: flushes.count)
                cancelled = asyncio.create_task(log.append("third"))
                await asyncio.sleep(0)
                cancelled.cancel()
            await running
            await log.wait(2)

    asyncio.run(main())


@both_kinds
def test_batches_that_pile_up_share_a_flush_and_are_done_only_after_it(tmp_path, flushes, monkeypatch, shared):
    monkeypatch.setattr("kstore.embedded.batch.LONGEST_UNFLUSHED_S", 60)
    with kstore.Log.open(tmp_path, shared=shared) as log, log.batch(batch_bytes=200) as batch:
        with flushes.held():
            pending = [batch.append("first")]
            wait_for(lambda: flushes.count)
            pending += [batch.append(bytes(100)) for _ in range(100)]
            assert not any(each.done() for each in pending)
        assert ([each.result() for each in pending], flushes.count <= 3) == (list(range(101)), True)


@pytest.mark.parametrize("open_it", [kstore.Log.open, kstore.LogStore.open, kstore.Broker])
@pytest.mark.parametrize(("path", "error"), [(None, TypeError), ("", ValueError)])
def test_unset_variable_opens_nothing(tmp_path, monkeypatch, open_it, path, error):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(error, match=":memory:"):
        open_it(path)
    open_it(":memory:").close()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("has_room_for_journal", [False, True])
def test_reader_flushes_the_records_of_a_broker_that_may_be_only_in_memory(tmp_path, monkeypatch, has_room_for_journal):
    synced = []
    if not has_room_for_journal:
        monkeypatch.setattr("kstore.log.journal.journal_file.MIN_FILE_BYTES", 2**60)
    with kstore.Broker(tmp_path, durable=True) as broker:
        broker.create("orders")
        (log := broker.log("orders")).append("order")
        reader = kstore.Log.open(log.path, readonly=True)
        monkeypatch.setattr("kstore.embedded.readonly.source.sync_tail", lambda _, end, __: synced.append(end) or end)
        log.append("next order")
        assert ([record.offset for record in reader], reader.end_offset) == ([0, 1], 2)
    assert synced == [2]
