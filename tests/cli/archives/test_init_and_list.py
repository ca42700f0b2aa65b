import shutil

from kstore import LogStore
from tests.embedded.archives.histories import flip_byte, make_hole, manifest_file
from tests.judge.java import wait_until


def test_init_of_an_empty_store_needs_force_if_topics_are_tiered(tiered, remote, kstore, tmp_path):
    other = (tmp_path / "other store").as_uri(), "-b", f"127.0.0.1:{tiered.start().broker.port}"
    assert "is now initialized" in kstore("remote", "init", *other).out
    shutil.rmtree(tmp_path / "other store")
    tiered.create().settle()
    assert "was already initialized" in remote("init").out
    assert "already has tiered topics (t)" in kstore("remote", "init", *other).err
    assert not (tmp_path / "other store").exists()
    assert kstore("remote", "init", *other, "--force").status == 0
    assert "only to an address that begins with s3://" in remote("init", "--region", "r", status=2).err


def test_list_shows_deleted_and_leaked_topics_with_their_prefix(tiered, remote, kstore, tmp_path):
    tiered.create(2).fill(13).settle()
    (row,) = remote("list", "--compare", "--json").rows
    assert (row["state"], row["partitions"], row["offsets"], row["max_timestamp"]) == ("archived", 2, 10, 1009)
    assert f"{row['prefix']}0" == tiered.files.folder
    kstore("topics", "delete", "t", "-b", f"127.0.0.1:{tiered.broker.port}")
    wait_until(lambda: "deleted" in remote("list").out, timeout=60, what="the mark")
    shutil.rmtree(tmp_path / "store" / row["cluster_id"] / "deleted")
    assert "leaked" in remote("list", "--compare").out
    assert "it has t" in remote("list", "u", status=1).err


def test_list_shows_holes_saved_manifests_and_damage(tiered, remote):
    make_hole(tiered)
    saved = tiered.files.save(tiered.manifest)
    (row,) = remote("list", "t", "--json", status=1).rows
    assert (row["holes"], row["saved_manifests"]) == (["10..19"], [f"0/{saved.rpartition('/')[2]}"])
    flip_byte(manifest_file(tiered), 30)
    for words in ([], ["t"]):
        assert "does not match its checksum" in remote("list", *words, status=1).err


def test_lost_folder_of_a_partition_is_reported(tiered, remote, kstore, caplog):
    tiered.create(2).fill(6).settle().broker.stop()
    shutil.rmtree(manifest_file(tiered).parent)
    assert "has no files" in remote("list", status=1).err
    assert "has no files" in remote("rebuild", "t", status=1).out
    assert "has no files" in kstore("log", "verify", tiered.store.address).out
    assert not list(LogStore.open(tiered.store.address, readonly=True).log("t"))
    assert "t-0 reads as empty" in caplog.text
