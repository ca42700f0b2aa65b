"""A table has the content of a dict that is filled from a read of the log."""

import random

import pytest

import kstore
from kstore.log.storage.cached_file import changed_ns, is_settled
from tests.embedded.logs import open_log, wait_for
from tests.marks import amount

OPTIONS = {"cleanup_policy": "compact", "segment_bytes": 3000, "delete_retention_ms": 0}
KEYS = [b"%d" % number for number in range(150)] + [b""]


def latest(log):
    values = {record.key: record.value for record in log}
    return {key: value for key, value in values.items() if value is not None}


@pytest.mark.parametrize("seed", range(amount(1, long=15)))
@pytest.mark.parametrize("kind", ["owned", "shared", "readonly"])
def test_table_follows_appends_compaction_deletion_and_truncation(tmp_path, kind, seed):
    chance = random.Random(seed)
    with open_log(tmp_path, shared=kind == "shared", **OPTIONS) as log:
        table = (kstore.Log.open(tmp_path, readonly=True) if kind == "readonly" else log).table()
        for step in range(25):
            log._source.clock().advance(seconds=1)
            values = [None, b"", b"%d" % step]
            offsets = log.extend(kstore.Message(chance.choice(values), key) for key in chance.choices(KEYS, k=60))
            if chance.random() < 0.4:
                expected = latest(log)
                assert len(table) == len(expected)
                assert [table.get(key) for key in KEYS] == [expected.get(key) for key in KEYS]
                assert dict(table.items()) == expected
            if (action := chance.randrange(6)) < 2:
                log.compact()
            elif action == 2:
                log.delete_before(chance.randint(log.start_offset, log.end_offset))
            elif action == 3 and kind != "shared":
                log.truncate_to(offsets.start)


@pytest.mark.parametrize("later_keys", ["c", "cd"], ids=["smaller batch", "no batch"])
def test_readonly_table_notices_a_truncation_whose_new_records_were_compacted(tmp_path, later_keys):
    with open_log(tmp_path, **OPTIONS) as log, kstore.Log.open(tmp_path, readonly=True) as reader:
        log.extend(kstore.Message("old", key) for key in "ab")
        table = reader.table()
        log.truncate_to(0)
        for keys in ("cd", later_keys):
            log.extend(kstore.Message("new", key) for key in keys)
        log.compact()
        assert (len(table), table.get("d")) == (2, b"new")


def test_iteration_gives_the_table_of_its_start(tmp_path):
    with open_log(tmp_path, **OPTIONS) as log:
        for key in KEYS:
            log.append("old", key=key)
        items = iter((table := log.table()).items())
        log.extend(kstore.Message("new", key) for key in KEYS)
        log.compact()
        assert (set(table.values()), dict(items)) == ({b"new"}, dict.fromkeys(KEYS, b"old"))


def test_mapping(writer, readable):
    table = readable.table()
    writer.extend(["no key", kstore.Message("admin", "ann")])
    assert (table["ann"], "bob" in table, table.get(None, 1), table) == (b"admin", False, 1, {b"ann": b"admin"})
    with pytest.raises(KeyError):
        table["bob"]
    readable.close()
    with pytest.raises(kstore.ClosedError):
        table.get("bob")


def test_remembered_positions_give_no_removed_record(tmp_path):
    with open_log(tmp_path, **OPTIONS) as log, kstore.Log.open(tmp_path, readonly=True) as reader:
        for key in "abccd":
            log.append(key, key=key)
        for offset, remove in ((4, lambda: log.truncate_to(4)), (2, log.compact), (0, lambda: log.delete_before(1))):
            wait_for(lambda: all(is_settled(changed_ns(each)) for each in (tmp_path, *tmp_path.rglob("*"))))
            assert [reader[offset] for _ in range(600)] == [log[offset]] * 600
            remove()
            with pytest.raises(kstore.NoSuchRecordError):
                reader[offset]


def test_error_while_it_begins_again_loses_no_key(writer, monkeypatch):
    def refuse():
        raise OSError

    writer.append("admin", key="ann")
    table = writer.table()
    with monkeypatch.context() as patch:
        patch.setattr(writer._source, "bounds", refuse)
        with pytest.raises(OSError, match=r"^$"):
            table._begin_again()
    assert table == {b"ann": b"admin"}
