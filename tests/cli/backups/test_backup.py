"""`kstore cluster backup`, and the standalone brokers that are restored from its points."""

import json
import shutil
from itertools import product

import pytest

import kstore as library
from kstore.cli.backups import leaders, partition_copy, source, tending
from kstore.cli.exports import reading
from kstore.log.file_table import BACKUP_FILE
from kstore.operations.backups.points import lease, running
from tests.cli.exports.sites import WITH_ACLS, numbered, saved
from tests.cli.exports.test_kafka import SHARE_STATE, populate
from tests.embedded.logs import flip
from tests.fix_tiered import NEVER_ROLLS_BY_AGE, TIERED
from tests.judge import tiered_kafka
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until

HOUR_MS = 3_600_000
SMALL = WITH_ACLS | {"offsets.topic.num.partitions": "2", "share.coordinator.state.topic.num.partitions": "2"}


@pytest.fixture
def old(start):
    return start(SMALL)


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(running, "SystemClock", lambda: clock)
    return (clock := library.ManualClock())


@pytest.fixture
def served(site_at, stack, tmp_path):
    """A broker whose logs the test can reach."""

    def serve(name="source", **config):
        broker = stack.enter_context(library.Broker(tmp_path / name, config=SMALL | config))
        site = site_at(broker.bootstrap_servers)
        site.broker = broker
        return site

    return serve


def bounds(site, topic):
    return [each[:2] for each in site.ask(reading.read_offsets, [topic])[topic]]


def definitions(site, directory):
    site.run("cluster export", directory)
    export = saved(directory)
    topics = {name: (each["id"], each["end_offsets"]) for name, each in export["topics"].items()}
    return topics, export["cluster_id"], export["groups"], export["acls"], export["quotas"]


def check_everything(scene, old):
    populate(old, "shop", message_timestamp_after_max_ms=2**60)
    scene.back_up(old)
    new = scene.restore()
    assert "not restored: the passwords of the users: shop" in new.output
    assert new.read("shop", 1) == old.read("shop", 1)
    assert new.offsets("shop", "shop") == new.offsets("shop-workers", "shop") == [0, 3]
    assert new.settings("shop").items() >= old.settings("shop").items()
    assert definitions(new, "new") == definitions(old, "old")


def test_point_has_records_offsets_settings_groups_acls_and_quotas(scene, old):
    check_everything(scene, old)


@pytest.mark.kafka
@pytest.mark.extended
def test_kafka_moves_to_kstore(scene, start_kafka, site_at):
    check_everything(scene, site_at(start_kafka(KAFKA_4, overrides=SMALL | SHARE_STATE).bootstrap))


@pytest.mark.kafka
@pytest.mark.slow
def test_archived_records_of_kafka_are_fetched(scene, start_kafka, site_at, tmp_path):
    kafka = start_kafka(tiered_kafka.VERSION, overrides=tiered_kafka.kafka_settings(tmp_path / "archive"))
    (old := site_at(kafka.bootstrap)).create(
        "t", 2, remote_storage_enable="true", segment_bytes=1 << 20, local_retention_bytes=1, retention_ms=-1
    )
    records = [(1000 + number, None, bytes(600_000), []) for number in range(4)]
    for partition, record in product(range(2), records):
        old.write("t", [record], partition)
    first_segments = [kafka.partition_directory("t", each) / f"{0:020}.log" for each in range(2)]
    wait_until(lambda: not any(each.exists() for each in first_segments), timeout=120, what="the release")
    scene.back_up(old)
    new = scene.restore()
    assert (new.topics, new.read("t"), new.read("t", 1)) == ({"t": 2}, records, records)
    assert "remote.storage.enable" not in new.settings("t")


