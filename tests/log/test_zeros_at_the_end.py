"""Zeros after the last batch of a broker's segment, as a kill leaves them (rule zeros-ahead)."""

import logging
import os
from pathlib import Path

import pytest

import kstore
from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.zeros_ahead import PIECE_BYTES, UNFINISHED
from kstore.errors import BackupError, CorruptRecordError
from kstore.log.segment.end_verdict import Writer
from kstore.log.stored_end import find_end
from tests.cli.run import Kstore
from tests.log.build import NOW, TP, batch, batches_of, checkpoint, crash, create, fill, open_log

FIRST = "topic-0/00000000000000000000.log"


def add_zeros(path):
    size = path.stat().st_size + HEADER_SIZE
    os.truncate(path, size + -size % PIECE_BYTES)


def kill(manager):
    for log in manager.logs.values():
        crash(log)
    manager.close_handles()


def write_at(path, position, data):
    with path.open("r+b") as file:
        file.seek(position)
        file.write(data)


# --- recovery ---


def unfinished(data, copied):
    """Batches of which a killed process has copied the bytes at these positions."""
    found = bytearray(byte if position in copied else 0 for position, byte in enumerate(data))
    found[8] = UNFINISHED
    return found


TWO = batch(base_offset=3, leader_epoch=0) + batch(base_offset=4, leader_epoch=0)
RESTS = {
    "zeros": b"",
    "nothing copied": unfinished(TWO, ()),
    "start copied": unfinished(TWO, range(30)),
    "end copied": unfinished(TWO, range(30, len(TWO))),
    "all copied": unfinished(TWO, range(len(TWO))),
}


def flush_and_checkpoint(manager):
    for step in range(4):
        manager.run_due(NOW + step * 600_000)
    assert checkpoint(Path(manager.dirs[0].path), "recovery-point-offset-checkpoint") == {0: 3}


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("rest", RESTS)
def test_kill_at_any_point_of_an_append_is_no_loss(tmp_path, managers, caplog, rest, is_flushed):
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 3)
    if is_flushed:
        flush_and_checkpoint(manager)
    size = log.segments.active.size
    add_zeros(tmp_path / FIRST)
    write_at(tmp_path / FIRST, size, RESTS[rest])
    assert find_end(FileRecords(tmp_path / FIRST, writable=False), Writer.LIVE).position == size
    with kstore.Log.open(tmp_path / "topic-0", readonly=True) as reader:
        assert [record.offset for record in reader.read(0)] == [0, 1, 2]
    kill(manager)
    log = managers(tmp_path).get(TP)
    assert (log.log_end_offset, log.log_dir.has_lost_batches, (tmp_path / FIRST).stat().st_size) == (3, False, size)
    assert rest != "zeros" or [each.message for each in caplog.records if each.levelno >= logging.WARNING] == []


@pytest.mark.parametrize("harm", ["flushed batch zeroed", "middle batch zeroed", "last batch changed"])
def test_zeros_hide_no_loss(tmp_path, managers, harm):
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 3, value=b"v" * 30_000)
    size = log.segments.active.size // 3
    if harm == "flushed batch zeroed":
        flush_and_checkpoint(manager)
    kill(manager)
    add_zeros(tmp_path / FIRST)
    position, data = {
        "flushed batch zeroed": (2 * size, bytes(size)),
        "middle batch zeroed": (size, bytes(size)),
        "last batch changed": (3 * size - 4, b"?"),
    }[harm]
    write_at(tmp_path / FIRST, position, data)
    assert managers(tmp_path).dirs[0].has_lost_batches


@pytest.mark.parametrize("is_flushed", [False, True])
def test_zeros_that_a_power_cut_leaves_in_a_sealed_segment_are_cut(tmp_path, is_flushed):
    log = open_log(tmp_path / "topic-0")
    fill(log, 3)
    size = log.segments.active.size
    log.roll(now_ms=NOW)
    fill(log, 2)
    crash(log)
    os.truncate(tmp_path / FIRST, PIECE_BYTES)
    log = open_log(tmp_path / "topic-0", clean_shutdown=False, recovery_point=3 if is_flushed else 0)
    assert (len(batches_of(log)), log.log_dir.has_lost_batches, (tmp_path / FIRST).stat().st_size) == (5, False, size)
    log.close()


# --- readers in other processes ---


@pytest.mark.parametrize(("number", "position", "byte"), [(4, 70, 1), (1, 8, UNFINISHED)], ids=["value", "length"])
def test_zeros_hide_no_damage_from_a_backup(tmp_path, number, position, byte):
    with kstore.Log.open(tmp_path / "log") as log:
        for _ in range(5):
            log.append(b"value", key=b"key")
    (file,) = (tmp_path / "log").rglob("*.log")
    for name in (".kafka_cleanshutdown", "*-offset-checkpoint"):  # as after a kill
        for found in (tmp_path / "log").rglob(name):
            found.unlink()
    write_at(file, number * len(batch()) + position, bytes([byte]))
    os.truncate(file, PIECE_BYTES)
    with pytest.raises(BackupError, match="is damaged"):
        kstore.backup(tmp_path / "log", tmp_path / "backup")


def test_zeros_hide_no_damage_from_a_reader(tmp_path):
    log = open_log(tmp_path / "topic-0")
    fill(log, 5)
    crash(log)
    add_zeros(tmp_path / FIRST)
    write_at(tmp_path / FIRST, 5 * len(batch()) - 4, b"?")
    with kstore.Log.open(tmp_path / "topic-0", readonly=True) as reader, pytest.raises(CorruptRecordError):
        list(reader.read(0))


@pytest.mark.parametrize("rest", ["zeros", "nothing copied", "start copied"])
def test_tools_find_no_damage_after_a_kill(tmp_path, managers, capfd, rest):
    manager = managers(tmp_path)
    (tmp_path / "meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id={'A' * 22}\n")
    log = create(manager)
    fill(log, 2)
    fill(log, 1, value=b"v" * (PIECE_BYTES - 240))  # It ends a few bytes before the end of a piece.
    add_zeros(tmp_path / FIRST)
    write_at(tmp_path / FIRST, log.segments.active.size, RESTS[rest])
    kill(manager)
    for command in ("verify", "dump"):
        assert Kstore(capfd)("log", command, tmp_path / "topic-0").status == 0


def test_dump_finds_no_damage_if_the_writer_passes_the_size_that_it_saw(tmp_path, managers, capfd, monkeypatch):
    log = create(managers(tmp_path))
    fill(log, 1)
    add_zeros(tmp_path / FIRST)
    monkeypatch.setattr(
        "kstore.cli.commands.log.dump.writer_of", lambda _: fill(log, 200, value=b"v" * 1000) or Writer.LIVE
    )
    assert Kstore(capfd)("log", "dump", tmp_path / FIRST).status == 0


def test_table_of_a_reader_sees_records_that_do_not_change_the_size(tmp_path, managers, monkeypatch):
    monkeypatch.setattr("kstore.embedded.readonly.source.is_settled", lambda _ns: True)
    log = create(managers(tmp_path))
    fill(log, 1, value=b"0")
    add_zeros(tmp_path / FIRST)
    with kstore.Log.open(tmp_path / "topic-0", readonly=True) as reader:
        table = reader.table()
        for value in (b"1", b"2", b"3"):
            fill(log, 1, value=value)
            assert table.get(b"key") == value
