"""A log of the library that is known to lack records does not open, until they are given up."""

import glob
import os
import re
import shlex
import shutil

import pytest

from kstore import Log, ManualClock
from kstore.errors import KafkaStorageError
from tests.slips.slips import LOSSES

RECORDS = 8
SLIPS = {name: slip for name, slip in LOSSES.items() if "segment" in name or name == "partition emptied"}
# This looks like retention. Queues and cursors that need those records raise an error.
del SLIPS["first segment removed with its indexes"]


def fill(path):
    with Log.open(path, segment_bytes=1000) as log:
        for _ in range(RECORDS):
            log.append(bytes(400))
    return path / "log-0"


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("name", SLIPS)
def test_log_opens_only_after_its_records_are_given_up(kstore, tmp_path, name, shared):
    SLIPS[name](fill(tmp_path / "events"))
    for _ in range(2):
        with pytest.raises(KafkaStorageError, match="records are lost") as refusal:
            Log.open(tmp_path / "events", shared=shared)
    assert kstore(*shlex.split(str(refusal.value).split("`")[1])[1:]).status == 0
    with Log.open(tmp_path / "events", shared=shared) as log:
        assert log[log.append("new")].value == b"new"


@pytest.mark.parametrize("shared", [False, True])
def test_log_opens_again_when_its_directory_is_back(tmp_path, shared):
    partition = fill(tmp_path / "events")
    shutil.move(partition, tmp_path / "away")
    for _ in range(2):
        with pytest.raises(KafkaStorageError, match="log-0 was removed"):
            Log.open(tmp_path / "events", shared=shared)
    shutil.move(tmp_path / "away", partition)
    with Log.open(tmp_path / "events", shared=shared) as log:
        assert len(list(log)) == RECORDS


@pytest.mark.parametrize("shared", [False, True])
def test_advice_for_a_removed_partition_begins_a_new_log_and_spares_other_files(tmp_path, shared):
    shutil.rmtree(fill(tmp_path / "events"))
    (tmp_path / "events" / "notes.txt").write_text("mine")
    with pytest.raises(KafkaStorageError, match="log-0 was removed") as refusal:
        Log.open(tmp_path / "events", shared=shared)
    for path in glob.glob(re.search(r"delete the files (\S+)", str(refusal.value))[1]):
        os.remove(path)
    with Log.open(tmp_path / "events", shared=shared) as log:
        assert log.append("new") == 0
    assert (tmp_path / "events" / "notes.txt").exists()


@pytest.mark.parametrize("shared", [False, True])
def test_unflushed_records_of_another_writer_are_no_known_loss(tmp_path, shared):
    clock = ManualClock()
    with Log.open(tmp_path / "running", durable=False, background=False, clock=clock) as log:
        log.append("flushed")
        log.flush()
        flushed_bytes = log.size_in_bytes
        log.append("unflushed")
        clock.advance(6000)
        log.tend()
        path = shutil.copytree(tmp_path / "running", tmp_path / "cut")
    assert (path / "replication-offset-checkpoint").read_text().endswith("log 0 2\n")
    os.truncate(next(path.glob("log-0/*.log")), flushed_bytes)
    with Log.open(path, shared=shared) as log:
        assert [record.value for record in log] == [b"flushed"]
