"""Only one source adds points, and no copy takes the backup from a running one (backup-format.md)."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import kstore
from kstore.client.stores.store import NoResponseError
from kstore.operations.backups.points import lease, restore
from kstore.operations.backups.points.lease import InUseError, OtherSourceError
from tests.embedded.logs import fill, open_log, wait_for


@contextmanager
def following(scene, monkeypatch):
    """A watch would last for a minute, unless it sees a write."""
    stop = threading.Event()
    with monkeypatch.context() as patch, ThreadPoolExecutor() as threads:
        for name, value in {"WATCH_S": 60, "WATCH_PAUSE_S": 0.01, "SHORTEST_BEAT_S": 0}.items():
            patch.setattr(lease, name, value)
        run = threads.submit(kstore.backup, scene.source, scene.address, every_s=0.02, stop=stop)
        try:
            wait_for(lambda: (scene.bucket / "current").exists() and scene.history.sequences())
            yield
        finally:
            stop.set()
    run.result()


def test_restored_copy_continues_under_the_same_address(scene, log):
    fill(log, 100)
    before_ms, before = scene.back_up(), list(log)
    log.append("not in the backup")
    with open_log(path := scene.restore(take_over=True)) as heir:
        with pytest.raises(kstore.BackupError, match=r"is the backup of log .* after restore"):
            scene.back_up()
        heir.append("later")
        scene.back_up(path)
        assert scene.result.copied_bytes < 1000
        assert (scene.records(), scene.records(before_ms)) == (list(heir), before)


def test_earlier_point_can_take_over(scene, log):
    fill(log, 3)
    first_ms = scene.back_up()
    fill(log, 3)
    scene.back_up()
    scene.back_up(scene.restore(first_ms, take_over=True))
    assert scene.records() == list(log)[:3]


def test_no_copy_takes_the_backup_of_an_idle_source(scene, log, tmp_path, monkeypatch):
    fill(log, 3)
    with following(scene, monkeypatch):
        with pytest.raises(InUseError, match=r"in use by a running backup of .*source"):
            scene.restore(take_over=True)
        with pytest.raises(kstore.BackupError, match="in use"):
            scene.back_up(shutil.copytree(scene.source, tmp_path / "copy"))
    monkeypatch.setattr(lease, "WATCH_S", 60)
    scene.back_up(tmp_path / "copy")


def test_backup_with_a_long_interval_counts_as_running_until_it_is_overdue(scene, log, monkeypatch):
    monkeypatch.setattr(restore, "SystemClock", lambda: scene.clock)
    scene.back_up()
    held = lease.Lease(scene.history)
    with held.beating(600):
        held.acquire(source := held.read().source, "here", source, 1, keeps_running=True)
    with pytest.raises(InUseError, match=r"no point for another 120\d s"):
        scene.restore(take_over=True)
    scene.clock.advance(hours=1)
    scene.restore(take_over=True)


def test_lease_outlasts_a_failed_read(scene, log, monkeypatch):
    def fail():
        raise NoResponseError("the store is down")

    scene.back_up()
    held = lease.Lease(history := scene.history)
    held.acquire(source := held.read().source, "here", source, 1, keeps_running=True)
    with monkeypatch.context() as patch, pytest.raises(NoResponseError):  # noqa: PT012
        patch.setattr(history, "read_current_with_version", fail)
        held.read()
    before = history.read_current()
    held.write()
    assert history.read_current().beat != before.beat


def test_source_that_returns_during_a_restore_keeps_its_backup(scene, log, monkeypatch):
    def make_durable(destination):
        original(destination)
        scene.back_up()

    scene.back_up()
    original = restore.Destination.make_durable
    monkeypatch.setattr(restore.Destination, "make_durable", make_durable)
    with pytest.raises(InUseError):
        scene.restore(take_over=True)
    assert not list(scene.bucket.parent.glob("restored*"))


def test_run_that_was_cut_off_adds_no_point_after_its_heir(scene, log):
    (run := scene.new_run()).make_point()
    with open_log(path := scene.restore(take_over=True)) as heir:
        heir.append("of the heir")
        scene.back_up(path)
        log.append("of the old source")
        with pytest.raises(OtherSourceError) as refusal:
            run.make_point()
        assert refusal.value.is_copy
        assert scene.records() == list(heir)


def test_long_point_keeps_the_lease(scene, log, monkeypatch):
    monkeypatch.setattr(lease, "BEAT_S", 0.01)
    monkeypatch.setattr(lease, "WATCH_PAUSE_S", 0.01)
    scene.back_up()
    held = lease.Lease(scene.history)
    held.acquire(source := held.read().source, "here", source, 1, keeps_running=True)
    first = scene.history.read_current()
    with held.beating(0):
        wait_for(lambda: scene.history.read_current().beat != first.beat)
