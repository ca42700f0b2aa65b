"""Imports with a store. All brokers have the same cluster id, as containers do."""

import os
import shutil
import time
from itertools import count
from pathlib import Path

import pytest

from kstore.cli.admin.changes import commit_offsets
from kstore.cli.clients.pool import Pool
from kstore.cli.exports.execution import Execution
from kstore.cli.exports.reading import read_offsets
from kstore.client.stores.catalog import find_topic
from kstore.client.stores.directory import DirectoryStore
from kstore.common.times import timestamp_text
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest
from kstore.remote.restore_notes import RestoreNote
from kstore.server.config.environment.volume import DEFAULT_CLUSTER_ID
from tests.cli.exports.sites import EXPORT, IMPORT, PLAN, WITH_ACLS, edit, import_edited, numbered, saved
from tests.fix_tiered import NEVER_ROLLS_BY_AGE, TIERED
from tests.judge.java import wait_until

CHANGES = ("Create", "Alter", "IncrementalAlter", "Produce", "OffsetCommit")


@pytest.fixture
def store(tmp_path):
    return DirectoryStore(str(tmp_path / "store"))


@pytest.fixture
def start(site_at, start_broker, store, tmp_path):
    numbers = count()

    def start_site(cluster_id=DEFAULT_CLUSTER_ID):
        (directory := tmp_path / f"data-{next(numbers)}").mkdir()
        (directory / "meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id={cluster_id}\n")
        overrides = {"remote.log.storage.system.enable": "true", "rsm.config.url": store.address}
        broker = start_broker(directory, overrides=overrides | WITH_ACLS | {"offsets.topic.num.partitions": "1"})
        site = site_at(f"127.0.0.1:{broker.port}")
        site.broker, site.store = broker, f"--store={store.address}"
        site.run("remote init", store.address)
        return site

    return start_site


def settle(site):
    site.broker.run(lambda app: app.tasks.do_all_that_is_due())


def fill(site, topic, records, partition=0):
    """Five records fill a segment, and the last segment is not archived."""
    for record in records:
        site.write(topic, [record], partition)
    settle(site)


def create_tiered(site, topic, records=13, **settings):
    site.create(topic, **TIERED | NEVER_ROLLS_BY_AGE | settings)
    fill(site, topic, numbered(records))


def delete(site, store, topic):
    site.run("topics delete", topic)
    name = f"{topic}.{saved()['topics'][topic]['id']}"
    wait_until(lambda: find_topic(store, name).deleted_ms, timeout=60, what="the mark")


def test_groups_get_offsets_within_the_archive(old, new):
    create_tiered(old, "t")
    old.commit("ahead", "t", 12)
    old.commit("workers", "t", 12, is_shared=True)
    old.ask(commit_offsets, "within", {("t", 0): 7}, {("t", 0): "note"})
    old.run(EXPORT, "--records=t")
    assert saved()["topics"]["t"]["records"]["count"] == 13
    old.run("topics alter t --partitions 2")
    fill(old, "t", numbered(6), 1)
    output = new.run(IMPORT, new.store).out
    assert all(text in output for text in ("t-0 from 12 to 10", "t: 3 offsets lost (t-0 10..12)"))
    assert "saved records that it lacks are not replayed (t-0 10..12 in records-t-" in output
    assert "group within: continues t; starts t-1 at the first offset" in output
    assert (new.read("t"), new.read("t", 1)) == (numbered(10), numbered(5))
    assert [new.offsets(group, "t") for group in ("ahead", "workers", "within")] == [[10, 0], [10, 0], [7, 0]]
    commit = new.client.send(OffsetFetchRequest(group_id="within", topics=None), 7).topics[0].partitions[0]
    assert (commit.committed_leader_epoch, commit.metadata) == (-1, "note")


def test_offset_below_the_archive_is_raised_and_unarchived_partition_returns(old, new):
    create_tiered(old, "t", 5)
    old.commit("g", "t", 2)
    old.run(EXPORT)
    old.run("topics empty t:0")
    fill(old, "t", numbered(6, 5))
    edit(lambda export: export["topics"]["t"].update(first_offsets=[0, 0], end_offsets=[5, 4]))
    assert "(t-1 0..3)" in new.run(IMPORT, new.store).out
    assert new.offsets("g", "t") == [5, 0]


def test_records_written_between_two_runs_are_not_skipped(old, new, monkeypatch):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    create_tiered(old, "t")
    old.commit("g", "t", 13)
    old.run(EXPORT)
    new.create("t")
    with monkeypatch.context() as patch:
        patch.setattr("kstore.cli.exports.execution.commit_offsets", interrupt)
        new.run(IMPORT, new.store, status=130)
    for site in (old, new):
        fill(site, "t", numbered(11))
    assert "begun with --store" in new.run(IMPORT, status=1).err
    new.run(IMPORT, new.store)
    assert new.offsets("g", "t") == [10]


