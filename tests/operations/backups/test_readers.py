"""No queue or cursor of a backup is ahead of its log (guarantee 4.11)."""

import pytest

import kstore
from tests.embedded.logs import fill, offsets, open_log
from tests.embedded.power_cuts import Machine
from tests.embedded.queues.jobs import drain


@pytest.mark.parametrize("directory", [".", "log-0"])
@pytest.mark.parametrize("new", [None, 0, 8], ids=["not recovered", "recovered", "grown"])
def test_readers_of_a_backup_after_a_power_cut_continue_at_the_first_lost_record(tmp_path, directory, new):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        with machine.log.queue(path=tmp_path / "0" / directory / "jobs.queue") as queue:
            drain(queue)
        machine.log.cursor(path=tmp_path / "0" / directory / "reader.cursor").reset(10)
        path = machine.crash(4, starts=new is not None)
        fill(machine.log, new or 0)
        kstore.backup(path, tmp_path / "backup")
    place = tmp_path / "backup" / directory
    with open_log(tmp_path / "backup") as log, log.queue(path=place / "jobs.queue") as queue:
        fill(log, 10)
        assert drain(queue) == offsets(log.cursor(path=place / "reader.cursor")) == list(range(4, log.end_offset))
