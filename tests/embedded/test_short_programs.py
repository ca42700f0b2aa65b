"""A program that lives for a moment frees space: in `tend` and `close`, and never in `open`."""

import asyncio
import logging
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest

import kstore
from kstore.log.cleaner.cleaner import CleaningWork
from tests.chaos.cluster import eventually

DAY = 86_400_000


def has_secret(path: Path) -> bool:
    return any(b"secret" in file.read_bytes() for file in path.rglob("*.log*"))


@pytest.fixture
def clock(tmp_path: Path) -> kstore.ManualClock:
    """The time ten days after a log in `tmp_path` got a record."""
    clock = kstore.ManualClock()
    with kstore.Log.open(tmp_path, clock=clock, retention_ms=DAY) as log:
        log.append("secret", key="k")
    clock.advance(days=10)
    return clock


@pytest.mark.parametrize("background", [False, True])
@pytest.mark.parametrize("tends", [False, True])
def test_retention_runs_in_tend_and_close(tmp_path, clock, background, tends):
    with kstore.Log.open(tmp_path, clock=clock, background=background, retention_ms=DAY) as log:
        assert log.start_offset == 0
        if tends:
            log.tend()
            assert log.start_offset == 1
    assert has_secret(tmp_path) != (background or tends)
    with kstore.Log.open(tmp_path) as log:
        assert log.append("next") == 1


@contextmanager
def opened(kind, path, clock, *, background=True, **options):
    if kind == "store":
        with kstore.LogStore.open(path, clock=clock, background=background) as store:
            store.create("t", exist_ok=True, **options)
            yield store.log("t")
    else:
        with kstore.Log.open(path, shared=kind == "shared", clock=clock, background=background, **options) as log:
            yield log


@pytest.fixture
def no_background_thread(monkeypatch):
    """The program always ends before the thread does its first work."""
    monkeypatch.setattr("kstore.embedded.tending.MAINTENANCE_INTERVAL_S", 3600)


@pytest.mark.usefixtures("no_background_thread")
@pytest.mark.parametrize("kind", ["log", "shared", "store"])
class TestCloseRemovesLateRecords:
    def test_before_the_log_start(self, tmp_path, kind):
        clock = kstore.ManualClock()
        with opened(kind, tmp_path, clock) as log:
            log.append("secret")
            log.append("kept")
            log.delete_before(1)
        for days, is_due in ((6, False), (2, True)):
            clock.advance(days=days)
            with opened(kind, tmp_path, clock) as log:
                assert [record.value for record in log] == [b"kept"]
            assert has_secret(tmp_path) != is_due
        with opened(kind, tmp_path, clock) as log:
            assert [(record.offset, record.value) for record in log] == [(1, b"kept")]

    def test_deleted_value_and_then_its_key(self, tmp_path, kind):
        clock = kstore.ManualClock()
        with opened(kind, tmp_path, clock, cleanup_policy="compact") as log:
            log.append("private", key="secret")
            log.append(None, key="secret")
            log.append("kept", key="other")
        for offsets in ([0, 1, 2], [1, 2], [2]):
            with opened(kind, tmp_path, clock, background=False, cleanup_policy="compact") as log:
                assert [record.offset for record in log] == offsets
            clock.advance(days=8)
            with opened(kind, tmp_path, clock, cleanup_policy="compact"):
                pass
        assert not has_secret(tmp_path)

    def test_but_not_an_unfinished_job(self, tmp_path, kind):
        clock = kstore.ManualClock()
        with opened(kind, tmp_path, clock, cleanup_policy="compact") as log:
            log.queue("mailer").close()
            log.append("first", key="k")
            log.append("second", key="k")
        clock.advance(days=8)
        for _ in range(2):
            with opened(kind, tmp_path, clock, cleanup_policy="compact") as log:
                assert [record.value for record in log] == [b"first", b"second"]

    def test_unless_the_program_does_the_background_work_itself(self, tmp_path, kind):
        clock = kstore.ManualClock()
        with opened(kind, tmp_path, clock, background=False) as log:
            log.extend(["secret", "kept"])
            log.delete_before(1)
            clock.advance(days=8)
        assert has_secret(tmp_path)


@pytest.fixture
def late_table(tmp_path, clock, no_background_thread):
    """Opens a compacted log that should have removed a deleted value a day ago."""

    def open_table():
        return kstore.Log.open(tmp_path / "table", clock=clock, cleanup_policy="compact")

    with open_table() as log:
        for key, value in (("a", "kept"), ("k", "secret"), ("k", None)):
            log.append(value, key=key)
    clock.advance(days=8)
    return open_table


def before_first_slice(monkeypatch, function):
    run, calls = CleaningWork.run, [function]

    def run_after_function(work):
        if calls:
            calls.pop()()
        run(work)

    monkeypatch.setattr(CleaningWork, "run", run_after_function)


def test_ctrl_c_ends_the_compaction_of_a_close_and_the_log_is_closed(tmp_path, late_table, monkeypatch):
    before_first_slice(monkeypatch, lambda: signal.raise_signal(signal.SIGINT))
    log = late_table()
    with pytest.raises(KeyboardInterrupt):
        log.close()
    assert log.is_closed
    assert has_secret(tmp_path / "table")
    late_table().close()
    assert not has_secret(tmp_path / "table")


def test_close_logs_that_it_could_not_remove_late_records(late_table, monkeypatch, caplog):
    def fail(*_):
        raise OSError("unreadable holds")

    log = late_table()
    monkeypatch.setattr(type(log._source.owner), "_has_late_records", fail)
    log.close()
    assert "failed to remove deleted records before closing: unreadable holds" in caplog.text


