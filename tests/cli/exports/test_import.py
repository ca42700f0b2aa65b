import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from kstore.cli.admin.changes import append_batch
from kstore.cli.exports import batches, importing, replay
from tests.cli.exports.sites import EXPORT, IMPORT, MAIN_FILE, PLAN, WITH_ACLS, edit, numbered, saved
from tests.judge.java import wait_until

ODD_RECORDS = [
    (0, b"\xff\x00", b"\r\n\xe2\x80\xa8", [("h", None), ("h", b"\xfe"), ("", b"")]),
    (-1, b"", b"", []),
    (2**50, b"gone", None, []),
]
ODD_GROUP = '../a "b"\n\x1b\u00e9'


def test_plan_changes_nothing_and_import_brings_all_parts(old, new):
    old.create("t", 2, cleanup_policy="compact")
    old.create("unsaved")
    old.write("t", ODD_RECORDS, 1)
    old.write("unsaved", numbered(7))
    old.commit(ODD_GROUP, "t", 0, 2)
    old.commit("workers", "unsaved", 4, is_shared=True)
    old.configure_group("unused", {"share.auto.offset.reset": "earliest"})
    old.run("acls add --user alice --operation Read --topic t --prefixed --deny --host ::1")
    old.run("quotas set --default-user --client-id c --consumer-byte-rate 1MB")
    for site, user in ((old, "alice"), (old, "admin"), (new, "admin")):
        site.run(f"users add {user} --password secret")
    old.run(EXPORT, "--records=t")
    assert "replay 3 records" in new.run(PLAN).out
    assert not new.client.metadata().topics

    output = new.run(IMPORT).out
    assert "unsaved: 7 offsets lost (unsaved-0 0..6)" in output
    assert [text in output for text in ("alice needs a password", "admin", "\x1b")] == [True, False, False]
    assert "export into a new directory" in output.splitlines()[-1]
    assert (new.read("t"), new.read("t", 1)) == ([], ODD_RECORDS)
    assert (new.offsets(ODD_GROUP, "t"), new.offsets("workers", "unsaved")) == ([0, 2], [0])
    new.run("cluster export again")
    before, after = saved(), saved("again")
    assert (after["acls"], after["quotas"]) == (before["acls"], before["quotas"])
    assert after["topics"].keys() == {"t", "unsaved"}
    assert after["groups"]["unused"]["settings"] == {"share.auto.offset.reset": "earliest"}
    assert after["groups"]["workers"]["is_share_group"]


def test_records_pass_the_limits_of_their_topic(old, start):
    records = [(5, None, bytes(3_000_000), []), *numbered(2)]
    old.create("t")
    old.write("t", records, compression=1)
    old.run("topics alter t -c message.timestamp.type=LogAppendTime -c cleanup.policy=compact,delete")
    old.run("topics alter t -c segment.bytes=2MB")
    old.commit("g", "t", 1)
    old.run(EXPORT, "--records=t")
    new = start({"log.message.timestamp.before.max.ms": 1000})
    output = new.run(IMPORT).out
    assert "t has records that expire at once" in output
    assert "auto.offset.reset=earliest for g" in output
    assert new.read("t") == records
    assert new.settings("t") == old.settings("t") | {"max.message.bytes": "1048588"}


SAFE = {"kstore.defaults": "safe"}
WEEK_MS = "604800000"


@pytest.mark.parametrize(
    ("source", "target", "pinned"),
    [
        ({}, SAFE, None),
        (SAFE, SAFE, None),
        ({"log.retention.hours": 168}, SAFE, WEEK_MS),
        ({"log.retention.hours": 1}, SAFE, "3600000"),
        (SAFE, {}, "-1"),
        ({}, {"log.retention.hours": 1}, WEEK_MS),
    ],
)
def test_retention_is_pinned_if_it_was_chosen_or_keeps_more(start, source, target, pinned):
    old = start(source)
    old.create("t")
    old.run(EXPORT)
    (new := start(target)).run(IMPORT)
    expected = {"cleanup.policy": "delete", "max.message.bytes": "1048588"}
    assert new.settings("t") == expected | ({} if pinned is None else {"retention.ms": pinned})


