import shutil

import pytest

from kstore import LogStore
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.errors import CorruptRecordError
from kstore.log.file_table import TIERED_FILE
from kstore.log.storage.tiered_note import TieredNote
from kstore.remote import objects
from tests.embedded.archives.histories import flip_byte, make_hole, manifest_file
from tests.judge.java import wait_until


def archived(tiered):
    return [record.offset for record in LogStore.open(tiered.store.address, readonly=True).log("t")]


def assert_leader_continues(tiered):
    tiered.fill(5)
    wait_until(lambda: tiered.settle().local_start == 25, timeout=60, what="the next release")
    assert not tiered.alarms.keys() & {"HOLE", "STOPPED", "CUT"}


def test_hole_of_an_older_manifest_is_filled_while_the_leader_runs(tiered, remote):
    make_hole(tiered)
    assert tiered.fetch(10).error_code == CorruptRecordError.code
    assert "would be rebuilt" in remote("rebuild", "t", "--dry-run", status=1).out
    assert tiered.manifest.rows.holes()
    assert "was rebuilt" in remote("rebuild", "t").out
    assert_leader_continues(tiered)
    assert tiered.read() == list(range(28))
    assert "is unchanged" in remote("rebuild", "t", "-p", 0).out
    assert "but not 1" in remote("rebuild", "t", "-p", 1, status=1).err


@pytest.mark.parametrize("damage", [lambda path: path.unlink(), lambda path: flip_byte(path, 30)], ids=["lost", "bad"])
def test_manifest_is_replaced_while_the_leader_runs(tiered, remote, damage):
    before = tiered.create().fill(13).settle().start().settle().fill(10).settle().manifest
    damage(manifest_file(tiered))
    assert "deleted records may return" in remote("rebuild", "t").err
    assert tiered.manifest._replace(write_id=before.write_id, config=before.config) == before._replace(time_hints="")
    assert_leader_continues(tiered)
    assert tiered.read() == list(range(28))


def test_objects_after_an_outdated_manifest_are_named(tiered, remote):
    older = manifest_file(tiered.create().fill(6).settle()).read_bytes()
    tiered.fill(10).settle().broker.stop()
    manifest_file(tiered).write_bytes(older)
    assert "later objects, up to offset 15" in remote("rebuild", "t").err


def test_manifest_of_a_later_release_is_not_replaced(tiered, remote):
    flip_byte(manifest_file(tiered.create().fill(6).settle()), 5)
    assert "has version 257" in remote("rebuild", "t", status=1).err


def test_only_lost_blocks_are_given_up_and_they_return_with_their_object(tiered, remote, monkeypatch):
    monkeypatch.setattr(objects, "BLOCK_BYTES", 1)
    missing, damaged = tiered.create().fill(23).settle().objects[1:3]
    content = missing.read_bytes()
    missing.unlink()
    flip_byte(damaged, 400)
    assert "5..9 have no intact object" in remote("rebuild", "t", status=1).out
    assert "5..9, 12..12 were given up" in remote("rebuild", "t", "--give-up").out
    assert archived(tiered) == [*range(5), 10, 11, *range(13, 20)]
    assert tiered.fetch(5).error_code == 0
    missing.write_bytes(content)
    remote("rebuild", "t")
    assert archived(tiered) == [*range(12), *range(13, 20)]


def test_deletion_during_the_rebuild_is_kept(tiered, remote, monkeypatch):
    make_hole(tiered)
    monkeypatch.setattr(ArchiveFiles, "save", lambda *_: tiered.delete_records(7))
    remote("rebuild", "t")
    assert archived(tiered) == list(range(7, 20))


def test_unfinished_copy_under_a_late_note_costs_a_skip_that_rebuild_undoes(tiered, remote, caplog):
    """The manifest is older, the last object has not arrived, and the log takes its releases for deletions."""
    older = manifest_file(tiered.create().fill(6).settle()).read_bytes()
    *arrived, late = tiered.fill(17).settle().objects
    tiered.broker.stop()
    content = late.read_bytes()
    late.unlink()
    manifest_file(tiered).write_bytes(older)
    (tiered.directory / "t-0" / TIERED_FILE).write_bytes(TieredNote(20, saw_switch=True).encode())
    assert (tiered.start().settle().fetch(5).error_code, tiered.read(20)) == (0, [20, 21, 22])
    assert (tiered.manifest.start_offset, tiered.objects) == (0, arrived)
    assert "consumers skip the offsets 5 to 19" in caplog.text
    late.write_bytes(content)
    assert "was rebuilt" in remote("rebuild", "t").out
    assert_leader_continues(tiered)
    assert tiered.read() == list(range(28))


def test_copy_that_overwrites_a_new_manifest_keeps_its_objects(tiered, tmp_path):
    """The leader has begun a new archive at its local start, because the folder was missing."""
    objects = tiered.create().fill(23).settle().objects
    tiered.broker.stop()
    folder = manifest_file(tiered).parent
    folder.rename(tmp_path / "away")
    (tiered.directory / "t-0" / TIERED_FILE).write_bytes(TieredNote(20, saw_switch=True).encode())
    assert tiered.start().settle().manifest.start_offset == 20
    shutil.copytree(tmp_path / "away", folder, dirs_exist_ok=True)
    assert_leader_continues(tiered)
    assert (tiered.objects[: len(objects)], tiered.read()) == (objects, list(range(28)))


def test_older_manifest_brings_back_nothing_that_this_leader_has_deleted(tiered):
    older = manifest_file(tiered.create().fill(23).settle()).read_bytes()
    tiered.delete_records(7)
    manifest_file(tiered.settle()).write_bytes(older)
    assert_leader_continues(tiered)
    assert tiered.manifest.start_offset == 7
