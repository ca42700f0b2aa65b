"""The source changes at the worst moments of a run, and the copy is consistent all the same."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import kstore
from kstore.log.cleaner import cleaner
from kstore.log.cleaner.cleaning.rewrite import Rewrite
from kstore.log.cleaner.steps import WAIT
from kstore.operations.backups import source
from kstore.server.backends.standalone import backend
from tests.embedded.logs import fill, offsets, open_log, wait_for
from tests.embedded.queues.jobs import drain


def after_first_call(monkeypatch, owner, name, change):
    original = getattr(owner, name)

    def call(*arguments):
        monkeypatch.setattr(owner, name, original)
        result = original(*arguments)
        change()
        return result

    monkeypatch.setattr(owner, name, call)


@pytest.fixture
def broker(tmp_path, monkeypatch):
    monkeypatch.setattr(backend, "CUT_CHECK_MS", 10)
    monkeypatch.setattr(cleaner, "WAIT_MS", 10)
    with kstore.Broker(tmp_path / "source") as broker:
        yield broker


def test_compaction_between_cut_and_pin_waits(tmp_path, broker, monkeypatch):
    broker.create("latest", cleanup_policy="compact")
    log, waits, install, running = broker.log("latest"), threading.Event(), Rewrite.install, []
    log.append("old", key="a")
    log.append("old", key="b")

    def watched_install(*arguments):
        for step in install(*arguments):
            if step == WAIT:
                waits.set()
            yield step

    def compact():
        log.append("new", key="a")
        running.append(threads.submit(log.compact))
        wait_for(lambda: waits.is_set() or running[0].done())

    monkeypatch.setattr(Rewrite, "install", watched_install)
    after_first_call(monkeypatch, source.SnapshotClient, "take", compact)
    with ThreadPoolExecutor() as threads:
        kstore.backup(tmp_path / "source", tmp_path / "backup")
        running[0].result()
    assert offsets(log) == [1, 2]
    with kstore.Log.open(tmp_path / "backup" / "latest-0", readonly=True) as copy:
        assert copy.table() == {b"a": b"old", b"b": b"old"}


def test_deletion_between_cut_and_pin_waits(tmp_path, broker, monkeypatch):
    broker.create("recent", segment_bytes=300)
    fill(log := broker.log("recent"), 9)

    def delete():
        log.delete_before(8)
        log._source.host.call_locked(
            lambda: log._source.partition.log.delete_old_segments(now_ms=log._source.host.clock.now_ms())
        )

    after_first_call(monkeypatch, source.SnapshotClient, "take", delete)
    kstore.backup(tmp_path / "source", tmp_path / "backup")
    with kstore.Log.open(tmp_path / "backup" / "recent-0", readonly=True) as copy:
        assert offsets(copy) == list(range(9))


@pytest.mark.parametrize("deletes", [False, True])
@pytest.mark.parametrize("step", ["_read_checkpoint", "_find_logs", "_read_reader", "_pin_logs"])
def test_queue_that_moves_beside_a_plain_log_skips_no_job(tmp_path, monkeypatch, step, deletes):
    with open_log(tmp_path / "source", segment_bytes=400) as log, log.queue("jobs") as queue:

        def work():
            fill(log, 6)
            drain(queue)
            fill(log, 2)
            if deletes:
                log.delete_finished("jobs")

        work()
        after_first_call(monkeypatch, source, step, work)
        kstore.backup(tmp_path / "source", tmp_path / "backup")
        assert log.end_offset == 16
    with open_log(tmp_path / "backup") as copy:
        left = drain(copy.queue("jobs"))
        assert left in ([6, 7], [*range(6, 16)], [14, 15])
        assert left[-1] == copy.end_offset - 1
