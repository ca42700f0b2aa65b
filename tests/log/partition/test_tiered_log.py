"""A tiered log keeps the producers of released records, or marks that it may lack them (rule keep-producers)."""

import errno
from pathlib import Path
from unittest.mock import patch

import pytest

from kstore.log.config import LogConfig
from kstore.log.file_table import PARTIAL_FILE, TIERED_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.tiered_note import TieredNote
from tests.log.build import NOW, append, batch, crash, fill, open_log

TIERED = LogConfig(remote_storage_enable=True)


def released_log(path: Path) -> PartitionLog:
    log = open_log(path, TIERED)
    log.end_partial()
    append(log, batch(producer_id=7, producer_epoch=0, base_sequence=0))
    fill(log, 1)
    log.maybe_increment_log_start_offset(2)
    assert log.delete_old_segments(NOW) == 1
    return log


@pytest.mark.parametrize("loses_snapshot", [False, True])
def test_log_loads_the_snapshot_at_its_start_or_becomes_partial(tmp_path: Path, loses_snapshot: bool) -> None:
    crash(released_log(tmp_path))
    if loses_snapshot:
        (tmp_path / f"{2:020d}.snapshot").unlink()
    log = open_log(tmp_path, TIERED)
    assert (7 not in log.producer_state.producers) == (tmp_path / PARTIAL_FILE).exists() == loses_snapshot


def test_emptied_log_gets_the_file_only_when_it_becomes_tiered(tmp_path: Path) -> None:
    log = open_log(tmp_path)
    log.truncate_fully_and_start_at(5, now_ms=NOW + 1000)
    assert not (tmp_path / PARTIAL_FILE).exists()
    log.update_config(TIERED)
    assert log.directory.modified_ms(PARTIAL_FILE) == NOW + 1000


def test_file_is_removed_only_while_tiering_is_explicitly_off(tmp_path: Path) -> None:
    log = open_log(tmp_path, TIERED)
    for config, exists in ((LogConfig(), True), (LogConfig(remote_log_delete_on_disable=True), False), (TIERED, True)):
        log.update_config(config)
        assert (tmp_path / PARTIAL_FILE).exists() == exists


def test_file_is_removed_if_tiering_was_turned_off_while_the_log_was_closed(tmp_path: Path) -> None:
    for config, exists in ((TIERED, True), (LogConfig(), True), (LogConfig(remote_log_delete_on_disable=True), False)):
        crash(open_log(tmp_path, config))
        assert (tmp_path / PARTIAL_FILE).exists() == exists


def test_copy_of_a_tail_stays_partial(tmp_path: Path) -> None:
    copy = open_log(tmp_path / "copy", TIERED)
    copy.truncate_fully_and_start_at(2, now_ms=NOW)
    copy.copy_state_from(released_log(tmp_path / "original"))
    assert (tmp_path / "copy" / PARTIAL_FILE).exists()


@pytest.mark.parametrize("content", [b"", b"2", b"\0\0\0\0", None])
def test_note_that_a_power_cut_has_damaged_counts_all_records_as_released(
    tmp_path: Path, content: bytes | None
) -> None:
    crash(released_log(tmp_path))
    (tmp_path / TIERED_FILE).unlink() if content is None else (tmp_path / TIERED_FILE).write_bytes(content)
    assert open_log(tmp_path, TIERED).tiered_note.deleted_offset == 0


def test_note_that_a_full_disk_refuses_is_written_later(tmp_path: Path) -> None:
    log = open_log(tmp_path)
    with patch.object(type(log.directory), "append_file", side_effect=OSError(errno.ENOSPC, "No space")):
        log.update_config(TIERED)
    assert (log.tiered_note.saw_switch, log.log_dir.failure) == (True, None)
    log.store_tiered_note()
    crash(log)
    assert open_log(tmp_path).tiered_note.saw_switch
    assert (tmp_path / TIERED_FILE).exists()


@pytest.mark.parametrize("note", [TieredNote(1, saw_switch=True), None])
def test_copy_gets_the_note_of_its_original(tmp_path: Path, note: TieredNote | None) -> None:
    original, copy = open_log(tmp_path / "original"), open_log(tmp_path / "copy", TIERED)
    original.set_tiered_note(note)
    copy.copy_state_from(original)
    crash(copy)
    assert open_log(tmp_path / "copy").tiered_note == note
