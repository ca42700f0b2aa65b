"""Appends through a mapping (rule mapped-append). `test_mapped_disks.py` has the faults of real file systems."""

import logging
import mmap
import os
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

import kstore
from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.mapped_tail import PIECE_BYTES, UNFINISHED
from kstore.errors import BackupError, ConfigError, CorruptRecordError, KafkaStorageError
from kstore.log import mapped_appends
from kstore.log.mapped_appends import BUSY_MS, ROUND_MS, MappedAppends, check_support
from kstore.log.segment.end_verdict import Writer
from kstore.log.stored_end import find_end
from tests.cli.run import Kstore
from tests.log.build import NOW, TP, append, batch, batches_of, checkpoint, crash, create, fill, open_log

FIRST = "topic-0/00000000000000000000.log"


def mapped(log):
    log.segments.active.records.map_appends()
    return log


def is_mapped(log):
    return log.segments.active.records.is_mapped


def mappings_below(path):
    return Path("/proc/self/maps").read_text().count(str(path))


def kill(manager):
    for log in manager.logs.values():
        crash(log)
    manager.close_handles()


def write_at(path, position, data):
    with path.open("r+b") as file:
        file.seek(position)
        file.write(data)


# --- the file ---


@pytest.mark.parametrize("size", [1, 1000, PIECE_BYTES - 200, PIECE_BYTES - 80, PIECE_BYTES, 3 * PIECE_BYTES])
def test_file_has_the_same_bytes_as_without_a_mapping(tmp_path, size):
    logs = open_log(tmp_path / "plain"), mapped(open_log(tmp_path / "mapped"))
    for number in range(min(300, 4 + 4 * PIECE_BYTES // size)):
        for log in logs:
            append(log, batch(value=bytes([number % 256]) * size))
    plain, copied = (next((tmp_path / name).glob("*.log")).read_bytes() for name in ("plain", "mapped"))
    assert copied == plain + bytes(HEADER_SIZE + -(len(plain) + HEADER_SIZE) % PIECE_BYTES)
    assert mappings_below(tmp_path) == 1
    for log in logs:
        log.close()
    assert mappings_below(tmp_path) == 0


@pytest.mark.parametrize("end", ["roll", "truncate", "stop"])
def test_zeros_and_mapping_end(tmp_path, managers, end):
    manager = managers(tmp_path)
    log = mapped(create(manager))
    fill(log, 3)
    segment = log.segments.active
    if end == "roll":
        log.roll(now_ms=NOW)
    elif end == "truncate":
        log.truncate_to(2, now_ms=NOW)
    else:
        log.begin_close()  # before the last flush
    assert ((tmp_path / FIRST).stat().st_size, mappings_below(tmp_path)) == (segment.size, 0)


def test_truncated_records_do_not_return_behind_shorter_ones(tmp_path, managers):
    log = mapped(create(managers(tmp_path)))
    fill(log, 20, value=b"old" * 50)
    log.truncate_to(2, now_ms=NOW)
    fill(mapped(log), 1, value=b"new")
    assert not any((tmp_path / FIRST).read_bytes()[log.segments.active.size :])


def test_deleted_log_keeps_no_mapping(tmp_path, managers):
    manager = managers(tmp_path)
    fill(mapped(create(manager)), 3)
    manager.delete(TP, now_ms=NOW)
    manager.run_due(NOW + 3_600_000)
    assert mappings_below(tmp_path) == 0


def test_fault_in_the_copy_fails_the_directory(tmp_path, managers):
    logs = [mapped(create(managers(tmp_path / name))) for name in ("a", "b")]
    for log, name in zip(logs, "ab", strict=True):  # The second one shows that the signal is not left blocked.
        fill(log, 1)
        os.truncate(tmp_path / name / FIRST, 0)
        with pytest.raises(KafkaStorageError, match="Input/output error"):
            fill(log, 1)
        assert (log.log_end_offset, log.log_dir.failure is None) == (1, False)


@pytest.mark.parametrize("cause", ["os.kill(os.getpid(), 7)", "m = mmap.mmap(f.fileno(), 9); f.trim(); m[0]"])
def test_other_bus_errors_still_end_the_process(tmp_path, cause):
    program = (
        "import mmap, os, sys; from kstore._native.storage.file_records import FileRecords\n"
        "f = FileRecords(sys.argv[1], writable=True, create=True); f.map_appends(); os.ftruncate(f.fileno(), 9)\n"
    )
    environment = {**os.environ, "ASAN_OPTIONS": "handle_sigbus=0"}
    ended = subprocess.run([sys.executable, "-c", program + cause, tmp_path / "file"], env=environment, timeout=60)
    assert ended.returncode == -signal.SIGBUS


# --- recovery ---


def test_kill_during_a_copy_leaves_the_mark_and_no_base_offset(tmp_path):
    """Recovery tells an unfinished append from a damaged length by these two signs."""
    program = (
        "import mmap, os, signal, sys; from kstore._native.storage.file_records import FileRecords\n"
        "first, second = map(bytes.fromhex, sys.stdin.read().split())\n"
        "f = FileRecords(sys.argv[1], writable=True, create=True); f.map_appends(); f.append(first)\n"
        # The second page of the mapping is gone, so the process dies when the copy reaches it.
        "os.ftruncate(f.fileno(), mmap.PAGESIZE); signal.signal(signal.SIGBUS, signal.SIG_DFL); f.append(second)\n"
    )
    first, second = batch(base_offset=3), batch(base_offset=4, value=b"v" * mmap.PAGESIZE)
    path, batches = tmp_path / "file", f"{first.hex()} {second.hex()}"
    ended = subprocess.run([sys.executable, "-c", program, path], input=batches, text=True, timeout=60)
    assert ended.returncode == -signal.SIGBUS
    assert path.read_bytes()[: len(first) + 9] == first + bytes(8) + bytes([UNFINISHED])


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
def test_kill_at_any_point_of_a_copy_is_no_loss(tmp_path, managers, caplog, rest, is_flushed):
    manager = managers(tmp_path)
    log = mapped(create(manager))
    fill(log, 3)
    if is_flushed:
        flush_and_checkpoint(manager)
    size = log.segments.active.size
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
    log = mapped(create(manager))
    fill(log, 3, value=b"v" * 30_000)
    size = log.segments.active.size // 3
    if harm == "flushed batch zeroed":
        flush_and_checkpoint(manager)
    kill(manager)
    position, data = {
        "flushed batch zeroed": (2 * size, bytes(size)),
        "middle batch zeroed": (size, bytes(size)),
        "last batch changed": (3 * size - 4, b"?"),
    }[harm]
    write_at(tmp_path / FIRST, position, data)
    assert managers(tmp_path).dirs[0].has_lost_batches


@pytest.mark.parametrize("is_flushed", [False, True])
def test_zeros_that_a_power_cut_leaves_in_a_sealed_segment_are_cut(tmp_path, is_flushed):
    log = mapped(open_log(tmp_path / "topic-0"))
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
    log = mapped(open_log(tmp_path / "topic-0"))
    fill(log, 5)
    crash(log)
    write_at(tmp_path / FIRST, 5 * len(batch()) - 4, b"?")
    with kstore.Log.open(tmp_path / "topic-0", readonly=True) as reader, pytest.raises(CorruptRecordError):
        list(reader.read(0))


@pytest.mark.parametrize("rest", ["zeros", "nothing copied", "start copied"])
def test_tools_find_no_damage_after_a_kill(tmp_path, managers, capfd, rest):
    manager = managers(tmp_path)
    (tmp_path / "meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id={'A' * 22}\n")
    log = mapped(create(manager))
    fill(log, 2)
    fill(log, 1, value=b"v" * (PIECE_BYTES - 240))  # It ends a few bytes before the end of a piece.
    write_at(tmp_path / FIRST, log.segments.active.size, RESTS[rest])
    kill(manager)
    for command in ("verify", "dump"):
        assert Kstore(capfd)("log", command, tmp_path / "topic-0").status == 0


def test_dump_finds_no_damage_if_the_writer_passes_the_size_that_it_saw(tmp_path, managers, capfd, monkeypatch):
    log = mapped(create(managers(tmp_path)))
    fill(log, 1)
    monkeypatch.setattr(
        "kstore.cli.commands.log.dump.writer_of", lambda _: fill(log, 200, value=b"v" * 1000) or Writer.LIVE
    )
    assert Kstore(capfd)("log", "dump", tmp_path / FIRST).status == 0


def test_table_of_a_reader_sees_records_that_change_neither_size_nor_times(tmp_path, managers, monkeypatch):
    monkeypatch.setattr("kstore.embedded.readonly.log.is_settled", lambda _ns: True)
    log = mapped(create(managers(tmp_path)))
    fill(log, 1, value=b"0")
    with kstore.Log.open(tmp_path / "topic-0", readonly=True) as reader:
        table = reader.table()
        for value in (b"1", b"2", b"3"):
            fill(log, 1, value=value)
            assert table.get(b"key") == value


# --- the choice of logs ---


class Rounds:
    def __init__(self, *logs):
        self.logs, self.choice, self.monotonic_ms = logs, MappedAppends(), 0
        self.run()

    def run(self, after_ms=ROUND_MS, *, appends=0, size=1000):
        for log in self.logs:
            fill(log, appends, value=bytes(size))
        self.monotonic_ms += after_ms
        self.choice.tend(self.logs, self.monotonic_ms)
        return sum(map(is_mapped, self.logs))


def test_time_of_a_mapped_file_shows_appends_after_one_round(tmp_path, managers):
    rounds = Rounds(create(managers(tmp_path)))
    assert [rounds.run(appends=200), rounds.run(appends=1)] == [1, 1]
    for appends in (1, 0, 1):
        os.utime(tmp_path / FIRST, (0, 0))
        rounds.run(appends=appends, size=1)
        assert ((tmp_path / FIRST).stat().st_mtime > 0) == bool(appends)


def test_log_is_mapped_while_it_has_many_small_appends(tmp_path, managers):
    rounds = Rounds(log := create(managers(tmp_path)))
    assert rounds.run(BUSY_MS, appends=100) == 0
    assert [rounds.run(appends=100) for _ in range(3)] == [0, 1, 1]
    assert rounds.run(appends=4, size=500_000) == 0
    assert [rounds.run(appends=200), rounds.run(appends=1), rounds.run(BUSY_MS)] == [1, 1, 0]
    assert (tmp_path / FIRST).stat().st_size == log.segments.active.size
    assert len(batches_of(log)) == log.log_end_offset


@pytest.mark.parametrize("config", [{"flush_messages": 100_000}, {"flush_ms": 1000}], ids=str)
def test_log_with_frequent_flushes_is_not_mapped(tmp_path, managers, config):
    assert Rounds(create(managers(tmp_path), **config)).run(appends=200) == 0


def test_mappings_are_limited_and_end_in_steps_on_a_full_disk(tmp_path, managers, monkeypatch):
    monkeypatch.setattr(mapped_appends, "MAX_MAPPED", 3)
    monkeypatch.setattr(mapped_appends, "ENDS_PER_ROUND", 2)
    manager = managers(tmp_path)
    rounds = Rounds(*(create(manager, number) for number in range(5)))
    assert [rounds.run(appends=200) for _ in range(2)] == [3, 3]
    manager.dirs[0].space.is_full = True
    assert [rounds.run() for _ in range(2)] == [1, 0]


def test_option_is_refused_where_a_guarantee_would_not_hold(monkeypatch):
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release="6.10.2-amd64"))
    with pytest.raises(ConfigError, match="needs ext4 or XFS, but /dev/shm/new/data is on tmpfs"):
        check_support(["/dev/shm/new/data"])
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release="6.1.0-28-amd64"))
    with pytest.raises(ConfigError, match=r"needs Linux 6\.7 or later, not 6\.1\.0-28-amd64"):
        check_support([])
