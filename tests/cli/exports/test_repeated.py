"""Imports into a cluster that is in use: after a finished import, and into the exported cluster itself."""

import shutil
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from kstore.cli.exports import execution, history
from kstore.cli.exports.reading import read_group_settings
from tests.cli.exports.sites import EXPORT, IMPORT, WITH_ACLS, edit, import_edited, numbered, saved
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer

TIMEOUT_KEY = "consumer.session.timeout.ms"


@pytest.fixture(params=["this release", "0.7"])
def first_run(request):
    """Imports an edited copy. Release 0.7 did not list the parts of a run in the history."""

    def run(site, change):
        with pytest.MonkeyPatch.context() as patch:
            if request.param == "0.7":
                patch.setattr(execution, "append_entry", lambda *arguments: history.append_entry(*arguments[:3]))
            return import_edited(site, change)

    return run


@pytest.fixture
def with_history(exported, old):
    old.create("history", retention_ms=-1)
    old.write("history", numbered(4))
    old.commit("g", "history", 3)
    old.commit("audit", "t", 2)
    old.configure_group("g", {TIMEOUT_KEY: "50000"})
    old.run("quotas set --user alice --producer-byte-rate 1000")
    old.run(EXPORT, "--records=t,history")


def change_everything(site):
    site.write("t", numbered(1, 9))
    site.run("topics alter t -c retention.bytes=5000000")
    site.commit("g", "t", 1, 0)
    site.configure_group("g", {TIMEOUT_KEY: "55000"})
    site.run("quotas set --user alice --producer-byte-rate 2000")


def assert_changes_stay(site):
    assert (site.read("t"), site.offsets("g", "t")) == (numbered(10), [1, 0])
    assert site.settings("t")["retention.bytes"] == "5000000"
    assert site.ask(read_group_settings, ["g"])["g"] == {TIMEOUT_KEY: "55000"}
    assert "2000" in site.run("quotas list --json").out


def test_finished_import_changes_nothing_after_the_application_has_run(exported, new, first_run):
    first_run(new, dict)
    new.run("acls delete --user alice --execute")
    new.run("groups delete g")
    new.run("topics delete t")
    output = new.run(IMPORT).out
    assert all(text in output for text in ("nothing was changed", "stay deleted: topic t, the ACL"))
    assert "t" not in new.topics
    assert not new.run("acls list --json").rows


@pytest.mark.parametrize(
    "leave_out",
    [lambda export: export["topics"].pop("history"), lambda export: export["topics"]["history"].update(records=None)],
    ids=["topic", "records"],
)
def test_second_import_brings_what_was_left_out_and_undoes_nothing(with_history, new, first_run, leave_out):
    first_run(new, lambda export: (leave_out(export), export["groups"].pop("audit")))
    change_everything(new)
    new.run("acls delete --user alice --execute")
    new.run(IMPORT)
    assert (new.read("history"), new.offsets("g", "history"), new.offsets("audit", "t")) == (numbered(4), [3], [2, 0])
    assert_changes_stay(new)
    assert not new.run("acls list --json").rows
    assert "nothing was changed" in new.run(IMPORT).out


def test_left_out_records_are_refused_once_their_topic_has_others(exported, new, first_run):
    first_run(new, lambda export: export["topics"]["t"].update(records=None))
    new.write("t", numbered(1, 50))
    assert "t was imported without these saved records" in new.run(IMPORT, status=1).err
    assert new.read("t") == numbered(1, 50)


def test_left_out_acl_comes_and_a_group_that_has_started_keeps_its_offsets(exported, new):
    import_edited(new, lambda export: (export["acls"].pop(), export["groups"].clear()))
    new.commit("g", "t", 8)
    assert "group g: keeps the offsets that it has in t" in new.run(IMPORT).out
    assert (len(new.run("acls list --json").rows), new.offsets("g", "t")) == (2, [8])


@pytest.mark.extended
def test_acls_come_after_an_authorizer_was_added(exported, site_at, tmp_path, first_run):
    with KstoreServer(tmp_path / "data") as server:
        assert "no authorizer" in first_run(site := site_at(server.bootstrap), dict).out
        assert all(text in site.run(IMPORT).out for text in ("nothing was changed", "no authorizer"))
        server.stop()
    with KstoreServer(tmp_path / "data", overrides=WITH_ACLS) as server:
        assert "no authorizer" not in (site := site_at(server.bootstrap)).run(IMPORT).out
        assert (len(site.run("acls list --json").rows), site.read("t")) == (2, numbered(9))


