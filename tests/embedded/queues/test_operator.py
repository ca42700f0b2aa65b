"""Resets alongside running jobs, and damaged jobs."""

import subprocess
import sys
from datetime import timedelta

import pytest

import kstore
from kstore.embedded.queues import resetting
from kstore.log.queues.deliveries import AVAILABLE, Change
from tests.embedded.logs import fill, first_segment, flip, open_log
from tests.embedded.queues.jobs import drain
from tests.embedded.reading.test_isolation import Transactions

HOUR = timedelta(hours=1)


def test_reset_leaves_a_running_job_with_its_worker(writer):
    writer.append("later", not_before=HOUR)
    fill(writer, 3)
    queue = writer.queue("jobs")
    queue.take().accept()
    with queue.take() as running:
        writer.queue("jobs").reset()
        assert (running.offset, drain(writer.queue("jobs"))) == (2, [1, 3])
    assert (drain(queue), [job.offset for job in queue.delayed()]) == ([], [0])


def test_reset_is_refused_far_before_a_running_job(writer, monkeypatch):
    monkeypatch.setattr(resetting, "LONGEST_READ_AHEAD", 2)
    fill(writer, 3)
    *_, running = jobs = list(queue := writer.queue("jobs"))
    with pytest.raises(ValueError, match=r"job 2 is running.*stop the workers"):
        queue.reset()
    assert (running.offset, [job.accept() for job in jobs], queue.offset) == (2, [None] * 3, 3)


@pytest.mark.parametrize("offset", [2, 5])
def test_reset_skips_the_jobs_that_a_discard_has_listed(writer, offset):
    fill(writer, 4)
    writer.append("later", not_before=HOUR)
    queue = writer.queue("jobs")
    queue.take().reject()
    queue.put_back(0)
    queue.discard(4)
    queue.reset(offset)
    assert drain(queue) == [0, *range(offset, 4)]


@pytest.mark.parametrize("resets", [1, 2])
def test_reset_after_a_truncation_skips_no_listed_job(writer, resets):
    fill(writer, 2)
    for _ in range(2):
        writer.append("later", not_before=HOUR)
    (queue := writer.queue("jobs")).discard(3)
    writer.truncate_to(3)
    for _ in range(resets):
        queue.reset(3)
    writer._source.clock().advance(hours=1)
    assert drain(queue) == [0, 1, 2]


def test_reset_keeps_a_job_that_an_earlier_release_has_put_back(writer):
    fill(writer, 2)
    (queue := writer.queue("jobs")).take().reject()
    queue._run(queue._file.apply, [Change(0, 0, AVAILABLE)])
    queue.reset(2)
    assert drain(queue) == [0]


def test_reset_of_a_script_makes_no_job_of_an_aborted_record(writer):
    (transactions := Transactions(writer)).write(7, 2)
    transactions.end(7, commit=False)
    fill(writer, 1)
    with (queue := writer.queue("jobs", isolation="read_committed")).take():
        with pytest.raises(ValueError, match="transaction at offset 0: stop the workers"):
            writer.queue("jobs").reset()
        assert drain(queue) == []


@pytest.mark.parametrize("skip", [kstore.Queue.skip_deleted, kstore.Queue._skip_missing, kstore.Queue.reset])
def test_running_job_outlives_its_record(writer, skip):
    fill(writer, 4)
    with (queue := writer.queue("jobs")).take():
        writer.delete_before(3)
        skip(queue)
    assert (drain(queue), queue.offset) == ([3], 4)


@pytest.mark.parametrize("was_delivered", [False, True])
def test_damaged_job_is_discarded_while_other_workers_are_behind(writer, was_delivered):
    fill(writer, 6)
    behind, queue = writer.queue("jobs"), writer.queue("jobs")
    behind.take().accept()
    if was_delivered:
        for job in [queue.take() for _ in range(3)]:
            job.release()
    flip(first_segment(writer), 4 * writer.size_in_bytes // 6 - 3)
    with pytest.raises(kstore.CorruptRecordError, match=r"only the job 3, run `kstore log discard \S+ jobs 3 --ex"):
        drain(queue)
    with pytest.raises(ValueError, match="offset 4"):
        queue.discard(3, 4)
    queue.discard(3)
    assert (drain(behind), queue.offset) == ([4, 5], 6)


def test_max_unfinished_holds_for_the_jobs_that_a_discard_has_listed(writer):
    fill(writer, 10)
    queue = writer.queue("jobs", max_unfinished=2)
    queue._cancel([8])
    first, second, third = (queue.take(timeout_s=0) for _ in range(3))
    assert (first.offset, second.offset, third) == (0, 1, None)
    second.release(delay_s=0)
    first.accept()
    assert drain(queue) == [1, 2, 3, 4, 5, 6, 7, 9]


def test_calls_that_inspect_a_damaged_job_name_the_repair(writer):
    fill(writer, 2)
    queue = writer.queue("jobs")
    queue.take().reject()
    for position in (writer.size_in_bytes // 2, writer.size_in_bytes):
        flip(first_segment(writer), position - 3)
    for call in (queue.counts, queue.delayed, queue.failed):
        with pytest.raises(kstore.CorruptRecordError, match=r"CRC.*`kstore log repair "):
            call()


def test_worker_says_why_retries_hold_back_new_jobs(writer, caplog):
    fill(writer, 3)
    for job in writer.queue("jobs", max_unfinished=2, retry_delay_s=60):
        job.release()
    assert "because max_unfinished jobs wait for a retry" in caplog.text


DAMAGING_WORKER = """
import glob, os, sys, kstore

log = kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "True")
queue = log.queue("jobs")
for number in range(10):
    log.append(f"job-{number}")
with open(glob.glob(f"{log.path}/*.log")[0], "r+b") as file:
    file.seek(file.read().index(b"job-2"))
    file.write(b"J")
for step in (lambda: [job.accept() for job in queue], lambda: queue.discard(2)):
    try:
        step()
    except kstore.CorruptRecordError as error:
        print("discard" if "log discard" in str(error) else "repair", flush=True)
os._exit(0)
"""


@pytest.mark.parametrize("shared", [False, True])
def test_discard_is_advised_only_if_the_later_jobs_survive_a_kill(tmp_path, shared):
    command = [sys.executable, "-c", DAMAGING_WORKER, tmp_path, str(shared)]
    advice = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    assert advice == (["repair", "repair"] if shared else ["discard"])
    if not shared:
        with open_log(tmp_path) as log:
            assert drain(log.queue("jobs")) == list(range(3, 10))