def test_topic_of_a_standalone_broker_gets_the_copies_of_the_cluster(old, start):
    old.create("t")
    old.run(EXPORT)
    (new := start({}, size=3)).run(IMPORT)
    assert "min.insync.replicas" not in new.settings("t")
    assert "One copy" not in new.run("cluster status").out


def test_single_replica_that_was_chosen_stays(start):
    old = start({}, size=2)
    old.create("t", 1, 1)
    old.run(EXPORT)
    (new := start({}, size=2)).run(IMPORT)
    assert "One copy: t on broker" in new.run("cluster status").out


def test_settings_outlast_other_defaults_and_fewer_replicas(start):
    old = start({"log.retention.ms": -1, "log.cleanup.policy": "compact", "message.max.bytes": 5000}, size=2)
    old.create("t", 1, 2, min_insync_replicas=2, leader_replication_throttled_replicas="*")
    old.run(EXPORT)
    new = start({"log.retention.bytes": 1, "log.cleaner.delete.retention.ms": 1})
    assert "--replicas 1" in new.run(IMPORT, status=1).err
    new.run(IMPORT, "--replicas=1")
    assert new.settings("t") == {
        "cleanup.policy": "compact",
        "delete.retention.ms": "86400000",
        "max.message.bytes": "5000",
        "min.insync.replicas": "2",
        "retention.bytes": "-1",
        "retention.ms": "-1",
    }


def test_parts_that_the_cluster_lacks_are_named(exported, old, start):
    old.commit("workers", "t", 0, is_shared=True)
    old.configure_group("g", {"consumer.session.timeout.ms": "50000"})
    old.run(EXPORT)
    edit(lambda export: export["topics"]["t"]["settings"].update({"vendor.key": "1"}))
    new = start({"group.coordinator.rebalance.protocols": "classic"}, size=1)
    losses = new.run(IMPORT).out.partition("did not come back")[2]
    assert all(text in losses for text in ("vendor.key", "2 ACLs", "share group workers", "session.timeout"))


def test_offsets_of_a_renamed_topic_and_quotas_without_effect_are_named(exported, new):
    quota = {"entity": {"user": "alice"}, "limits": {"request_percentage": 50, "producer_byte_rate": 1000}}
    edit(lambda export: export.update(topics={"renamed": export["topics"]["t"]}, quotas=[quota]))
    losses = new.run(IMPORT).out.partition("did not come back")[2]
    assert "group g: its offsets in topics that the export does not have (t)" in losses
    assert "other quotas (request_percentage)" in losses


@pytest.mark.parametrize(
    ("error", "status"), [("OFFSET_METADATA_TOO_LARGE", 1), ("UNKNOWN_MEMBER_ID", 1), ("NOT_COORDINATOR", 0)]
)
def test_only_a_temporary_refusal_is_retried(exported, new, error, status):
    new.brokers.faults.error(error, api="OffsetCommit", times=1)
    new.run(IMPORT, status=status)


def test_used_topics_and_groups_are_refused_before_any_change(exported, new):
    new.create("t")
    new.write("t", numbered(1))
    new.commit("g", "t", 1)
    for line in (PLAN, IMPORT):
        error = new.run(line, status=1).err
        assert all(text in error for text in ("t already has records", "g already has offsets", "Nothing was changed"))
    assert (new.topics, new.settings("t"), new.offsets("g", "t")) == ({"t": 1}, {}, [1])


def test_group_with_members_is_refused(exported, new):
    new.create("other")
    with closing(Consumer({"bootstrap.servers": new.bootstrap, "group.id": "g", "fetch.wait.max.ms": 10})) as consumer:
        consumer.subscribe(["other"])
        wait_until(lambda: consumer.poll(0.05) or consumer.assignment(), timeout=30, what="an assignment")
        assert "g has members" in new.run(IMPORT, status=1).err
    assert new.topics == {"other": 1}