def test_topic_of_an_interrupted_run_is_not_finished_by_a_run_without_it(with_history, new):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(execution, "replay", interrupt)
        new.run(IMPORT, status=130)
    import_edited(new, lambda export: export["topics"].pop("history"))
    new.run(IMPORT)
    assert (new.read("history"), new.settings("history")["max.message.bytes"]) == (numbered(4), "1048588")


def test_exported_cluster_gets_a_deleted_topic_back_while_other_groups_run(with_history, old):
    change_everything(old)
    old.run("topics delete history")
    with closing(Consumer({"bootstrap.servers": old.bootstrap, "group.id": "audit"})) as consumer:
        consumer.subscribe(["t"])
        wait_until(lambda: consumer.poll(0.05) or consumer.assignment(), timeout=30, what="an assignment")
        assert "the exported cluster itself" in old.run(IMPORT).out
    assert (old.read("history"), old.offsets("g", "history")) == (numbered(4), [3])
    assert_changes_stay(old)
    assert "nothing was changed" in old.run(IMPORT).out


@pytest.fixture
def emptied(with_history, old):
    """Makes `history` look as it does after the loss of its disk: it is empty, and has its saved id."""
    old.run("topics delete history")
    old.create("history")
    shutil.move("saved", "first")
    old.run(EXPORT)
    topic_id = saved()["topics"]["history"]["id"]
    shutil.copytree("first", "saved", dirs_exist_ok=True)
    edit(lambda export: export["topics"]["history"].update(id=topic_id))


def test_emptied_topic_is_replayed_and_its_surviving_offsets_are_replaced(emptied, old):
    old.commit("g", "history", 1000)
    old.run(IMPORT)
    assert (old.read("history"), old.offsets("g", "history")) == (numbered(4), [3])


@pytest.mark.parametrize("count", [1, 5])
def test_emptied_topic_with_new_records_is_refused(emptied, old, count):
    old.write("history", numbered(count, 50))
    error = old.run(IMPORT, status=1).err
    assert all(text in error for text in ("history has lost saved records", "only if you need none of its records"))
    edit(lambda export: export["topics"]["history"].update(records=None))
    old.run(IMPORT)
    assert old.read("history") == numbered(count, 50)


def test_group_skips_no_record_that_has_got_a_lost_offset(emptied, old):
    edit(lambda export: export["topics"]["history"].update(records=None))
    old.write("history", [*numbered(1), *[(round(1000 * time.time()), b"k", b"new", [])] * 5])
    assert "lowered in history-0 from 3 to 1" in old.run(IMPORT).out
    assert old.offsets("g", "history") == [1]


@pytest.mark.parametrize(("group", "is_replayed"), [("later", True), ("g", False)])
def test_group_beyond_the_end_of_an_emptied_topic_has_to_be_moved(emptied, old, group, is_replayed):
    if not is_replayed:
        edit(lambda export: export["topics"]["history"].update(records=None))
    old.commit(group, "history", 1000)
    assert f"group {group} has the offset 1000 in history-0" in old.run(IMPORT, status=1).err
    old.run(f"groups reset-offsets {group} --topic history --to beginning --execute")
    old.run(IMPORT)
    assert old.offsets(group, "history") == [0]


def test_export_keeps_what_an_unfinished_import_needs(emptied, old):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(execution.Execution, "_place_groups", interrupt)
        old.run(IMPORT, status=130)
    assert "has not finished; repeat that import" in old.run(EXPORT, "--records=t,history", status=1).err
    old.run(IMPORT)
    old.run(EXPORT, "--records=t,history")


def test_records_of_a_topic_that_was_emptied_by_hand_return_after_its_deletion(with_history, old):
    old.run("topics empty history")
    assert "history: its saved records" in old.run(IMPORT).out.partition("did not come back")[2]
    old.run("topics delete history")
    old.run(IMPORT)
    assert old.read("history") == numbered(4)


def test_continued_import_into_the_exported_cluster_rewinds_no_group(emptied, old):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(execution.Execution, "_create_acls", interrupt)
        old.run(IMPORT, status=130)
    old.commit("g", "history", 4)
    assert "offsets that a client has advanced" in old.run(IMPORT).out
    assert old.offsets("g", "history") == [4]


def test_export_warns_if_all_saved_records_were_deleted(exported, old):
    old.run("topics empty t")
    assert "all records of t were deleted" in old.run(EXPORT, "--records=t").err
