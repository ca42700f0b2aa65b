"""What the status, the console's figures and the metrics show of a tiered topic."""

import re

import pytest

from kstore.cli.clients.pool import Pool
from kstore.cli.console.browsing import locate
from kstore.cli.inspection.archives import archive_rows, by_cause
from kstore.cli.inspection.monitor import Monitor
from kstore.clock import ManualClock
from kstore.protocol.messages.describe_cluster import DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind
from kstore.server.remote import claiming, figures, reader, store_calls
from tests.fix_broker import batch
from tests.fix_metrics import collect
from tests.fix_tiered import TIERED, value_of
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
    assert metric(tiered, "unarchived_bytes") == 3 * SIZE
    tiered.clock.advance(seconds=600)
    titles = "TIERED TOPIC +PARTITIONS +LOCAL +ARCHIVED +TO UPLOAD +NOT ARCHIVED +OLDEST"
    assert re.search(rf"{titles}\nt +1 +513 B +3.3 KiB +0 B +513 B +10 min", status().out)
    assert metric(tiered, "unarchived_age_seconds") == 600
    assert (metric(tiered, "remotelogsizebytes"), metric(tiered, "remote_local_bytes")) == (20 * SIZE, 3 * SIZE)
    with Pool(f"127.0.0.1:{tiered.broker.port}", 30) as pool:
        (monitor := Monitor(pool)).refresh()
    assert {"records": 23, "size": 3 * SIZE, "archived": 20 * SIZE}.items() <= monitor.figures.topics["t"].items()
    for row in (monitor.figures.topics["t"], *status("--json").rows[0]["tiered_topics"]):
        assert (row["unarchived"], row["unarchived_age_ms"]) == (3 * SIZE, 600_000)


def test_leader_of_an_earlier_release_makes_only_the_unarchived_part_unknown():
    kind = DescribeClusterResponse.PartitionArchive
    (row,) = archive_rows({("t", 0): kind(waiting_bytes=1), ("t", 1): kind(unarchived_bytes=5, unarchived_age_ms=5)})
    assert (row["waiting"], row["unarchived"], row["unarchived_age_ms"]) == (1, None, None)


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


def test_outage_is_one_problem_that_fails_the_status_but_allows_a_restart(status, tiered):
    tiered.client.create_topic("u", 2, **TIERED)
    tiered.store.go_down()
    tiered.start().settle().clock.advance(seconds=700)
    ran = status("--json")
    (problem,) = ran.rows[0]["problems"]
    assert (ran.status, problem["partitions"]) == (3, [["t", 0], ["u", 0], ["u", 1]])
    waited = status("--wait", "5")
    assert (waited.status, "remote storage has a problem" in waited.err) == (0, True)
    assert status("--wait", "0", "--json").status == 0  # as the playbooks ask


def test_problems_with_different_causes_stay_apart():
    def row(index, action, reason):
        detail = f"cannot {action} s3://bucket/cluster/t.a-b_c/{index}/file{index}: {reason}"
        same = {"kind": ProblemKind.FAILING_STORE, "topic": "t", "unreadable": False, "since": None, "left_out": 0}
        return same | {"partition": index, "brokers": [index], "place": f"t-{index}", "detail": detail}

    rows = by_cause([row(1, "read", "no response"), row(2, "write", "no response"), row(3, "read", "403 Forbidden")])
    assert [(each["place"], each["brokers"]) for each in rows] == [("2 partitions of t", [1, 2]), ("t-3", [3])]


@pytest.fixture
def in_outage(kstore, tiered, monkeypatch):
    """Runs a command after a restart without the store. The tail holds 10 to 12, and the group `g` is at 11."""

    def run(*words):
        return kstore(*words, "-b", f"127.0.0.1:{tiered.broker.port}")

    monkeypatch.setattr(claiming, "HOLD_S", 0)
    tiered.create(2).fill(13).settle()
    assert run("groups", "reset-offsets", "g", "--topic", "t", "--to", "11", "--execute").status == 0
    tiered.store.go_down()
    tiered.start()
    wait_until(lambda: tiered.list_offset(-1) == (0, 13), timeout=30, what="the end of the hold")
    return run


def test_tools_show_ends_and_lags_without_the_first_offset(in_outage):
    ran = in_outage("topics", "describe", "t", "--json")
    offsets = [(each["first_offset"], each["end_offset"]) for each in ran.rows[0]["partitions"]]
    assert (ran.status, offsets[0], "remote storage" in ran.err) == (0, (None, 13), True)
    assert in_outage("topics", "list", "--json").rows[0]["records"] is None
    assert re.search(r"t +0 +11 +13 +2", in_outage("groups", "describe", "g").out)
    assert in_outage("groups", "list", "--json").rows[0]["lag"] == 2


def test_tail_is_consumed_without_the_first_offset(in_outage):
    for place, count in (("end", 0), ("11", 2), ("-3", 3)):
        ran = in_outage("consume", "t", f"--from={place}", "--exit-at-end")
        assert (ran.status, len(ran.out.splitlines())) == (0, count), ran


@pytest.mark.extended
def test_commands_that_need_the_first_offset_name_the_store(in_outage):
    reset = "groups", "reset-offsets", "g", "--topic", "t"
    for words in (
        (*reset, "--to=beginning"),
        (*reset, "--by=-5"),
        ("topics", "empty", "t"),
        ("consume", "t", "--timeout=2"),
    ):
        ran = in_outage(*words)
        assert (ran.status, "remote storage" in ran.err) == (1, True), ran
    assert in_outage(*reset, "--to=end").status == 0
    assert "deletes up to 10 records" in in_outage("topics", "alter", "t", "-c", "remote.storage.enable=false").err


def test_console_shows_the_tail_and_blames_no_leader(in_outage, tiered):
    with Pool(f"127.0.0.1:{tiered.broker.port}", 30) as pool:
        found = locate(pool, {"topic": "t", "partition": 0, "from": "beginning"})
    assert (found["ranges"], found["unreachable"], found["without_archive"]) == ([[0, 10, 13]], [], [0])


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