def test_later_archives_are_restored_and_unusable_ones_are_named(old, new, store):
    for name in ("deleted", "closed", "recreated"):
        create_tiered(old, name, 6)
        old.commit("g", name, 4)
    old.run(EXPORT)
    old.run("topics alter closed -c remote.storage.enable=false -c remote.log.delete.on.disable=true")
    for name in ("deleted", "recreated"):
        delete(old, store, name)
    for name in ("recreated", "later", "partial"):
        create_tiered(old, name)
    store.write(f"{find_topic(store, 'partial').folder}/restore.json", RestoreNote("x", {}, {}).encode())
    skipped = [line for line in new.run(IMPORT, new.store).out.splitlines() if line.startswith("skip")]
    reasons = ("turned off", "was deleted", "unfinished", "was deleted")
    assert all(reason in line for reason, line in zip(reasons, skipped, strict=True))
    assert [len(new.read(name)) for name in ("deleted", "closed", "recreated", "later")] == [0, 0, 10, 10]
    assert [new.offsets("g", name) for name in ("deleted", "closed", "recreated")] == [[0]] * 3
    assert "partial" not in new.topics
    assert "remote.storage.enable" not in new.settings("closed")


def test_copies_and_earlier_generations_are_not_restored(old, start):
    create_tiered(old, "t")
    old.run(EXPORT)
    create_tiered(old, "later")
    for second in (start(), start()):
        second.run(IMPORT, second.store)
    second.run("topics delete later")
    fill(second, "t", numbered(6, 10))
    shutil.rmtree("saved")
    second.run(EXPORT)
    third = start()
    wait_until(lambda: "was deleted" in third.run(PLAN, third.store).out, timeout=60, what="the mark")
    third.run(IMPORT, third.store)
    assert third.read("t") == numbered(15)
    assert "later" not in third.topics


def test_archive_of_a_discarded_cluster_does_not_displace_saved_records(start):
    create_tiered(discarded := start(), "t")
    discarded.broker.stop()
    for path in Path("store").rglob("*"):
        os.utime(path, (0, path.stat().st_mtime - 60))
    old, new = start(), start()
    old.create("t")
    old.write("t", numbered(2, 50))
    old.run(EXPORT, "--records=t")
    assert "older than the export" in new.run(IMPORT, new.store).out
    assert new.read("t") == numbered(2, 50)


def test_earlier_archive_in_a_copied_store_does_not_displace_saved_records(old, new, start, store):
    create_tiered(discarded := start(), "t")
    discarded.broker.stop()
    old.create("t")
    old.write("t", numbered(2, 50))
    old.run(EXPORT, "--records=t")
    old.run("cluster export bare")
    for path in Path("store").rglob("*"):
        os.utime(path)
    assert "may belong to an earlier cluster" in new.run("cluster import bare", new.store).out
    archive_id = find_topic(store, "t").full_name.removeprefix("t.")
    assert f'add "{archive_id}"' in new.run(IMPORT, new.store, status=1).err
    assert not new.topics
    edit(lambda export: export.update(ignored_archives=[archive_id]))
    new.run(IMPORT, new.store)
    assert new.read("t") == numbered(2, 50)


def test_archive_with_newer_records_displaces_the_saved_ones(old, new):
    old.create("t")
    old.write("t", numbered(2, 50))
    old.run(EXPORT, "--records=t")
    old.run("topics delete t")
    create_tiered(old, "t", 0)
    fill(old, "t", records := numbered(6, round(1000 * time.time())))
    output = new.run(IMPORT, new.store).out
    assert ("earlier cluster" in output, "its 2 saved records" in output) == (False, True)
    assert new.read("t") == records[:5]


def test_last_lines_name_a_later_archive_that_a_wrong_clock_hides(old, new):
    old.run(EXPORT)
    edit(lambda export: export.update(exported_at=timestamp_text(round(1000 * (time.time() + 3600)))))
    create_tiered(old, "later")
    for _ in range(2):
        assert "the archive later." in new.run(IMPORT, new.store).out.partition("not come back")[2]


def test_last_lines_name_a_later_archive_if_the_saved_one_has_no_deletion_mark(old, new, store):
    create_tiered(old, "t")
    old.run(EXPORT)
    delete(old, store, "t")
    create_tiered(old, "t", 6)
    old.broker.stop()
    shutil.rmtree(Path("store", DEFAULT_CLUSTER_ID, "deleted"))
    assert "another archive of that name" in new.run(IMPORT, new.store).out.partition("not come back")[2]


