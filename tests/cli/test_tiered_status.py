"""What the status, the console's figures and the metrics show of a tiered topic."""

import re

import pytest

from kstore.cli.clients.pool import Pool
from kstore.cli.figures.monitor import Monitor
from kstore.clock import ManualClock
from kstore.server.remote import figures, reader, store_calls
from tests.fix_broker import batch
from tests.fix_metrics import collect
from tests.fix_tiered import value_of
from tests.judge.java import wait_until

SIZE = len(batch(value_of(0)))


@pytest.fixture
def status(kstore, tiered):
    tiered.clock = ManualClock(1000)
    tiered.create().fill(23).settle()
    return lambda *options: kstore("cluster", "status", "-b", f"127.0.0.1:{tiered.broker.port}", *options)


def metric(tiered, suffix):
    families = tiered.broker.call(lambda app: collect(app.context, app.listeners))
    return max(sample.value for each in families for sample in each.samples if sample.name.endswith(suffix))


def test_local_and_archived_bytes_are_shown(status, tiered):
    assert re.search(r"TIERED TOPIC +PARTITIONS +LOCAL +ARCHIVED +TO UPLOAD\nt +1 +513 B +3.3 KiB +0 B", status().out)
    assert (metric(tiered, "remotelogsizebytes"), metric(tiered, "remote_local_bytes")) == (20 * SIZE, 3 * SIZE)
    with Pool(f"127.0.0.1:{tiered.broker.port}", 30) as pool:
        (monitor := Monitor(pool)).refresh()
    assert {"records": 23, "size": 3 * SIZE, "archived": 20 * SIZE}.items() <= monitor.figures.topics["t"].items()


def test_outage_is_reported_until_the_uploads_resume(status, tiered):
    tiered.store.go_down()
    tiered.fill(10).settle().clock.advance(seconds=700)
    assert re.search(r"Remote storage fails: t-0 on broker \d+; since .*the store is down", status().out)
    names = "remotecopylagbytes", "upload_delay_seconds", "remote_failing_partitions"
    assert [metric(tiered, each) for each in names] == [10 * SIZE, 700, 1]
    tiered.store.heal()
    assert [metric(tiered.settle(), each) for each in names] == [0, 0, 0]
    assert status("--json").rows[0]["problems"] == []


def test_slow_uploads_are_reported(status, tiered):
    tiered.store.holds = lambda method, key: method == "write"
    tiered.fill(5).clock.advance(seconds=700)
    assert "Uploads behind: t-0" in status().out


def test_damage_is_reported_with_its_object(status, tiered):
    (path := tiered.objects[0]).unlink()
    tiered.fetch(0)
    assert re.search(rf"Archive damaged: t-0 .*{path.name}: the object is missing", status().out)
    assert metric(tiered, "kstore_remote_alarms") == 1


def test_outage_that_only_a_consumer_meets_is_reported(status, tiered, monkeypatch):
    monkeypatch.setattr(figures, "FAILING_AFTER_MS", 0)
    monkeypatch.setattr(reader, "PROTECTED_S", 600)
    tiered.store.go_down()
    tiered.fetch(0)
    assert "Remote storage fails: t-0" in status().out


def test_topic_is_described_while_its_new_leader_lacks_the_store(kstore, tiered):
    tiered.create().fill(13).settle().store.go_down()
    ran = kstore("topics", "describe", "t", "-b", f"127.0.0.1:{tiered.start().broker.port}")
    assert (ran.status, "remote.storage.enable=true" in ran.out, "needs the remote storage" in ran.err) == (
        1,
        True,
        True,
    )


def test_backup_says_that_it_lacks_the_archives(kstore, tiered, tmp_path):
    assert "not their archives" in kstore("log", "backup", tiered.create().settle().directory, tmp_path / "copy").out


def test_emptying_during_an_outage_names_the_store(kstore, tiered):
    tiered.create().fill(13).settle().store.go_down()
    assert "remote storage has failed" in kstore("topics", "empty", "t", "-b", f"127.0.0.1:{tiered.broker.port}").err


def test_store_that_hangs_without_an_error_is_reported(status, tiered, monkeypatch, caplog):
    monkeypatch.setattr(figures, "FAILING_AFTER_MS", 0)
    tiered.store.holds = lambda method, key: True
    tiered.client.fetch("t", 0)
    wait_until(lambda: tiered.store.calls["held"], timeout=30, what="a download")
    monkeypatch.setattr(store_calls, "HUNG_AFTER_S", 0)
    wait_until(lambda: "has not responded" in caplog.text, timeout=30, what="the warning")
    assert re.search(r"Remote storage fails: t-0 .* has not responded for \d+ s", status().out)
    tiered.store.resume.set()
    wait_until(lambda: not metric(tiered, "remote_failing_partitions"), timeout=30, what="the end of the hang")


def test_released_timestamp_from_the_future_is_reported(tiered, caplog):
    tiered.clock = ManualClock(1000)
    tiered.create(retention_ms="5000").client.produce("t", batch(value_of(0), timestamp=1_000_000))
    assert tiered.fill(10).settle().local_start == 10
    assert metric(tiered, "future_timestamp_segments") == 1
    assert caplog.text.count("from the future in the archive, timestamp=1000000") == 1
    tiered.delete_records(5)
    assert metric(tiered, "future_timestamp_segments") == 0
