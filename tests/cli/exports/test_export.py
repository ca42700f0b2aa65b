import errno
import os
import shutil
import tracemalloc
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kstore.cli.clients.survey import Survey
from kstore.cli.exports import reading, session
from kstore.cli.exports.directory import ExportDirectory
from tests.cli.exports.sites import EXPORT, MAIN_FILE, WITH_ACLS, edit, numbered, saved, saved_files
from tests.judge.java import wait_until


def test_export_has_all_parts_in_private_files_without_a_password(old):
    old.create("t", 2, retention_ms=-1)
    old.write("t", numbered(3), 1)
    old.commit("g", "t", 0, 2)
    old.run("users add alice --password hunter2")
    old.run("acls add --user alice --operation Read --topic t")
    old.run("quotas set --default-user --consumer-byte-rate 1MB")
    assert "1 topic, 3 records, 1 group, 1 ACL, 1 quota, 1 user" in old.run(EXPORT, "--records=t").out
    first = saved()
    assert (first["version"], first["users"]) == (1, {"alice": ["SCRAM-SHA-512"]})
    assert first["topics"]["t"]["end_offsets"] == [0, 3]
    assert not any(each.stat().st_mode & 0o77 for each in (MAIN_FILE.parent, *MAIN_FILE.parent.iterdir()))
    assert b"hunter2" not in MAIN_FILE.read_bytes()
    old.run(EXPORT, "--records=t")
    assert {key for key, value in saved().items() if value != first[key]} == {"checksum", "exported_at"}


def test_moving_topic_is_saved_with_the_replication_factor_of_its_target(start):
    site = start({"replica.fetch.max.bytes": 1000}, size=2)
    site.create("t")
    for _ in range(50):
        site.write("t", numbered(1000))

    def replicas():
        return Survey(site.client).partitions["t", 0].replicas

    (other,) = Survey(site.client).brokers.keys() - replicas()
    site.run(f"topics reassign t --brokers {other} --throttle 1kB --execute")
    wait_until(lambda: len(replicas()) == 2, timeout=60, what="the move has begun")
    site.run(EXPORT)
    assert (saved()["topics"]["t"]["replicas"], len(replicas())) == (1, 2)