def test_later_runs_send_only_what_is_new_and_follow_the_topics(scene, old):
    for name in ("kept", "deleted", "recreated"):
        old.create(name, 1 if name == "kept" else 2)
        old.write(name, numbered(100))
    scene.back_up(old)
    assert json.loads(scene.back_up(old, "--json").out)["copied_bytes"] == 0
    assert scene.history.sequences() == [1]
    old.write("kept", numbered(2, 100))
    assert json.loads(scene.back_up(old, "--json").out)["copied_bytes"] < 400
    old.run("topics delete deleted recreated")
    for name in ("recreated", "new"):
        old.create(name)
        old.write(name, numbered(3, 7))
    old.run("topics empty kept --until 50")
    scene.back_up(old)
    new = scene.restore()
    assert new.topics == {"kept": 1, "recreated": 1, "new": 1}
    assert all((new.read(name), bounds(new, name)) == (old.read(name), bounds(old, name)) for name in new.topics)
    assert scene.restore("--point", "1").read("deleted") == numbered(100)


def test_records_that_expire_unread_are_reported(scene, old, caplog):
    old.create("t")
    old.write("t", numbered(3))
    scene.back_up(old)
    for first in (3, 6):
        old.write("t", numbered(3, first))
    old.run("topics empty t --until 6")
    scene.back_up(old)
    assert "t-0: the source has deleted the offsets 3 to 5" in caplog.text
    assert "before they were read, or has lost: t-0 (3)" in scene.command("log", "points", scene.address).out
    assert (new := scene.restore()).read("t") == numbered(3, 6)
    assert "t-0 (3)" in new.output


def test_deleted_and_compacted_values_leave_the_store(scene, served, clock):
    old = served()
    old.broker.create("table", cleanup_policy="compact", segment_bytes=1000)
    old.broker.create("events")
    table, events = old.broker.log("table"), old.broker.log("events")
    for log in (table, events):
        log.append("a secret", key="key")
        log.append("stays", key="other")
    scene.back_up(old)
    for _ in range(30):
        table.append("a later value", key="key")
    table.compact()
    events.delete_before(1)
    for hours in range(0, 48, 3):
        clock.advance(3 * HOUR_MS)
        scene.back_up(old)
        assert hours > 18 or scene.contains(b"a secret")
    assert not scene.contains(b"a secret")
    new = scene.restore()
    assert (list(new.broker.log("table")), list(new.broker.log("events"))) == (list(table), list(events))
    clock.advance(13 * HOUR_MS)
    assert json.loads(scene.back_up(old, "--json").out)["copied_bytes"] < table.size_in_bytes + 2000


def test_compacted_copy_does_not_outgrow_its_source(scene, served, monkeypatch):
    monkeypatch.setattr(tending, "SMALL_COPY_BYTES", 0)
    monkeypatch.setattr(tending, "LEAST_BUDGET_BYTES", 0)  # A single run leaves nothing for later.
    (old := served()).broker.create("table", cleanup_policy="compact", segment_bytes=1000)
    table = old.broker.log("table")
    for _ in range(6):
        for _ in range(30):
            table.append(bytes(100), key="key")
        scene.back_up(old)
        table.append(bytes(900), key="last")
        table.compact()
    scene.back_up(old)
    assert (
        sum(each.size for name, each in scene.state.files.items() if name.startswith("table-0/"))
        < 3 * table.size_in_bytes
    )
    assert dict(scene.restore().broker.log("table").table()) == dict(table.table())


def test_tombstone_that_is_removed_during_a_pause_does_not_bring_its_value_back(scene, served, clock):
    (old := served()).broker.create("table", cleanup_policy="compact", segment_bytes=300, delete_retention_ms=0)
    table = old.broker.log("table")
    table.append("deleted", key="key")
    scene.back_up(old)
    table.append(None, key="key")

    def is_removed():
        table.append(bytes(150), key="other")
        table.compact()
        return all(each.key != b"key" for each in table)

    wait_until(is_removed, timeout=60, what="the removal of the tombstone")
    clock.advance(1000)
    scene.back_up(old)
    assert list(scene.restore().broker.log("table")) == list(table)


