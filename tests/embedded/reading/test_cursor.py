"""Cursors deliver each record at least once, and raise if the log has lost their place."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import kstore
from tests.cli.run import Kstore
from tests.embedded.logs import compacted_log, fill, first_segment, flip, give_up, offsets, open_log
from tests.embedded.reading.test_isolation import Transactions

RESET = r"Call cursor.reset\(\) to continue at the start of the log"


@pytest.fixture
def cursor(readable, tmp_path):
    return readable.cursor("mailer") if isinstance(readable, kstore.Log) else readable.cursor(path=tmp_path / "place")


def commit_after(cursor, count):
    list(cursor.read(limit=count))
    cursor.commit()


def test_read_begins_at_the_last_commit(writer, cursor):
    fill(writer, 5)
    cursor.commit()
    assert offsets(cursor.read(limit=2)) == offsets(cursor.read(limit=2)) == [0, 1]
    cursor.commit(flush=True)
    records = list(cursor)
    assert (cursor.offset, offsets(records)) == (2, [2, 3, 4])
    cursor.commit(records[0])
    assert offsets(cursor.follow(timeout_s=0)) == [3, 4]


def test_commit_within_a_batch_keeps_the_rest(writer, cursor):
    writer.extend(["a", "b", "c"])
    next(cursor.follow())
    cursor.commit()
    assert offsets(cursor) == [1, 2]


def test_cursors_are_independent_and_survive_closing(tmp_path, capfd):
    with open_log(tmp_path) as log:
        fill(log, 3)
        commit_after(log.cursor("a"), 1)
        commit_after(log.cursor("00000000000000000000.log"), 2)
    with open_log(tmp_path) as log:
        assert [log.cursor(name).offset for name in ("a", "00000000000000000000.log", "new")] == [1, 2, 0]
    assert Kstore(capfd)("log", "verify", "--strict", log.path).status == 0


WORKER = """
import sys, kstore
cursor = kstore.Log.open(sys.argv[1]).cursor("worker")
for record in cursor.follow():
    print(record.offset, flush=True)
    cursor.commit()