def test_empty_topic_is_used_unless_it_has_more_partitions(exported, new):
    new.create("t", 3)
    assert "3 partitions instead of 2" in new.run(IMPORT, status=1).err
    new.run("topics delete t")
    new.create("t", message_timestamp_type="LogAppendTime")
    assert "its 2 replicas, because it existed with 1" in new.run(IMPORT, "--replicas=2").out
    assert (new.topics["t"], new.read("t")) == (2, numbered(9))
    assert "message.timestamp.type" not in new.settings("t")


def test_damaged_export_is_refused_before_any_change(exported, new):
    (records,) = Path("saved").glob("*.jsonl")
    lines = records.read_text().splitlines(keepends=True)
    shutil.copytree("saved", "intact")
    for expected, damage in [
        ("is missing", records.unlink),
        ("checksum", lambda: records.write_text("".join(lines[:-1]))),
        ("line 1", lambda: records.write_text(lines[0][:20])),
        ("damaged", lambda: MAIN_FILE.write_text(MAIN_FILE.read_text()[:-9])),
        ("checksum", lambda: MAIN_FILE.write_text(MAIN_FILE.read_text().replace('"offset": 5', '"offset": 6'))),
        ("version 2", lambda: edit(lambda export: export.update(version=2))),
        ("/acls is missing", lambda: edit(lambda export: export.pop("acls"))),
        ("/t/replicas must be", lambda: edit(lambda export: export["topics"]["t"].update(replicas="3"))),
        ("'../x'", lambda: edit(lambda export: export["topics"]["t"]["records"].update(file="../x"))),
        ("'Fly'", lambda: edit(lambda export: export["acls"][0].update(operation="Fly"))),
        ("flush.ms", lambda: edit(lambda export: export["topics"]["t"].update(settings={"flush.ms": "x"}))),
        ("group g", lambda: edit(lambda export: export["groups"]["g"].update(settings={"share.isolation.level": "x"}))),
    ]:
        damage()
        assert expected in new.run(IMPORT, status=1).err
        shutil.copytree("intact", "saved", dirs_exist_ok=True)
    assert not new.topics


def test_check_finds_damage_without_a_cluster(exported, kstore):
    check = [*PLAN.split(), "--check"]
    assert "is intact: 1 topic, 9 records" in kstore(*check).out
    assert kstore(*check, "--execute").status == 2
    next(Path("saved").glob("*.jsonl")).unlink()
    assert ((ran := kstore(*check)).status, "is missing" in ran.err) == (1, True)


@pytest.mark.parametrize("key", ["offsets.topic", "share.coordinator.state.topic"])
def test_internal_topic_that_needs_more_brokers_is_refused_before_any_change(exported, old, start, key):
    old.commit("workers", "t", 0, is_shared=True)
    old.run(EXPORT, "--records=t")
    new = start({f"{key}.replication.factor": 2})
    assert f"{key}.replication.factor=2" in new.run(IMPORT, status=1).err
    assert not new.topics


def test_processed_records_of_a_repartition_topic_are_no_loss(old, new):
    for name in ("shop-count-repartition", "orders"):
        old.create(name, 2)
        for partition in range(2):
            old.write(name, numbered(4), partition)
        old.commit("shop", name, 4, 3)
    old.run(EXPORT)
    output = new.run(PLAN).out
    assert all(text in output for text in ("1 offset lost (shop-count-repartition-1 3..3)", "orders: 8 offsets lost"))


@pytest.fixture
def streams(old):
    """The applications `shop` and `shop-eu` have state, and `idle` has none yet."""
    for name in ("orders", "shop-count-changelog", "shop-eu-count-changelog", "shop-eu-sum-changelog"):
        old.create(name)
        old.write(name, numbered(4))
    old.create("idle-count-changelog")
    for group in ("shop", "shop-eu", "idle"):
        old.commit(group, "orders", 3)