def test_copy_of_a_rehearsal_does_not_bring_a_deleted_topic_back(old, new, start, store):
    create_tiered(old, "t")
    old.run(EXPORT, "--records=t")
    (rehearsal := start()).run(IMPORT, old.store)
    assert "has grown" not in new.run(PLAN, new.store).out
    fill(rehearsal, "t", numbered(6))
    assert "has grown" in new.run(PLAN, new.store).out.partition("not come back")[2]
    delete(old, store, "t")
    assert "another import" in new.run(IMPORT, new.store).out
    assert new.read("t") == []


def test_closed_archive_does_not_hide_that_of_the_recreated_topic(old, new, store):
    create_tiered(old, "t")
    old.run(EXPORT)
    old.run("topics alter t -c remote.storage.enable=false -c remote.log.delete.on.disable=true")
    settle(old)
    delete(old, store, "t")
    create_tiered(old, "t", 6)
    old.broker.stop()
    shutil.rmtree(Path("store", DEFAULT_CLUSTER_ID, "deleted"))
    new.run(IMPORT, new.store)
    assert new.read("t") == numbered(5)


def test_message_size_is_not_lowered(old, new):
    old.run("cluster config --set message.max.bytes=2000000")
    create_tiered(old, "t")
    old.run(EXPORT)
    old.run("topics alter t -c max.message.bytes=3000000")
    fill(old, "t", numbered(5))
    create_tiered(old, "later")
    assert "later: the offsets of its groups" in new.run(IMPORT, new.store).out
    assert [new.settings(name)["max.message.bytes"] for name in ("t", "later")] == ["3000000", "2000000"]


def test_saved_records_take_the_place_of_an_empty_archive(old, new):
    create_tiered(old, "t", 3)
    old.run(EXPORT, "--records=t")
    new.run(IMPORT, new.store)
    assert (new.read("t"), new.settings("t")["remote.storage.enable"]) == (numbered(3), "true")


def test_later_topic_returns_despite_new_defaults_and_a_lost_partition(old, new, store):
    old.run(EXPORT)
    create_tiered(old, "t", partitions=2, retention_ms=2**50)
    old.broker.stop()
    shutil.rmtree(Path("store", find_topic(store, "t").folder, "1"))
    new.run(f"cluster config --set log.retention.ms=-1 --set log.local.retention.ms={2**51}")
    assert "t-1: all records, because it has no archive" in new.run(IMPORT, new.store).out
    assert new.read("t") == numbered(10)


def test_longer_retention_wins(old, new):
    create_tiered(old, "t", retention_bytes=50_000)
    old.run(EXPORT)
    edit(lambda export: export["topics"]["t"]["settings"].update({"retention.ms": "5", "retention.bytes": "90000"}))
    assert "expire" not in new.run(IMPORT, new.store).out
    assert new.settings("t").items() >= {"retention.ms": "-1", "retention.bytes": "90000"}.items()


def test_group_does_not_start_at_records_that_have_expired(old, new, store, monkeypatch):
    def place_after_retention(execution):
        wait_until(lambda: new.ask(read_offsets, ["t"])["t"][0].first_offset == 10, timeout=60, what="retention")
        return place_groups(execution)

    place_groups = Execution._place_groups
    monkeypatch.setattr(Execution, "_place_groups", place_after_retention)
    create_tiered(old, "t")
    old.commit("g", "t", 2)
    old.run(EXPORT)
    old.broker.stop()
    manifest, version = (files := find_topic(store, "t").files(0)).read_manifest()
    files.swap(manifest._replace(config={**manifest.config, "retention.ms": "9"}), version)
    edit(lambda export: export["topics"]["t"]["settings"].update({"retention.ms": "5"}))
    assert "expire at once, because they are older than retention.ms=9" in new.run(IMPORT, new.store).out
    assert new.offsets("g", "t") == [10]


def test_tiered_topic_becomes_ordinary_without_the_store(old, new):
    create_tiered(old, "t")
    old.run(EXPORT, "--records=t")
    assert "becomes an ordinary topic" in new.run(IMPORT).out
    assert new.read("t") == numbered(13)
    assert new.settings("t")["segment.bytes"] == TIERED["segment_bytes"]
    assert not [key for key in new.settings("t") if key.startswith(("remote.", "local."))]
    assert "without --store" in new.run(IMPORT, new.store, status=1).err


def test_repeated_import_with_the_store_fills_a_topic_that_is_still_empty(old, new):
    create_tiered(old, "t")
    old.commit("g", "t", 7)
    old.run(EXPORT)
    new.run(IMPORT)
    new.run(IMPORT, new.store)
    assert (new.read("t"), new.offsets("g", "t")) == (numbered(10), [7])


