"""Shows each case of the verdicts on the end of a log and on a gap to every reader."""

import logging
import os
import shutil
from collections.abc import Callable
from itertools import product
from typing import NamedTuple

import pytest

import kstore
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.zeros_ahead import UNFINISHED
from kstore.cli.main import main
from kstore.log.cleaner.cleaning.rewrite import Rewrite
from kstore.log.file_table import CLEANER_NOTES_FILE, RECOVERIES_FILE, RECOVERY_POINT_CHECKPOINT
from kstore.log.segment.end_verdict import CASES, EndState, Reach, Writer
from kstore.log.segment.torn_writes import Rest
from kstore.log.storage.cleaner_notes import read_notes
from kstore.log.storage.directory import DiskDirectory
from kstore.log.stored_end import find_end, writer_of
from tests.embedded.logs import give_up

RECORDS, BATCH = 20, 1070
CLEAN, SPARE, TORN, DAMAGED = EndState


def write(path, flushed=RECORDS, *, is_closed=True, **options):
    """A copy of an open log is what a kill leaves."""
    with kstore.Log.open(source := path.with_name("source"), background=False, durable=False, **options) as log:
        for number in range(1, RECORDS + 1):
            log.append(b"x" * 1000)
            if number == flushed:
                log.flush()
        if not is_closed:
            shutil.copytree(source, path)
    if is_closed:
        source.rename(path)
    return sorted(path.glob("log-0/*.log"))


def command(*words):
    return main(["log", *map(str, words)])


class Seen(NamedTuple):
    records: int
    # The worst sign that the reader has given: "", "WARNING", "ERROR", or the name of an exception.
    sign: str = ""


def read(path, caplog, records=iter, **options):
    caplog.clear()
    count = 0
    try:
        with kstore.Log.open(path, **options) as log:
            for _ in records(log):
                count += 1
    except kstore.KstoreError as error:
        return Seen(count, type(error).__name__)
    level = max((record.levelno for record in caplog.records), default=0)
    return Seen(count, logging.getLevelName(level) if level >= logging.WARNING else "")


def statuses(path):
    tools = {name: command(name, path) for name in ("verify", "dump", "repair")}
    path.with_name("link-0").symlink_to(path / "log-0")
    assert command("verify", path.with_name("link-0")) == tools["verify"]
    return tools | {"backup": min(command("backup", path, path.with_name("backup")), 1)}


def overwrite(position, new):
    return lambda data: data[:position] + new + data[position + len(new) :]


class Change(NamedTuple):
    rest: Rest
    records: int
    apply: Callable[[bytes], bytes]


CHANGES = {
    "nothing": Change(Rest.NOTHING, 20, bytes),
    "batches missing": Change(Rest.NOTHING, 17, lambda data: data[: 17 * BATCH]),
    "zeros ahead": Change(Rest.ZEROS, 20, lambda data: data.ljust(32768, b"\0")),
    "zeros for batches": Change(Rest.ZEROS, 17, overwrite(17 * BATCH, bytes(3 * BATCH))),
    "cut short": Change(Rest.CUT_BATCH, 19, lambda data: data[:-300]),
    "cut at a page": Change(Rest.CUT_BATCH, 15, lambda data: data[:16384]),
    "unfinished": Change(
        Rest.UNFINISHED, 19, lambda data: overwrite(19 * BATCH + 8, bytes([UNFINISHED]))(data).ljust(32768, b"\0")
    ),
    "only marked": Change(
        Rest.ONLY_MARKED, 17, lambda data: overwrite(17 * BATCH + 8, bytes([UNFINISHED]))(data).ljust(32768, b"\0")
    ),
    "last pages missing": Change(Rest.PARTLY_WRITTEN, 15, overwrite(16384, bytes(20 * BATCH - 16384))),
    "inner page missing": Change(Rest.PARTLY_WRITTEN, 11, overwrite(12288, bytes(4096))),
    "wrong byte": Change(Rest.INVALID, 19, overwrite(19 * BATCH + 500, b"y")),
    "wrong length": Change(Rest.INVALID, 17, overwrite(17 * BATCH + 9, b"\1")),
    "lowered offset": Change(Rest.INVALID, 17, overwrite(17 * BATCH + 7, b"\1")),
    "foreign bytes": Change(Rest.INVALID, 20, lambda data: data + b"\xff" * 8 + b"\0\0\0\x40" + b"\xff" * 99),
}
UNFLUSHED_STATES = {Rest.NOTHING: CLEAN, Rest.ZEROS: SPARE, Rest.ONLY_MARKED: DAMAGED, Rest.INVALID: DAMAGED}


def test_each_combination_has_a_case_and_each_case_decides_one():
    def first_case(reach, writer, rest):
        return [case.matches(reach, writer, rest) for case in CASES].index(True)

    assert {first_case(*each) for each in product(Reach, Writer, Rest)} == set(range(len(CASES)))
    assert {change.rest for change in CHANGES.values()} == set(Rest)


