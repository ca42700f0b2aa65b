"""The note of the last flush outlives recoveries, so that damage is not taken for a power cut."""

import pytest

from kstore.log import recoveries
from kstore.log.file_table import RECOVERIES_FILE
from tests.chaos.disk import REAL_FILE_SYSTEMS, fill, small_disk
from tests.embedded.logs import fill_flushed
from tests.embedded.power_cuts import Machine


@pytest.mark.parametrize("kind", ["owned", "shared", "store"])
def test_recoveries_keep_the_flushed_offset(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(recoveries, "MAX_LINES", 4)
    with Machine(tmp_path, kind) as machine:
        fill_flushed(machine.log, 5)
        for _ in range(6):
            machine.crash(5)
            assert recoveries.read_flushed_offset(machine.log.path) == 5
        machine.log.cursor("reader").reset()
        assert recoveries.read_flushed_offset(machine.log.path) == 5
        assert recoveries.read_recoveries(machine.log.path)[0].end_offset == 0


@pytest.mark.parametrize("kind", ["owned", "store"])
def test_truncation_lowers_the_flushed_offset(tmp_path, kind):
    with Machine(tmp_path, kind) as machine:
        fill_flushed(machine.log, 5)
        machine.log.truncate_to(3)
        assert recoveries.read_flushed_offset(machine.log.path) == 3


@pytest.mark.full
@pytest.mark.linux
@pytest.mark.parametrize("file_system", REAL_FILE_SYSTEMS)
def test_full_disk_keeps_the_flushed_offset_and_the_newest_lines(tmp_path, file_system):
    with small_disk(tmp_path / "disk", 2, file_system) as disk:
        (disk / RECOVERIES_FILE).write_bytes(recoveries.FLUSHED % 7)
        recoveries.begin_recoveries(str(disk), 0)
        fill(disk / "filler")
        for _ in range(200):
            known_id = recoveries.read_recoveries(str(disk))[-1].id
            recoveries.note_recovery(str(disk), 9, 0, has_lost_flushed=False)
            assert recoveries.lost_offset(recoveries.read_recoveries(str(disk)), known_id, 10) == 9
        assert recoveries.read_flushed_offset(str(disk)) == 7