def test_close_takes_a_compaction_over_from_the_background_thread(tmp_path, late_table, monkeypatch, caplog):
    """That thread would wait for the lock of the handler, which `logging.shutdown` holds while it closes a log."""
    caplog.set_level(logging.INFO, "kstore")
    monkeypatch.setattr("kstore.embedded.tending.MAINTENANCE_INTERVAL_S", 0.01)
    has_begun, logs = threading.Event(), []

    def wait_for_close():
        has_begun.set()
        eventually(lambda: logs and logs[0]._source.owner._is_closing)

    before_first_slice(monkeypatch, wait_for_close)
    logs.append(late_table())
    logs[0]._source.owner.retain_soon()
    assert has_begun.wait(60)
    handler = logging.StreamHandler()

    def close_with_lock():
        with handler.lock:
            logs[0].close()

    monkeypatch.setattr(logging.getLogger("kstore"), "handlers", [handler])
    (closing := threading.Thread(target=close_with_lock, daemon=True)).start()
    closing.join(60)
    assert not closing.is_alive()
    assert not has_secret(tmp_path / "table")


def test_close_does_not_repeat_a_compaction_that_a_job_holds_back(late_table, clock, monkeypatch):
    with late_table() as log:
        log.compact()
        with log.queue("mailer") as queue:
            next(iter(queue)).accept()
    clock.advance(days=8)
    slices = []
    before_first_slice(monkeypatch, lambda: slices.append(1))
    late_table().close()
    assert not slices


def test_close_at_the_exit_removes_late_records(tmp_path, late_table, clock):
    program = f"""if True:
        import atexit, kstore
        clock = kstore.ManualClock({clock.now_ms()})
        atexit.register(kstore.Log.open({str(tmp_path / "table")!r}, clock=clock, cleanup_policy="compact").close)
    """
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert (done.stderr, has_secret(tmp_path / "table")) == ("", False)


def test_close_of_a_store_does_not_compact_the_topic_of_a_broker_without_a_time_limit(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Broker(tmp_path, clock=clock) as broker:
        broker.create("table", cleanup_policy="compact", segment_ms=DAY, max_compaction_lag_ms=2**63 - 1)
        for value in ("first", "second"):
            broker.log("table").append(value, key="k")
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.create("t")
        store.log("t").extend(["secret"])
        store.log("t").append("kept")
        store.log("t").delete_before(1)
        clock.advance(days=8)
    assert not has_secret(tmp_path)
    with kstore.LogStore.open(tmp_path, readonly=True) as store:
        assert [record.value for record in store.log("table")] == [b"first", b"second"]


def test_empty_log_is_not_from_the_future_of_a_manual_clock(tmp_path, caplog):
    kstore.Log.open(tmp_path, clock=kstore.ManualClock(), retention_ms=DAY).close()
    assert not caplog.text


def test_async_close_does_retention(tmp_path, clock):
    async def main():
        await (await kstore.AsyncLog.open(tmp_path, clock=clock, retention_ms=DAY)).close()

    asyncio.run(main())
    assert not has_secret(tmp_path)


def test_program_without_the_options_deletes_nothing(tmp_path, clock):
    for kind in (kstore.Log, kstore.LogStore):
        with kind.open(tmp_path, clock=clock) as opened:
            opened.tend()
        assert has_secret(tmp_path)


@pytest.mark.parametrize("how", ["retention", "delete_before", "delete"])
def test_store_frees_all_partitions(tmp_path, how):
    clock = kstore.ManualClock()
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.create("t", partitions=40, retention_ms=DAY if how == "retention" else -1)
        for number in range(40):
            store.log("t", number).append("secret")
            if how == "delete_before":
                store.log("t", number).delete_before(1)
        if how == "delete":
            store.delete("t")
    clock.advance(days=10)
    kstore.LogStore.open(tmp_path, clock=clock).close()
    assert not has_secret(tmp_path)


def test_store_keeps_a_topic_that_its_broker_compacts_by_default(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Broker(tmp_path, clock=clock, config={"log.cleanup.policy": "compact"}) as broker:
        broker.create("t", retention_ms=DAY)
        broker.log("t").append("secret", key="k")
        broker.log("t").compact()
    clock.advance(days=10)
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.tend()
    assert has_secret(tmp_path)


def test_store_applies_retention_only_to_a_topic_that_names_its_policy(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Broker(tmp_path, clock=clock, config={"log.cleanup.policy": "compact"}) as broker:
        broker.create("t", retention_ms=DAY)
        broker.log("t").append("secret", key="k")
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        clock.advance(days=10)
        store.tend()
    assert has_secret(tmp_path)
    (tmp_path / ".kstore_keep").touch()  # as earlier releases left it
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        with pytest.raises(kstore.InvalidConfigError, match="also pass cleanup_policy"):
            store.configure("t", retention_ms=DAY)
        store.configure("t", cleanup_policy="delete")
    assert not has_secret(tmp_path)


def test_broker_keeps_its_interval(tmp_path):
    with kstore.Broker(tmp_path, clock=kstore.ManualClock()) as broker:
        broker.log("t").append("secret", timestamp_ms=broker.clock.now_ms() - 30 * DAY)
        broker.tend()
    kstore.LogStore.open(tmp_path).close()
    assert has_secret(tmp_path)


def test_delete_before_survives_a_kill(tmp_path):
    log = kstore.Log.open(tmp_path, background=False)
    log.extend(["a", "b", "c"])
    log.delete_before(2)
    log._source.host.abandon()
    with kstore.Log.open(tmp_path) as log:
        assert [record.value for record in log] == [b"c"]