def test_repeated_import_needs_the_store_only_for_what_is_missing(old, new, store):
    create_tiered(old, "t")
    old.create("table")
    old.run(EXPORT)
    old.broker.stop()
    folder = Path("store", find_topic(store, "t").folder)
    import_edited(new, lambda export: export["topics"].pop("table"), new.store)
    next(folder.rglob("0000*")).unlink()
    assert "begun with --store" in new.run(IMPORT, status=1).err
    new.run(IMPORT, new.store)
    assert "table" in new.topics
    assert "nothing was changed" in new.run(IMPORT).out


@pytest.mark.parametrize("has_store", [True, False])
def test_exported_cluster_keeps_its_tiered_topics(old, has_store):
    create_tiered(old, "t")
    create_tiered(old, "empty", 0)
    old.create("table")
    old.write("table", numbered(3))
    old.commit("g", "t", 7)
    old.run(EXPORT, "--records=t,table")
    old.run("topics delete table")
    old.run("groups delete g")
    before = [old.settings(name) for name in ("t", "empty")]
    old.run(IMPORT, *([old.store] if has_store else []))
    assert (old.read("t"), old.read("table"), old.offsets("g", "t")) == (numbered(13), numbered(3), [7])
    assert [old.settings(name) for name in ("t", "empty")] == before


def test_exported_cluster_gets_a_deleted_tiered_topic_back(old, store):
    create_tiered(old, "t")
    old.create("other")
    old.commit("g", "t", 7)
    old.run(EXPORT)
    delete(old, store, "t")
    old.run(IMPORT, old.store)
    assert (old.read("t"), old.offsets("g", "t")) == (numbered(10), [7])
    assert "nothing was changed" in old.run(IMPORT, old.store).out


def test_exported_cluster_gets_its_only_topic_back(start, store):
    create_tiered(old := start(f"{'B' * 21}A"), "t")
    old.run(EXPORT)
    delete(old, store, "t")
    old.run(IMPORT, old.store)
    assert old.read("t") == numbered(10)


@pytest.mark.parametrize("count", [0, 2])
def test_recreated_tiered_topic_does_not_hide_the_deleted_archive(old, store, count):
    create_tiered(old, "t")
    old.create("other")
    old.run(EXPORT)
    delete(old, store, "t")
    create_tiered(old, "t", count)
    if count:
        assert "`kstore remote restore --as` can get it" in old.run(IMPORT, old.store).out
    else:
        assert "topic t already has an archive of its own" in old.run(IMPORT, old.store, status=1).err


def test_saved_records_of_a_deleted_archive_do_not_count_as_replayed(old, new, store):
    create_tiered(old, "t")
    old.run(EXPORT, "--records=t")
    delete(old, store, "t")
    new.run(IMPORT, new.store)
    assert "nothing was changed" in new.run(IMPORT, new.store).out
    assert "needs it to continue" in new.run(IMPORT, status=1).err


def test_damaged_manifest_and_wrong_store_are_refused_before_any_change(old, new):
    create_tiered(old, "t")
    old.run(EXPORT)
    old.broker.stop()
    next(Path("store").rglob("0000*")).unlink()
    assert "is missing" in new.run(IMPORT, new.store, status=1).err
    next(Path("store").rglob("manifest")).write_text("damaged")
    assert "remote rebuild" in new.run(IMPORT, new.store, status=1).err
    edit(lambda export: export.update(cluster_id="other"))
    assert "not the store of the saved cluster" in new.run(IMPORT, new.store, status=1).err
    assert not new.topics


@pytest.mark.extended
def test_import_continues_after_each_of_its_changes(old, start, monkeypatch):
    def ask(pool, address, request, *arguments, ask=Pool.ask, **options):
        nonlocal left
        response = ask(pool, address, request, *arguments, **options)
        is_change = type(request).__name__.startswith(CHANGES) and not getattr(request, "validate_only", False)
        if is_change and (left := left - 1) == 0:
            raise KeyboardInterrupt
        return response

    create_tiered(old, "t")
    old.create("table", max_message_bytes=400, cleanup_policy="compact")
    fill(old, "table", numbered(4))
    old.commit("g", "t", 12)
    old.run("acls add --user alice --operation Read --topic t --cluster")
    old.run(EXPORT, "--records=table")
    monkeypatch.setattr(Pool, "ask", ask)
    for changes in count(1):
        left, new = changes, start()
        if new.run(IMPORT, new.store, status=None).status == 0:
            break
        assert "t-0 10..12" in new.run(IMPORT, new.store).out
        assert (new.read("t"), new.read("table"), new.offsets("g", "t")) == (numbered(10), numbered(4), [10])
        assert new.settings("table").items() >= old.settings("table").items()
        assert len(new.run("acls list --json").rows) == 2
        new.broker.stop()
    assert changes > 15
