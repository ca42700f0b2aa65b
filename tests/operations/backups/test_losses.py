"""A backup in a plain directory does not mirror a deleted topic or a lost segment into the only copy."""

import pytest

import kstore
from tests.embedded.logs import damage_in, fill


@pytest.mark.parametrize("is_recreated", [False, True])
def test_backup_with_a_deleted_topic_is_kept(tmp_path, caplog, is_recreated):
    def back_up():
        kstore.backup(tmp_path / "data", tmp_path / "backup")
        return sorted(tmp_path.glob("backup.before-deletion-*"))

    with kstore.LogStore.open(tmp_path / "data", durable=False) as store:
        for topic in ("empty", "one", "two"):
            store.create(topic)
            fill(store.log(topic), 0 if topic == "empty" else 3)
        records = list(store.log("one"))
        back_up()
        store.delete("empty")
        assert back_up() == []
        for count, topic in enumerate(("one", "two"), 1):
            store.delete(topic)
            if is_recreated:
                store.create(topic)
            kept = back_up()
            assert (len(kept), back_up()) == (count, kept)
    assert f"deleted one, so the previous backup is kept in {kept[0]}" in caplog.text
    assert not damage_in(kept[0])
    with kstore.LogStore.open(kept[0], readonly=True) as old:
        assert list(old.log("one")) == records


@pytest.mark.parametrize("target", ["{}/backup", "file://{}/bucket"])
def test_oldest_segment_that_was_removed_with_its_indexes_is_refused(tmp_path, target):
    with kstore.Broker(tmp_path / "data") as broker:
        broker.create("t", segment_bytes=200)
        fill(broker.log("t"), 8)
        kstore.backup(tmp_path / "data", target.format(tmp_path))
    for file in (tmp_path / "data" / "t-0").glob(f"{0:020}.*"):
        file.unlink()
    with pytest.raises(kstore.BackupError, match="lost the segment at offset 0"):
        kstore.backup(tmp_path / "data", target.format(tmp_path))
