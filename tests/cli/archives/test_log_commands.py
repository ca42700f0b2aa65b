"""`kstore log` with the address of a store, and the offline commands with the directory of a tiered broker."""

import shutil

import pytest

from kstore import LogStore
from kstore.client.stores.catalog import ArchivedTopic
from kstore.operations.verifying import archive_check
from tests.embedded.archives.histories import flip_byte, manifest_file, write_transactions


def test_export_dump_and_verify_read_an_archive(tiered, kstore):
    committed, address = write_transactions(tiered), tiered.store.address
    for place in ([address], [address, "--topic", "t"], [f"{address}/{tiered.files.folder}"]):
        assert [row["offset"] for row in kstore("log", "export", *place).rows] == committed
        dumped = kstore("log", "dump", *place, "--records", "--offsets", "4:6", "--json")
        assert [row["offset"] for row in dumped.rows_of("record")] == [4, 5, 6]
        assert kstore("log", "verify", *place, "--json").rows[0]["records"] == tiered.manifest.end_offset
    flip_byte(tiered.objects[1], 100)
    for verb in ("export", "dump", "verify"):
        ran = kstore("log", verb, address)
        assert (ran.status, "does not match its checksum" in ran.out + ran.err) == (1, True)
        assert kstore("log", verb, address, "--topic", "u").status == 2
    assert kstore("log", "verify", tiered.directory, "--topic", "t").status == 2


def test_cursor_of_an_archive_is_shown_and_moved(tiered, kstore, tmp_path):
    log = LogStore.open(tiered.create(2).fill(13).settle().store.address, readonly=True).log("t")
    log.cursor(path=tmp_path / "c.cursor").reset(2)
    assert kstore("log", "seek", log.path, tmp_path / "c.cursor", "--to", 7, "--execute").status == 0
    shown = kstore("log", "cursors", tiered.store.address, "--file", tmp_path / "c.cursor", "--json")
    assert shown.rows == [{"log": "t-0", "cursor": "c", "offset": 7, "lag": 3}]


def test_offline_commands_accept_the_directory_of_a_tiered_broker(tiered, kstore, tmp_path):
    write_transactions(tiered)
    tiered.broker.stop()
    assert kstore("log", "backup", tiered.directory, tmp_path / "backup").status == 0
    flip_byte(max(tiered.directory.glob("t-0/*.log")), 70)
    for words in (
        ["log", "repair", tiered.directory, "--from", tmp_path / "backup", "--execute"],
        ["users", "add", "alice", "--password", "made-up", "--data-dir", tiered.directory],
        ["log", "verify", tiered.directory],
        ["log", "verify", tmp_path / "backup", "--strict"],
        ["log", "export", tiered.directory, "--from", "-1"],
    ):
        ran = kstore(*words)
        assert ran.status == 0, ran
    for start in ([], ["--from", "0"], ["--from", "-1000"]):
        ran = kstore("log", "export", tiered.directory, *start)
        assert (ran.status, "only the tail" in ran.err) == (1, True)
    assert tiered.start().settle().alarms == {}


@pytest.mark.parametrize("verb", ["dump", "verify"])
def test_objects_that_are_deleted_during_a_run_are_no_damage(tiered, kstore, monkeypatch, verb):
    outdated = tiered.create().fill(28).settle().manifest
    tiered.delete_records(12)
    assert len(tiered.settle().objects) < len(outdated.rows)
    monkeypatch.setattr(ArchivedTopic, "manifest", lambda *_: outdated)
    assert kstore("log", verb, tiered.store.address).status == 0


@pytest.mark.parametrize("step", ["_read_manifest", "walk_objects"])
def test_verify_continues_after_a_topic_is_removed(tiered, kstore, monkeypatch, step):
    tiered.create().fill(13).settle().broker.stop()
    folder, original = manifest_file(tiered).parents[1], getattr(archive_check, step)
    shutil.copytree(folder, folder.with_stem("u"))

    def remove_first(*arguments):
        shutil.rmtree(folder, ignore_errors=True)
        return original(*arguments)

    monkeypatch.setattr(archive_check, step, remove_first)
    ran = kstore("log", "verify", tiered.store.address, "--json")
    notice, summary = ran.rows
    assert (ran.status, notice["code"], summary["records"]) == (0, "removed", 10)