def test_only_committed_records_are_saved(old):
    old.create("t")
    producer = Producer({"bootstrap.servers": old.bootstrap, "transactional.id": "writer"})
    producer.init_transactions(30)
    producer.list_topics("t", 30)
    for value, end in (("aborted", producer.abort_transaction), ("kept", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("t", value)
        producer.flush(30)
        end(30)
    old.run(EXPORT, "--records=t")
    (line,) = saved_files()[saved()["topics"]["t"]["records"]["file"]].splitlines()
    assert b"kept" in line


@pytest.mark.parametrize(
    "api",
    [
        "DescribeAcls",
        "DescribeClientQuotas",
        "DescribeUserScramCredentials",
        "DescribeConfigs",
        "ListConfigResources",
        "ListGroups",
        "OffsetFetch",
        "DescribeShareGroupOffsets",
        "ListOffsets",
        "Fetch",
    ],
)
def test_refused_part_fails_and_keeps_the_previous_export(old, api, monkeypatch):
    old.create("t")
    old.commit("g", "t", 0)
    old.commit("workers", "t", 0, is_shared=True)
    old.run(EXPORT, "--records=t")
    before = saved_files()
    old.write("t", numbered(1))
    monkeypatch.setattr(session, "Session", lambda client, _wait_s, kind=session.Session: kind(client, 0))
    old.brokers.faults.error("CLUSTER_AUTHORIZATION_FAILED", api=api, times=None)
    old.run(EXPORT, "--records=t", status=1)
    assert saved_files() == before


def test_export_is_whole_at_each_rename_and_leaves_other_files(old, monkeypatch):
    def replace_and_copy(source, target, replace=os.replace, **options):
        replace(source, target, **options)
        if Path(target).parent == MAIN_FILE.parent:
            copies.append(ExportDirectory(shutil.copytree("saved", f"copy-{len(copies)}")))

    old.create("t")
    old.write("t", numbered(1))
    old.run(EXPORT, "--records=t")
    old.write("t", numbered(1))
    Path("saved/records-notes.jsonl").write_text("mine")
    copies = []
    monkeypatch.setattr(os, "replace", replace_and_copy)
    old.run(EXPORT, "--records=t")
    assert [len(list(each.read_records(each.read().topics["t"].records))) for each in copies] == [1, 2, 2, 2]
    assert "records of t" in old.run(EXPORT).err
    assert saved_files().keys() == {"cluster.json", "records-notes.jsonl"}


def test_record_that_is_replaced_during_the_export_is_saved_in_its_new_form(old, monkeypatch):
    def replace_first(*arguments, fetch=reading.fetch, **options):
        monkeypatch.setattr(reading, "fetch", fetch)
        old.run("topics empty t:0")
        old.write("t", [(2, b"k", b"new", [])])
        return fetch(*arguments, **options)

    old.create("t", cleanup_policy="compact,delete")
    old.write("t", [(1, b"k", b"old", [])])
    monkeypatch.setattr(reading, "fetch", replace_first)
    old.run(EXPORT, "--records=t")
    (line,) = saved_files()[saved()["topics"]["t"]["records"]["file"]].splitlines()
    assert b"new" in line


def test_export_of_another_cluster_is_not_replaced(old, new):
    old.create("t")
    old.run(EXPORT)
    before = saved_files()
    old.run("topics delete t")
    old.create("t")
    for site in (old, new):
        assert "export into a new directory" in site.run(EXPORT, "--records=t", status=1).err
    assert saved_files() == before
    MAIN_FILE.write_text("{}")
    assert "not replaced" in old.run(EXPORT, status=1).err


@pytest.mark.parametrize(
    ("saved_ends", "refusal"),
    [([9, 8], "t has 8 offsets instead of 17"), ([4, 9], "t-1 ends at offset 4 instead of 9"), ([8, 8], None)],
)
def test_export_is_not_replaced_after_the_loss_of_most_records(old, saved_ends, refusal):
    def raise_ends(export):
        for part in (export["topics"]["t"], export["topics"]["t"]["records"]):
            part["end_offsets"] = saved_ends

    old.create("t", 2)
    for partition in range(2):
        old.write("t", numbered(4), partition)
    old.run(EXPORT, "--records=t")
    edit(raise_ends)
    before = saved_files()
    error = old.run(EXPORT, "--records=t", status=1 if refusal else 0).err
    if refusal:
        assert all(text in error for text in (refusal, "export into a new directory"))
        assert saved_files() == before


def test_only_a_topic_without_saved_records_may_vanish(old):
    for name in ("t", "unsaved", "stays"):
        old.create(name)
        old.write(name, numbered(1))
    old.run(EXPORT, "--records=t")
    old.run("topics delete unsaved")
    old.run(EXPORT, "--records=t")
    before = saved_files()
    old.run("topics delete t")
    for options in (["--records=t"], []):
        assert "t was deleted" in old.run(EXPORT, *options, status=1).err
    old.create("t")
    old.write("t", numbered(5))
    assert "t was recreated" in old.run(EXPORT, "--records=t", status=1).err
    assert saved_files() == before


@pytest.mark.parametrize("is_shared", [False, True])
def test_groups_may_be_deleted_but_not_lost(old, is_shared):
    offsets = {"t": [{"partition": 0, "offset": 0, "metadata": ""}]}
    old.create("t")
    old.run(EXPORT)
    edit(lambda export: export.update(groups={"g": {"is_share_group": is_shared, "offsets": offsets, "settings": {}}}))
    assert "lost the offsets of all its groups" in old.run(EXPORT, status=1).err
    old.commit("g", "t", 0, is_shared=is_shared)
    old.run("groups delete g")
    assert "0 groups" in old.run(EXPORT).out


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_previous_export_is_kept_and_files_keep_their_names(old, new, monkeypatch, has_hard_links):
    def refuse(*_paths):
        raise OSError(errno.EPERM, "no hard links")

    if not has_hard_links:
        monkeypatch.setattr(os, "link", refuse)
    old.create("t")
    names = []
    for number in range(3):
        old.write("t", numbered(1, number))
        old.run(EXPORT, "--records=t")
        names.append(set(saved_files()))
    assert names == [set(os.listdir("saved/previous-export"))] * 3
    new.run("cluster import saved/previous-export --execute")
    assert new.read("t") == numbered(2)


def test_export_without_its_records_does_not_become_the_previous_one(old):
    old.create("t")
    for _ in range(2):
        old.run(EXPORT, "--records=t")
    before = saved("saved/previous-export")
    next(Path("saved").glob("*.jsonl")).unlink()
    old.run(EXPORT, "--records=t")
    assert saved("saved/previous-export") == before


def test_header_name_that_is_not_text_is_named(old):
    old.create("t")
    old.write("t", [(1, None, b"", [(b"h\xff", b"1")])])
    assert "t has header names with U+FFFD" in old.run(EXPORT, "--records=t").err


@pytest.mark.parametrize("content", [None, b"", b"\xff", b'{"version": 2}'])
def test_failed_export_leaves_a_damaged_one_unchanged(old, content):
    old.create("t")
    old.write("t", numbered(1))
    old.run(EXPORT, "--records=t")
    if content is None:
        MAIN_FILE.unlink()
        old.brokers.faults.error("TOPIC_AUTHORIZATION_FAILED", api="Fetch", times=None)
    else:
        MAIN_FILE.write_bytes(content)
    before = saved_files()
    old.run(EXPORT, "--records=t", status=1)
    assert saved_files() == before


def test_saved_topic_that_is_hidden_now_is_an_error(start):
    old = start(WITH_ACLS | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": True})
    for name in ("t", "hidden"):
        old.create(name)
    old.run(EXPORT)
    old.run("acls add --user alice --operation Read --topic hidden")
    assert "may not describe hidden" in old.run(EXPORT, status=1).err


@pytest.mark.parametrize(
    ("acl", "named"), [("--topic hidden", "hidden"), ("--topic hid --prefixed", "hid*"), ("--topic *", "all topics")]
)
def test_first_export_fails_if_a_topic_may_be_hidden(start, acl, named):
    old = start(WITH_ACLS | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": True})
    old.create("hidden")
    old.run(f"acls add --user alice --operation Read {acl}")
    assert f"may not describe {named}," in old.run(EXPORT, status=1).err
    assert not saved_files()


def test_missing_topic_and_second_export_are_refused(old):
    assert "no such topic" in old.run(EXPORT, "--records=t", status=1).err
    assert "internal" in old.run(EXPORT, "--records=__consumer_offsets", status=2).err
    with ExportDirectory("saved").locked(is_writer=True):
        assert "another export" in old.run(EXPORT, status=1).err
    assert not saved_files()


def test_stopped_broker_and_missing_features_are_no_error(start):
    old = start({}, size=3)
    old.create("t", 3, 3)
    old.commit("g", "t", 0)
    old.brokers.faults.stop_broker(old.brokers.leader("t"))
    assert "1 topic, 0 records, 1 group, 0 ACLs" in old.run(EXPORT).out
    assert saved()["topics"]["t"]["replicas"] == 3


def test_memory_does_not_grow_with_the_records(old):
    old.create("t")
    old.run(EXPORT)
    for _ in range(60):
        old.write("t", [(1, None, b"x" * 500_000, [])])
    tracemalloc.start()
    try:
        old.run(EXPORT, "--records=t")
        assert tracemalloc.get_traced_memory()[1] < 20e6
    finally:
        tracemalloc.stop()