@pytest.mark.parametrize("is_in_source", [True, False])
def test_small_extents_are_merged_from_the_source_or_else_from_the_store(scene, old, monkeypatch, is_in_source):
    monkeypatch.setattr(tending, "LIMITS", tending.LIMITS._replace(run_extents=4))
    monkeypatch.setattr(partition_copy, "SEGMENT_BYTES", 3000)
    if not is_in_source:
        monkeypatch.setattr(tending, "read_ranges", lambda *_: ())
    old.create("t")
    for first in range(0, 60, 5):
        old.write("t", numbered(5, first))
        scene.back_up(old)
    assert sum(len(each.extents) for name, each in scene.state.files.items() if name.startswith("t-0/0")) <= 4
    assert scene.restore().read("t") == numbered(60)


def test_damaged_and_missing_packs_are_fetched_again(scene, old):
    old.create("t")
    for first in range(0, 9, 3):
        old.write("t", numbered(3, first))
        scene.back_up(old)
    first, second, _ = sorted(scene.bucket.glob("data/0*"))
    first.unlink()
    flip(second, 100)
    scene.back_up(old)
    assert scene.restore().read("t") == numbered(9)


def test_first_copy_saves_its_progress(scene, old, monkeypatch):
    monkeypatch.setattr(source, "SAVE_S", 0)
    old.create("t", 2)
    for partition in range(2):
        old.write("t", numbered(50), partition)
    scene.back_up(old)
    history = scene.history
    assert [history.read_header(each).incomplete_points for each in history.sequences()] == [1, 2, 0]
    assert scene.restore().read("t", 1) == numbered(50)


def test_lost_tail_is_reported_until_it_is_accepted(scene, served, tmp_path):
    (old := served()).create("t")
    old.create("other")
    old.write("t", numbered(3))
    library.backup(tmp_path / "source", tmp_path / "earlier")
    old.write("t", numbered(3, 3))
    scene.back_up(old)
    port = old.broker.port
    old.broker.close()
    shutil.copytree(tmp_path / "earlier", tmp_path / "returned", ignore=shutil.ignore_patterns(BACKUP_FILE))
    old = served("returned", listeners=f"PLAINTEXT://127.0.0.1:{port}")
    old.write("t", numbered(5, 100))
    old.write("other", numbered(2))
    for _ in range(2):
        assert "t-0 is behind (the source has lost records: offsets 3 to 5" in scene.back_up(old, status=1).err
    assert scene.command("log", "points", scene.address).status == 1
    new = scene.restore("--incomplete")
    assert (new.read("t"), new.read("other")) == (numbered(6), numbered(2))
    scene.back_up(old, "--accept-loss")
    assert scene.restore().read("t") == old.read("t")


def test_leader_of_an_earlier_epoch_with_a_longer_log_is_a_loss(scene, old, monkeypatch):
    def answer_for_earlier_epoch(self, keys, results, *arguments):
        for each in results.values():
            if hasattr(each, "end_offset"):
                each.leader_epoch -= 1
        return answers(self, keys, results, *arguments)

    old.create("t")
    old.write("t", numbered(3))
    scene.back_up(old)
    answers = leaders.Leaders._answers
    monkeypatch.setattr(leaders.Leaders, "_answers", answer_for_earlier_epoch)
    assert "the source has lost records" in scene.back_up(old, status=1).err


def test_partition_whose_records_keep_expiring_first_does_not_stop_the_others(scene, old, monkeypatch):
    def fetch_too_late(self, offsets, max_bytes):
        return fetch(self, offsets, max_bytes) | {key: None for key in offsets if key[0] == "fast"}

    for name in ("fast", "t"):
        old.create(name)
        old.write(name, numbered(3))
    fetch = leaders.Leaders.fetch
    monkeypatch.setattr(leaders.Leaders, "fetch", fetch_too_late)
    assert "fast-0 is behind (records keep being deleted" in scene.back_up(old, status=1).err
    assert scene.restore("--topic", "t").read("t") == numbered(3)