"""


@pytest.mark.full
def test_killed_worker_skips_no_record(tmp_path):
    with open_log(tmp_path) as log:
        fill(log, 100_000)
    seen = []
    for _ in range(3):
        with subprocess.Popen([sys.executable, "-c", WORKER, tmp_path], stdout=subprocess.PIPE) as worker:
            lines = [worker.stdout.readline() for _ in range(100)]
            worker.send_signal(signal.SIGKILL)
            seen += map(int, lines + worker.stdout.readlines())
    assert set(seen) == set(range(max(seen) + 1))
    assert len(seen) - len(set(seen)) <= 2


def test_retention_past_the_cursor_raises_until_it_is_reset(tmp_path):
    with open_log(tmp_path) as log:
        fill(log, 6)
        cursor = log.cursor("mailer")
        commit_after(cursor, 2)
        log.delete_before(2)
        assert offsets(cursor) == [2, 3, 4, 5]
        log.delete_before(4)
        with pytest.raises(kstore.CursorError, match=f"from offset 2 to 3 were deleted. {RESET}"):
            cursor.read()
        cursor.reset()
        assert offsets(cursor) == [4, 5]


@pytest.mark.parametrize("new_records", [0, 2, 9])
def test_truncation_below_the_cursor_raises_also_after_new_appends(writer, cursor, new_records):
    fill(writer, 5)
    commit_after(cursor, 4)
    writer.truncate_to(2)
    fill(writer, new_records, "new")
    with pytest.raises(kstore.CursorError, match=RESET):
        cursor.follow()
    cursor.reset(2)
    assert len(list(cursor)) == new_records


def test_truncation_between_read_and_commit_is_noticed(writer, cursor):
    fill(writer, 3)
    list(cursor)
    writer.truncate_to(1)
    fill(writer, 5, "new")
    cursor.commit()
    with pytest.raises(kstore.CursorError, match="offset 2 has a different record"):
        cursor.read()


def test_truncation_during_a_read_names_the_offset_to_reset_to(writer, cursor):
    fill(writer, 4)
    records = cursor.follow(timeout_s=0)
    assert offsets(next(records) for _ in range(4)) == [0, 1, 2, 3]
    writer.truncate_to(2)
    fill(writer, 5, "new")
    with pytest.raises(kstore.CursorError, match=r"cursor.reset\(2\)"):
        next(records)


def test_cursor_continues_after_records_that_were_given_up(tmp_path):
    with open_log(tmp_path) as log:
        fill(log, 4)
        commit_after(log.cursor("mailer"), 4)
    os.truncate(first_segment(log), first_segment(log).stat().st_size // 2)
    (tmp_path / ".kafka_cleanshutdown").unlink()
    give_up(tmp_path)
    with open_log(tmp_path) as log:
        fill(log, 2)
        assert offsets(log.cursor("mailer")) == [4, 5]


def test_compaction_of_the_last_read_record_is_no_error(tmp_path):
    with open_log(tmp_path) as log:
        log.append("first", key="0")
        commit_after(log.cursor("mailer"), 1)
    with compacted_log(tmp_path) as log:
        assert offsets(log.cursor("mailer")) == offsets(log)


def test_commit_at_the_end_passes_transaction_markers(writer):
    transactions, cursor = Transactions(writer), writer.cursor("mailer")
    for commit in (True, False):
        transactions.write(7)
        transactions.end(7, commit=commit)
    assert offsets(cursor.read(isolation="read_committed")) == [0]
    cursor.commit()
    writer.delete_before(4)
    assert (cursor.offset, list(cursor)) == (4, [])


def test_readonly_log_needs_a_file_and_writes_nothing_into_its_directory(writer, tmp_path):
    fill(writer, 1)
    before = sorted((tmp_path / "events").rglob("*"))
    log = kstore.Log.open(writer.path, readonly=True)
    with pytest.raises(ValueError, match="name the cursor's file"):
        log.cursor("mailer")
    commit_after(log.cursor("mailer", path=tmp_path / "place"), 1)
    assert sorted((tmp_path / "events").rglob("*")) == before


@pytest.mark.parametrize("name", ["", "../x", "a/b", "a b", "x" * 201])
def test_invalid_name_is_refused(writer, name):
    with pytest.raises(ValueError, match="the name of a cursor must have"):
        writer.cursor(name)


def test_damaged_or_foreign_file_is_neither_used_nor_overwritten(writer, cursor):
    fill(writer, 3)
    commit_after(cursor, 1)
    path = Path(cursor.path)
    flip(path, path.read_bytes().index(b"01 ") + 1, 0x02)
    damaged = path.read_bytes()
    for call in (cursor.read, cursor.commit, cursor.reset):
        with pytest.raises(kstore.CursorError, match="is damaged or is not a cursor file: delete it"):
            call()
    assert path.read_bytes() == damaged


def test_file_of_another_partition_is_refused(tmp_path):
    with kstore.LogStore.open(":memory:") as store:
        store.create("orders", partitions=2)
        store.log("orders", 0).cursor(path=tmp_path / "place").reset()
        with pytest.raises(kstore.CursorError, match="is a cursor of orders-0, not of orders-1"):
            store.log("orders", 1).cursor(path=tmp_path / "place").read()


def test_commit_after_close_raises(writer, readable, cursor):
    fill(writer, 1)
    list(cursor)
    readable.close()
    with pytest.raises(kstore.ClosedError):
        cursor.commit()


def test_commit_of_a_record_passes_the_marker_after_it(writer):
    transactions, cursor = Transactions(writer), writer.cursor("mailer")
    transactions.write(7)
    transactions.end(7, commit=True)
    cursor.commit(next(cursor.follow()))
    writer.delete_before(2)
    assert list(cursor) == []


@pytest.mark.parametrize("reset", [False, True])
def test_truncation_of_passed_markers_and_aborted_records_is_noticed(writer, cursor, reset):
    transactions = Transactions(writer)
    for commit in (True, False):
        transactions.write(7)
        transactions.end(7, commit=commit)
    list(cursor.read(isolation="read_committed"))
    cursor.reset(4) if reset else cursor.commit()
    writer.truncate_to(2)
    fill(writer, 4)
    with pytest.raises(kstore.CursorError, match="offset 3 has a different record"):
        cursor.read()


def test_commits_keep_no_file_open(writer, cursor):
    fill(writer, 3)
    for _ in cursor:
        cursor.commit()
    assert cursor.path not in {os.path.realpath(link) for link in Path("/proc/self/fd").iterdir()}


def test_commit_creates_a_file_again_that_was_deleted_meanwhile(writer, cursor):
    fill(writer, 3)
    for record in cursor:
        cursor.commit()
        assert cursor.offset == record.offset + 1
        os.unlink(cursor.path)


def test_two_readers_of_one_cursor_commit_in_turn(writer):
    fill(writer, 4)
    cursors = [writer.cursor("mailer"), writer.cursor("mailer")]
    for record in writer:
        cursors[record.offset % 2].commit(record)
        assert writer.cursor("mailer").offset == record.offset + 1


def test_commit_within_a_piece_does_not_reach_a_new_topic_of_the_same_name():
    with kstore.LogStore.open(":memory:") as store:
        store.create("orders")
        fill(store.log("orders"), 3)
        cursor = store.log("orders").cursor("mailer")
        records = cursor.read()
        next(records)
        store.delete("orders")
        store.create("orders")
        with pytest.raises(kstore.UnknownTopicOrPartitionError):
            cursor.commit()
        assert not os.path.exists(cursor.path)


def test_commit_within_a_piece_passes_markers_and_raises_after_close(writer):
    transactions, cursor = Transactions(writer), writer.cursor("mailer")
    transactions.write(7)
    transactions.end(7, commit=True)
    fill(writer, 2)
    records = cursor.read()
    next(records)
    cursor.commit()
    assert cursor.offset == 2
    next(records)
    writer.close()
    with pytest.raises(kstore.ClosedError):
        cursor.commit()