def test_streams_application_without_its_state_starts_at_the_first_records(streams, old, new):
    old.run(EXPORT, "--records=orders,shop-count-changelog")
    for command in (PLAN, IMPORT, IMPORT):
        output = new.run(command).out
        assert (output.count("its state in"), "group shop-eu: its offsets, because" in output) == (1, True)
    assert [new.offsets(group, "orders") for group in ("shop", "shop-eu", "idle")] == [[3], [0], [3]]


@pytest.mark.parametrize(("removed", "offset"), [("shop-eu-count-changelog", 0), ("shop-eu-sum-changelog", 3)])
def test_streams_application_with_a_part_of_its_state_is_refused(streams, old, new, removed, offset):
    old.run(EXPORT, "--records=orders,shop-eu-count-changelog")
    assert "but not of shop-eu-sum-changelog" in new.run(IMPORT, status=1).err
    assert not new.topics
    edit(lambda document: document["topics"].pop(removed))
    new.run(IMPORT)
    assert new.offsets("shop-eu", "orders") == [offset]


def test_reformatted_export_goes_into_two_clusters(exported, start):
    MAIN_FILE.write_text(json.dumps(saved(), indent=8, sort_keys=True))
    for path in Path("saved").iterdir():
        path.write_text(path.read_text(), encoding="utf-8-sig", newline="\r\n")
    for new in (start(), start()):
        new.run(IMPORT)
        assert new.read("t") == numbered(9)


def interrupt_second_batch(site):
    """Returns the arguments of the batch that was not sent."""
    batches = []

    def append(survey, *arguments, **options):
        batches.append(arguments)
        if len(set(batches)) == 2:
            raise KeyboardInterrupt
        return append_batch(survey, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(replay, "append_batch", append)
        assert "repeat the command" in site.run(IMPORT, status=130).err
    return batches[-1]


def test_late_batch_of_a_killed_run_and_lost_responses_double_nothing(exported, new):
    late = interrupt_second_batch(new)
    new.brokers.faults.disconnect(api="Produce", topic="t", after_work=True, times=3)
    new.run(IMPORT)
    assert new.ask(append_batch, *late) == 3
    assert new.read("t") == numbered(9)


def test_lost_response_doubles_nothing_if_the_leader_has_forgotten_the_producer(exported, new, monkeypatch):
    monkeypatch.setattr(batches, "BatchBuilder", lambda kind=batches.BatchBuilder, **_producer: kind())
    new.brokers.faults.disconnect(api="Produce", topic="t", after_work=True)
    new.run(IMPORT)
    assert new.read("t") == numbered(9)


def test_import_that_another_has_overtaken_advises_no_deletion(exported, new, monkeypatch):
    def overtake(*_arguments, show_plan=importing.show_plan):
        monkeypatch.setattr(importing, "show_plan", show_plan)
        new.run(IMPORT)

    monkeypatch.setattr(importing, "show_plan", overtake)
    assert "another run" in new.run(IMPORT, status=1).err
    assert new.read("t") == numbered(9)


def test_newer_export_names_the_unfinished_import(exported, old, new):
    interrupt_second_batch(new)
    begun = saved()["exported_at"]
    old.run(EXPORT, "--records=t")
    assert f"{begun} has not finished" in new.run(IMPORT, status=1).err


def test_record_of_a_client_within_a_replay_is_noticed(exported, new):
    interrupt_second_batch(new)
    new.write("t", numbered(1))
    assert "did not write" in new.run(IMPORT, status=1).err
    new.run("topics delete t")
    new.run(IMPORT)
    assert new.read("t") == numbered(9)


def test_acls_that_lock_the_user_out_come_last(exported, old, start):
    old.run("acls add --user alice --operation All --topic * --group *")
    old.run(EXPORT, "--records=t")
    new = start(WITH_ACLS | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": True})
    assert "as a super user" in new.run(IMPORT).err
    assert new.brokers.committed_offsets("g") == {("t", 0): 5, ("t", 1): 0}
    assert "not authorized" in new.run(IMPORT, status=1).err
