"""A log of the library that is known to lack records does not open, until they are given up."""

import shlex
import shutil

import pytest

from kstore import Log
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
