"""`restore` and `log verify` with objects beyond the end of a manifest."""

import pytest

from kstore import LogStore
from kstore.client.stores.catalog import ArchivedTopic
from kstore.remote.rebuilding import later_objects
from kstore.remote.recovery import restored
from tests.embedded.archives.histories import manifest_file


@pytest.fixture
def verify(kstore, tiered):
    def run():
        ran = kstore("log", "verify", tiered.store.address, "--json")
        return ran.status, [row["code"] for row in ran.rows_of("finding")]

    return run


@pytest.fixture
def older(tiered):
    """A manifest that ends at offset 10."""
    return tiered.create().fill(11).settle().manifest


def lose_cluster(tiered, remote, manifest):
    tiered.settle().directory = tiered.directory.with_name("new")
    manifest_file(tiered.start()).write_bytes(manifest.encode())
    remote("init")


def restored_offsets(tiered, remote):
    assert remote("restore", "t", "--as", "u").err == ""
    return [record.offset for record in LogStore.open(tiered.store.address, readonly=True).log("u")]


def test_objects_that_may_be_of_an_unfinished_upload_are_restored_and_are_no_damage(tiered, remote, verify, older):
    lose_cluster(tiered.fill(10), remote, older)
    assert verify() == (0, ["later-objects"])
    assert "t-0: including the offsets 10..19" in remote("restore", "t").out
    assert tiered.fill(6).settle().read() == list(range(26))
    assert (tiered.alarms, tiered.manifest) == ({}, older)


@pytest.mark.parametrize("start", [3, 12])
def test_objects_of_a_later_leader_are_restored_without_deleted_records(tiered, remote, verify, older, start):
    copied = {path: path.read_bytes() for path in tiered.fill(5).settle().objects}
    tiered.start().settle().delete_records(start)
    lose_cluster(tiered.fill(5), remote, older)
    for path, content in copied.items():
        path.write_bytes(content)
    assert verify() == (1, ["later-objects"])
    assert restored_offsets(tiered, remote) == list(range(start, 20))


def test_objects_that_were_cut_or_are_of_a_replaced_leader_stay_out(tiered, remote, verify, older):
    lose_cluster(tiered.fill(10), remote, cut := older.cut(7)._replace(claim=older.claim + 1))
    assert verify() == (0, [])
    assert restored_offsets(tiered, remote) == list(range(7))
    copy = restored(cut, "u", 1)
    assert not later_objects(copy, [row.name for row in copy.rows])


def test_uploads_during_a_run_are_not_reported(tiered, verify, older, monkeypatch):
    tiered.start().settle().fill(10).settle()
    monkeypatch.setattr(ArchivedTopic, "manifest", lambda *_: older)
    assert verify() == (0, [])


@pytest.mark.parametrize("event", ["gap", "cut", "closed"])
def test_objects_that_do_not_continue_the_manifest_stop_the_restore(tiered, remote, older, event):
    closed = older.closed()._replace(claim=older.claim)
    lose_cluster(tiered.start().settle().fill(10), remote, closed if event == "closed" else older)
    if event == "gap":
        tiered.objects[2].unlink()
    elif event == "cut":
        again = older.rows[1].name._replace(claim=older.claim + 1)
        tiered.store.copy(tiered.files.key_of(older.rows[1].name), tiered.files.key_of(again))
    assert "do not continue it; run `kstore remote rebuild`" in remote("restore", "t", status=1).err
    assert "later objects" in remote("rebuild", "t").err


def test_gap_before_an_object_of_the_same_leader_is_damage(tiered, remote, verify, older):
    lose_cluster(tiered.fill(10), remote, older)
    tiered.objects[2].unlink()
    assert verify() == (1, ["later-objects"])
    assert "do not continue it" in remote("restore", "t", status=1).err