@pytest.mark.parametrize("ending", ["unflushed", "flushed", "closed"])
@pytest.mark.parametrize("name", CHANGES)
def test_every_reader_follows_the_verdict_on_the_end(tmp_path, caplog, name, ending):
    path, (rest, records, change) = tmp_path / "data", CHANGES[name]
    (segment,) = write(path, 10 if ending == "unflushed" else RECORDS, is_closed=ending == "closed")
    segment.write_bytes(change(segment.read_bytes()))
    has_lost_flushed = ending != "unflushed" and records < RECORDS
    state = DAMAGED if has_lost_flushed else UNFLUSHED_STATES.get(rest, TORN)

    end = find_end(FileRecords(segment, writable=False), writer_of(path))
    assert (end.verdict.state, end.next_offset) == (state, records)
    # `dump` has always shown a batch that is cut short, and scripts rely on its exit status.
    shows, refuses = int(state is DAMAGED or rest is Rest.CUT_BATCH), int(state is DAMAGED)
    assert statuses(path) == {"verify": refuses, "dump": shows, "repair": refuses, "backup": refuses}

    readonly, writable = read(path, caplog, readonly=True), read(path, caplog)
    assert readonly.records == records
    if has_lost_flushed and writable.sign == "KafkaStorageError":
        assert readonly.sign in ("ERROR", "CorruptRecordError")
        give_up(path)
        assert read(path, caplog).records >= records
        return
    assert writable.records == records
    if state is DAMAGED:
        assert {readonly.sign, writable.sign} <= {"ERROR", "CorruptRecordError"}
    else:
        assert readonly.sign == ("WARNING" if rest is Rest.PARTLY_WRITTEN else "")
        assert read(tmp_path / "backup", caplog, readonly=True) == Seen(records)
        assert writable.sign in ("", "WARNING")


def test_missing_page_in_a_partition_without_its_log_directory_is_damage(tmp_path, caplog):
    (segment,) = write(tmp_path / "data")
    segment.write_bytes(CHANGES["inner page missing"].apply(segment.read_bytes()))
    copy = shutil.copytree(segment.parent, tmp_path / "copy/log-0", ignore=shutil.ignore_patterns(RECOVERIES_FILE))
    assert read(copy, caplog, readonly=True) == Seen(11, "CorruptRecordError")
    assert command("verify", copy) == command("dump", copy) == command("repair", copy) == 1
    assert command("repair", copy, "--execute") == command("verify", copy) == 1
    assert command("repair", copy, "--give-up", "--execute") == command("verify", copy) == 0
    assert read(copy, caplog, readonly=True) == Seen(15)


def test_zeros_in_a_closed_log_without_its_checkpoint_are_damage(tmp_path, caplog):
    (segment,) = write(path := tmp_path / "data")
    segment.write_bytes(CHANGES["zeros for batches"].apply(segment.read_bytes()))
    (path / RECOVERY_POINT_CHECKPOINT).unlink()
    assert set(statuses(path).values()) == {1}
    assert (read(path, caplog, readonly=True), read(path, caplog)) == (Seen(17, "ERROR"), Seen(17, "ERROR"))


@pytest.mark.parametrize("name", ["batches missing", "zeros for batches", "cut short", "inner page missing"])
def test_loss_under_a_running_writer_is_reported(tmp_path, caplog, name):
    (segment,) = write(path := tmp_path / "data")
    with kstore.Log.open(path, background=False):
        segment.write_bytes(CHANGES[name].apply(segment.read_bytes()))
        assert set(statuses(path).values()) == {1}
        assert read(path, caplog, readonly=True).sign in ("ERROR", "CorruptRecordError")


@pytest.mark.parametrize("segment_bytes", [100, 10_000])
def test_flush_after_the_file_was_opened_is_no_loss(tmp_path, segment_bytes):
    with kstore.Log.open(tmp_path, segment_bytes=segment_bytes) as log:
        log.append("first")
        records = FileRecords(next(tmp_path.glob("log-0/*.log")), writable=False)
        assert records.size_in_bytes
        log.append("second")
        log.flush()
        assert find_end(records, Writer.LIVE).verdict.state is CLEAN


# --- gaps ---


def by_cursor(log):
    return log.cursor(path=f"{log.path}/../../outside.cursor")


def remove(segment):
    for file in segment.parent.glob(f"{segment.stem}.*"):
        file.unlink()