def test_partition_without_a_leader_does_not_stop_the_others(scene, start, monkeypatch):
    monkeypatch.setattr(leaders, "PATIENCE_S", 0.5)
    old = start({}, 3)
    old.create("t", 3)
    scene.back_up(old)
    for partition in range(3):
        old.write("t", numbered(3), partition)
    stopped = next(each for each in old.brokers.brokers if each != old.brokers.controller)
    (behind,) = (number for number in range(3) if old.brokers.leader("t", number) == stopped)
    old.brokers.faults.stop_broker(stopped)
    assert f"t-{behind} is behind" in scene.back_up(old, status=1).err
    new = scene.restore("--incomplete")
    assert [len(new.read("t", each)) for each in range(3)] == [0 if each == behind else 3 for each in range(3)]


def test_missing_permissions_are_reported(scene, start):
    old = start(SMALL | {"super.users": "User:other", "allow.everyone.if.no.acl.found": "true"})
    old.create("t")
    old.write("t", numbered(1))
    old.run("acls add --user ANONYMOUS --operation Describe --operation DescribeConfigs --topic t")
    assert "t-0 is behind (this user lacks the permission Read" in scene.back_up(old, status=1).err
    old.run("acls add --user alice --operation Read --topic hidden")
    assert "may not describe hidden" in scene.back_up(old, status=1).err


def test_restored_copy_needs_a_prefix_of_its_own(scene, old):
    for name in ("orders", "payments"):
        old.create(name)
        old.write(name, numbered(3))
    scene.back_up(old)
    copy = scene.restore("--topic", "orders")
    assert "name a new prefix" in scene.back_up(copy, status=1).err
    assert scene.history.sequences() == [1]
    copy.run("cluster backup", f"{scene.address}-of-copy")


def test_cluster_that_has_lost_its_disks_does_not_displace_its_points(scene, served, tmp_path):
    (old := served()).create("t")
    old.write("t", numbered(3))
    scene.back_up(old)
    (tmp_path / "wiped").mkdir()
    shutil.copy(tmp_path / "source" / "meta.properties", tmp_path / "wiped")
    (wiped := served("wiped")).create("t")
    assert "lacks all topics" in scene.back_up(wiped, status=1).err
    assert scene.restore().read("t") == numbered(3)
    scene.back_up(wiped, "--accept-loss")
    assert scene.restore().read("t") == []


def test_restored_broker_takes_the_backup_over_from_its_cluster(scene, old, monkeypatch):
    monkeypatch.setattr(lease, "WATCH_S", 0)
    old.create("t")
    old.write("t", numbered(100))
    scene.back_up(old)
    (new := scene.restore("--take-over")).write("t", numbered(1, 100))
    assert library.backup(new.path, scene.address).copied_bytes < 5000
    assert "name a new prefix" in scene.back_up(old, status=1).err
    assert scene.restore().read("t") == numbered(101)


def test_tiered_topic_has_only_its_local_records_and_needs_an_adoption(scene, served, tmp_path):
    store = {"remote.log.storage.system.enable": "true", "rsm.config.url": f"file://{tmp_path}/archive"}
    old = served(**store, **{"remote.log.manager.task.interval.ms": "50", "log.retention.check.interval.ms": "50"})
    old.run("remote init", store["rsm.config.url"])
    old.create("t", **TIERED | NEVER_ROLLS_BY_AGE | {"local_retention_bytes": 1})
    for first in range(0, 40, 2):
        old.write("t", numbered(2, first))
    first_segment = tmp_path / "source/t-0" / f"{0:020}.log"
    wait_until(lambda: not first_segment.exists(), timeout=60, what="the release")
    scene.back_up(old)
    ran = scene.command("log", "restore", scene.address, "restored")
    assert "kstore remote adopt" in ran.out
    assert "not restored" not in ran.out
    assert 0 < scene.state.logs["t-0"].start_offset < 40
