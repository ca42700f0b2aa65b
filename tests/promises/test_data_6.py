"""A queue of format 6 goes on after the power cut that its log has had."""

import shutil
from pathlib import Path

import pytest

import kstore
from tests.promises.content_6 import FLUSHED, JOBS

FORMAT_6 = Path(__file__).resolve().parent / "format-6"


@pytest.mark.parametrize("shared", [True, False])
@pytest.mark.parametrize("how", ["closed", "killed"])
def test_queue_hands_out_a_new_record_at_a_finished_offset(tmp_path, how, shared):
    directory = shutil.copytree(FORMAT_6 / how / JOBS, tmp_path / JOBS)
    with kstore.Log.open(directory, shared=shared) as log:
        log.append("new")
        assert [record.value.decode() for record in log] == [*FLUSHED, "new"]
        with log.queue(JOBS) as queue:
            assert [job.value for job in list(queue)] == [b"new"]
            assert [job.offset for job in queue.failed()] == [0]