def round_times(segments):
    for segment in segments:
        os.utime(segment, ns=(0, segment.stat().st_mtime_ns // 10**9 * 10**9 + 7 * 10**6))


@pytest.mark.parametrize("has_rounded_times", [False, True])
def test_every_reader_reports_a_lost_segment(tmp_path, caplog, has_rounded_times):
    segments = write(path := tmp_path / "data", segment_bytes=5500)
    round_times(segments if has_rounded_times else ())
    remove(segments[1])
    assert set(statuses(path).values()) == {1}
    assert read(path, caplog, readonly=True) == Seen(15, "WARNING")
    assert read(path, caplog, by_cursor, readonly=True) == Seen(5, "CursorError")
    assert read(path, caplog) == Seen(0, "KafkaStorageError")


@pytest.mark.parametrize(("remedy", "records"), [("--give-up", 15), ("--from=backup", 20)])
@pytest.mark.parametrize("is_closed", [False, True])
@pytest.mark.parametrize("lost", [1, 3], ids=["in the middle", "at the end"])
def test_repair_resolves_a_lost_segment(tmp_path, caplog, monkeypatch, lost, is_closed, remedy, records):
    monkeypatch.chdir(tmp_path)
    segments = write(path := tmp_path / "data", segment_bytes=5500, is_closed=is_closed)
    kstore.backup(path, "backup")
    remove(segments[lost])
    assert command("repair", path / "log-0", remedy, "--execute") == command("verify", path) == 0
    assert read(path, caplog, by_cursor, readonly=True) == Seen(records)


def test_cursor_stops_at_a_gap_even_if_the_history_is_unknown(tmp_path, caplog, capsys):
    remove(write(path := tmp_path / "data", segment_bytes=5500)[1])
    (path / "log-0" / RECOVERIES_FILE).unlink()
    assert statuses(path) == {"verify": 1, "dump": 0, "repair": 1, "backup": 1}
    assert "offsets 5 to 9 are missing" in capsys.readouterr().err
    assert read(path, caplog, by_cursor, readonly=True) == Seen(5, "CursorError")
    assert read(path, caplog, by_cursor) == Seen(0, "KafkaStorageError")


@pytest.fixture
def interrupted(tmp_path, monkeypatch):
    """A log as a kill leaves it, after the first swap of its first compaction. It lacks the offsets 3 and 4."""
    source, path, rename = tmp_path / "source", tmp_path / "data", Rewrite.rename
    monkeypatch.setattr(Rewrite, "rename", lambda self: rename(self) or path.exists() or shutil.copytree(source, path))
    with kstore.Log.open(source, cleanup_policy="compact", segment_bytes=5500, background=False) as log:
        for number in range(RECORDS):
            log.append(b"x" * 1000, key=str(number if number < 3 else max(number, 5)))
        log.compact()
    return path


def test_gaps_of_an_interrupted_compaction_are_legitimate_without_the_times_of_files(interrupted, caplog):
    for segment in interrupted.glob("log-0/*.log"):
        segment.touch()
    assert set(statuses(interrupted).values()) == {0}
    for path in (interrupted, interrupted.with_name("backup")):
        assert read(path, caplog, by_cursor, readonly=True) == Seen(18)


def test_interrupted_compaction_of_another_release_only_causes_a_warning(interrupted, caplog):
    (interrupted / "log-0" / CLEANER_NOTES_FILE).unlink()
    round_times([min(interrupted.glob("log-0/*.log"))])
    assert command("backup", interrupted, interrupted.with_name("backup")) == command("repair", interrupted) == 0
    assert read(interrupted, caplog, by_cursor, readonly=True) == Seen(18, "WARNING")


@pytest.mark.parametrize(("lost", "seen"), [(1, Seen(13, "WARNING")), (2, Seen(8, "CursorError"))])
def test_segment_that_is_lost_above_the_compacted_part_is_reported(interrupted, caplog, lost, seen):
    with kstore.Log.open(interrupted, cleanup_policy="compact", background=False):
        (interrupted / "cleaner-offset-checkpoint").write_text("0\n1\nlog 0 5\n")
        remove(sorted(interrupted.glob("log-0/*.log"))[lost])
        assert read(interrupted, caplog, by_cursor, readonly=True) == seen


def test_truncation_lowers_the_offset_below_which_gaps_are_legitimate(interrupted):
    with kstore.Log.open(interrupted, cleanup_policy="compact", background=False) as log:
        log.truncate_to(2)
        assert read_notes(DiskDirectory(log.path)).clean_offset == 2


def test_gaps_inside_a_segment_are_no_certain_loss_without_any_record_of_the_cleaner(tmp_path, caplog):
    first, *_ = write(path := tmp_path / "data", segment_bytes=5500)
    first.write_bytes(first.read_bytes()[BATCH : 3 * BATCH])
    assert command("dump", path) == 0
    assert read(path, caplog, by_cursor, readonly=True) == Seen(17, "WARNING")


def test_tools_accept_what_a_running_writer_leaves_for_a_moment(tmp_path):
    (segment,) = write(path := tmp_path / "data", is_closed=False)
    (path / "new-0").mkdir()
    segment.with_suffix(".log.deleted").write_bytes(CHANGES["zeros ahead"].apply(segment.read_bytes()))
    assert command("verify", path) == command("dump", path) == 0
