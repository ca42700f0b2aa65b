"""A recurring job has exactly one next run."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

import kstore
from kstore.embedded.reading.views.table import Table
from tests.embedded.logs import fill, in_a_child, open_log
from tests.embedded.queues.jobs import drain

HOUR = timedelta(hours=1)


@pytest.fixture(params=[False, True], ids=["single", "shared"])
def log(request, tmp_path):
    with open_log(tmp_path, shared=request.param, durable=True) as log:
        yield log


def start_worker(log, **options):
    queue = log.queue("jobs", **options)
    queue.every("report", HOUR)
    return queue


def test_workers_that_start_together_leave_one_run(log):
    with ThreadPoolExecutor(4) as pool:
        workers = list(pool.map(start_worker, [log] * 8))
        [run] = workers[0].delayed()
        assert (run.not_before_ms % 3_600_000, log[run.offset].value) == (0, b"report")
        for number in range(3):
            log._source.clock().advance(hours=1)
            assert [offset for done in pool.map(drain, workers) for offset in done] == [number]
    assert log.end_offset == 4


@pytest.mark.parametrize("end", [kstore.Job.accept, kstore.Job.release, kstore.Job.reject, bool])
def test_one_next_run_is_left_however_a_run_ends(log, end):
    queue = start_worker(log, max_deliveries=3)
    for number in range(1, 3):
        log._source.clock().advance(hours=1)
        list(map(end, queue))
        start_worker(log).close()
        assert [run.offset for run in queue.delayed()] == [number]


def test_job_runs_once_after_a_long_pause(log):
    start_worker(log).close()
    log._source.clock().advance(days=30)
    queue = start_worker(log)
    assert (drain(queue), queue.counts().delayed) == ([0], 1)


def test_runs_do_not_pile_up_behind_a_backlog(log):
    fill(log, 3)
    queue = start_worker(log)
    for _ in range(3):
        log._source.clock().advance(hours=1)
        queue.take().accept()
    assert (drain(queue), log.end_offset) == ([3], 5)


def test_series_continues_after_a_discarded_run(log):
    queue = start_worker(log)
    queue.discard(*queue.delayed())
    for expected in ([], [1]):
        log._source.clock().advance(hours=1)
        assert drain(queue) == expected


def test_run_that_is_far_ahead_is_replaced(log):
    """A clock that was ahead leaves the same as a longer period."""
    start_worker(log).close()
    log._source.clock().advance(hours=1)
    with log.queue("jobs") as queue:
        queue.every("report", 720 * HOUR)
        assert drain(queue) == [0]
    queue = start_worker(log)
    assert [run.offset for run in queue.delayed()] == [2]
    log._source.clock().advance(hours=1)
    assert drain(queue) == [2]


def test_worker_starts_on_a_full_disk(log, monkeypatch):
    def refuse(*_, **__):
        raise kstore.KafkaStorageError("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(Table, "put", refuse)
        queue = start_worker(log)
    assert (drain(queue), len(queue.delayed())) == ([], 1)


def test_other_worker_appends_the_run_that_a_killed_one_has_not(tmp_path):
    def die_before_the_put():
        Table.put = lambda *arguments, **options: os._exit(0)
        queue.take()

    with open_log(tmp_path, shared=True) as log:
        queue = start_worker(log, max_deliveries=1)
        log._source.clock().advance(hours=1)
        assert in_a_child(die_before_the_put) == {"died": 0}
        assert (drain(queue), queue.counts()[:4]) == ([], (0, 0, 1, 1))


def test_failed_append_stops_no_worker_and_is_repeated(log, monkeypatch, caplog):
    def refuse(*arguments, **options):
        raise kstore.KafkaStorageError("the disk is full")

    queue = start_worker(log)
    log._source.clock().advance(hours=1)
    with monkeypatch.context() as patch:
        patch.setattr(Table, "put", refuse)
        assert drain(queue) == [0]
    assert "the disk is full" in caplog.text
    assert (drain(queue), queue.counts().delayed) == ([], 1)


def test_every_with_asyncio(log):
    async def main():
        async with kstore.AsyncLog(log).queue("jobs") as queue:
            await asyncio.gather(*(queue.every("report", 60, '{"kind": "report"}') for _ in range(5)))
            log._source.clock().advance(seconds=60)
            async with await queue.take() as job:
                return job.json(), (await queue.counts())[:3]

    assert asyncio.run(main()) == ({"kind": "report"}, (0, 1, 1))


def test_every_refuses_what_cannot_work(tmp_path):
    with open_log(tmp_path / "log", retention_ms=60_000) as log, kstore.Log.open(log.path, readonly=True) as readonly:
        for queue, period, words in [
            (log.queue("jobs"), 0, "above 0"),
            (log.queue("jobs"), HOUR, "retention_ms=60000"),
            (readonly.queue(path=tmp_path / "outside"), 1, "read-only"),
        ]:
            with pytest.raises(ValueError, match=words):
                queue.every("report", period)


def test_series_that_begins_again_within_its_period_skips_no_run(log):
    with start_worker(log) as queue:
        [run] = queue.delayed()
        queue.discard(run)
    assert [each.not_before_ms for each in start_worker(log).delayed()] == [run.not_before_ms]


def test_due_series_do_not_read_the_log_for_each_job_of_a_backlog(log, monkeypatch):
    log.extend([b"job"] * 200)
    queue = start_worker(log)
    log._source.clock().advance(hours=1)
    with monkeypatch.context() as patch:
        patch.setattr(Table, "latest", lambda *_: pytest.fail("the run is known"))
        for _ in range(200):
            queue.take().accept()
    assert (drain(queue), queue.counts().delayed) == ([200], 1)


def pause_beyond_retention(log):
    log._source.clock().advance(days=30)
    log.delete_before(log.end_offset)


@pytest.mark.parametrize("has_read_runs", [False, True])
@pytest.mark.parametrize("restart", ["none", "every first", "take first"])
def test_runs_that_retention_has_deleted_run_once_after_the_pause(log, has_read_runs, restart):
    def start():
        queue = start_worker(log)
        queue.every("backup", 2 * HOUR)
        return queue

    queue = start()
    if has_read_runs:
        drain(queue)
    queue._file.run(queue._file.compact)
    pause_beyond_retention(log)
    if restart == "take first":
        assert drain(log.queue("jobs")) == []
    queue = queue if restart == "none" else start()
    done = drain(queue) + drain(queue)
    assert (sorted(log[offset].value for offset in done), queue.counts().delayed) == ([b"backup", b"report"], 2)


def test_snapshot_keeps_a_missed_run_until_its_series_continues(log):
    start_worker(log).close()
    pause_beyond_retention(log)
    other = log.queue("jobs")
    assert drain(other) == []
    other._file.run(other._file.compact)
    assert drain(start_worker(log)) == [1]
    other._file.run(other._file.compact)
    assert list(start_worker(log)._file.runs) == [2]


def test_deleted_job_among_runs_is_still_an_error(log):
    start_worker(log).close()
    log.append("invoice")
    pause_beyond_retention(log)
    with pytest.raises(kstore.QueueError, match="were deleted"):
        start_worker(log).take(timeout_s=0)


def test_discarded_run_does_not_return_when_its_record_is_deleted(log):
    queue = start_worker(log)
    queue.discard(*queue.delayed())
    log.delete_finished("jobs")
    log._source.clock().advance(hours=1)
    assert (drain(queue), drain(queue), queue.counts().delayed) == ([], [], 1)
