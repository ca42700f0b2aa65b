"""Delayed jobs, counts, errors, stops, poison_jobs, and the deletion of finished records."""

import asyncio
import errno
import fcntl
import os
import signal
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

import kstore
from kstore._native.system import calls
from kstore.embedded import tending
from kstore.embedded.process import locks
from kstore.embedded.queues import poison_jobs
from tests.embedded.logs import NOW, fill, flip, open_log, wait_for
from tests.embedded.queues.jobs import drain

HOUR = timedelta(hours=1)


@pytest.fixture(params=[False, True], ids=["owned", "shared"])
def shared(request):
    return request.param


@pytest.fixture
def log(tmp_path, shared):
    with open_log(tmp_path / "log", shared=shared) as log:
        yield log


def test_delayed_jobs_wait_for_their_time_and_stop_no_other(log):
    log.append("later", not_before=HOUR, headers={"to": "ann"})
    with log.batch() as batch:
        for _ in range(9):
            batch.append("soon", not_before=NOW + 1000)
    log.append("now", headers={"kstore.not_before": str(NOW)})
    with log.queue("jobs", max_unfinished=2) as queue:
        assert drain(queue) == [10]
    queue = log.queue("jobs", max_unfinished=2)
    log._source.clock().advance(seconds=1)
    assert (drain(queue), queue.delayed()) == (list(range(1, 10)), [(0, NOW + 3_600_000)])
    log._source.clock().advance(hours=1)
    assert queue.take().delivery_count == 1
    with pytest.raises(ValueError, match="milliseconds"):
        log.append("in seconds", not_before=NOW // 1000)


@pytest.mark.parametrize("time", [f"{NOW + 5000}.4", "2030-01-01T00:00Z", "", None, "-1", f" {NOW}", str(NOW // 1000)])
def test_job_with_an_invalid_time_fails_and_runs_only_if_it_is_put_back(log, time):
    log.append("invalid", headers=[("kstore.not_before", time)])
    log.append("next")
    queue = log.queue("jobs")
    assert drain(queue) == [1]
    [job] = queue.failed()
    assert (job.offset, job.delivery_count) == (0, 0)
    assert job.error.endswith(f"whole milliseconds since 1970, not {None if time is None else time.encode()!r}")
    queue.put_back(job)
    assert drain(queue) == [0]


def test_delayed_job_is_discarded_also_before_a_worker_has_read_it(log):
    queue = log.queue("jobs")
    log.append("now")
    log.append("later", not_before=HOUR)
    with pytest.raises(ValueError, match="no delayed or damaged one"):
        queue.discard(0, 1)
    queue.discard(*queue.delayed())
    assert (drain(queue), queue.offset) == ([0], 2)


def test_counts(log):
    queue = log.queue("jobs")
    assert queue.counts() == (0, 0, 0, 0, None)
    fill(log, 6)
    log.append("later", not_before=HOUR)
    running = queue.take()
    queue.take().reject()
    queue.take().release(delay_s=60)
    log._source.clock().advance(seconds=5)
    assert queue.counts() == (3, 1, 2, 1, 5)
    running.accept()
    drain(queue)
    assert queue.counts() == (0, 0, 2, 1, None)
    log._source.clock().advance(hours=1)
    assert queue.counts() == (2, 0, 0, 1, 3605)


@pytest.mark.parametrize("end", ["its worker ends", "its lock expires", "it is dropped"])
def test_looking_changes_nothing(log, end):
    log.append("100 euros")
    worker = log.queue("pay", max_deliveries=1, lock_s=1)
    held = [worker.take()]
    ends = {"its worker ends": worker.close, "its lock expires": lambda: log._source.clock().advance(seconds=1)}
    ends.get(end, held.clear)()
    before, viewer = Path(worker.path).read_bytes(), worker if end == "it is dropped" else log.queue("pay")
    assert (viewer.counts()[:4], viewer.failed(), viewer.delayed(), viewer.offset) == ((1, 0, 0, 0), [], [], 0)
    assert Path(worker.path).read_bytes() == before
    assert (log.queue("pay", max_deliveries=1) if end == "its worker ends" else worker).take(timeout_s=0) is None
    assert viewer.counts().failed == 1


@pytest.mark.parametrize(("policy", "keys"), [("compact", 3), ("compact,delete", 0)])
def test_delete_finished_keeps_the_table_of_a_log_that_is_only_compacted(tmp_path, shared, caplog, policy, keys):
    options = {"shared": shared, "cleanup_policy": policy, "delete_finished": "mailer"}
    with kstore.Log.open(tmp_path, **options) as log:
        log.extend(kstore.Message("member", key) for key in "abc")
        drain(log.queue("mailer"))
        assert log.delete_finished("mailer") == 3 - keys
        log.tend()
    with kstore.Log.open(tmp_path, **options) as log:
        assert len(log.table()) == keys
    assert caplog.text.count("would also delete the current values") == bool(keys)


def test_failed_job_that_keeps_a_segment_is_named_with_its_command(tmp_path, shared, caplog):
    with open_log(tmp_path, shared=shared, delete_finished="mailer", segment_bytes=1000) as log:
        queue = log.queue("mailer")
        fill(log, 3)
        queue.take().accept()
        queue.take().reject()
        log.tend()
        assert not caplog.messages
        fill(log, 30)
        drain(queue)
        log.tend()
        log.tend()
        kept = log.size_in_bytes - log._source.fetch(1, 1).position
    [line] = caplog.messages
    assert f"at offset 1 keeps {kept} bytes" in line
    assert f"`kstore log discard {log.path} mailer --failed --execute`" in line


def test_cursor_without_a_commit_that_keeps_a_segment_is_named(tmp_path, caplog):
    with open_log(tmp_path, delete_finished="mailer", segment_bytes=1000) as log:
        queue, cursor = log.queue("mailer"), log.cursor("typo")
        fill(log, 30)
        log.tend()
        assert not caplog.messages
        drain(queue)
        log.tend()
    [line] = caplog.messages
    assert line.startswith(f"{cursor.path}: this cursor has never committed")


def test_traps_are_named(tmp_path, caplog):
    with open_log(tmp_path) as log:
        log.append("dropped")
        log.append("too late", not_before=HOUR)
    with open_log(tmp_path, retention_ms=1000) as log:
        queue = log.queue("mailer", max_deliveries=1)
        assert len(list(map(bool, queue))) == 1
        log.queue("mailre")
    for words in ("use `with job:`", "retention may delete a delayed job", "new queue beside mailer"):
        assert words in caplog.text


@pytest.mark.parametrize("shared", [False, True])
def test_delay_beyond_the_retention_is_refused(tmp_path, shared):
    with open_log(tmp_path, shared=shared, retention_ms=HOUR) as log, log.batch() as batch:
        headers = {"kstore.not_before": str(log._source.clock().now_ms() + 3_600_001)}
        for append in (
            lambda: log.append("job", not_before=2 * HOUR),
            lambda: batch.append("job", not_before=2 * HOUR),
            lambda: asyncio.run(kstore.AsyncLog(log).append("job", not_before=2 * HOUR)),
            lambda: log.extend(["first", kstore.Message("job", headers=headers)]),
            lambda: log.table().put("key", "job", replaces=None, headers=headers),
        ):
            with pytest.raises(ValueError, match="retention_ms=3600000 could delete the job"):
                append()
        assert log.append("job", not_before=HOUR) == 0


def test_delay_is_checked_against_the_current_retention_of_a_topic(tmp_path):
    with kstore.LogStore.open(tmp_path) as store:
        store.create("jobs")
        (log := store.log("jobs")).append("job", not_before=HOUR)
        store.configure("jobs", retention_ms=1000)
        with pytest.raises(ValueError, match="retention_ms=1000"):
            log.append("job", not_before=HOUR)


@pytest.mark.parametrize("suffix", [".queue", ".state"])
def test_deletion_searches_no_locks_for_the_files_of_open_queues(writer, suffix, monkeypatch):
    fill(writer, 1)
    queues = [writer.queue(path=f"{writer.path}/{number}{suffix}") for number in range(20)]
    assert [drain(queue) for queue in queues] == [[0]] * 20
    searches = []
    monkeypatch.setattr(calls, "has_posix_lock", searches.append)
    assert writer.delete_finished(queues[0].path) == 1
    assert len(searches) < 10


def test_failed_jobs_keep_their_errors(writer):
    fill(writer, 4)
    with writer.queue("jobs", max_deliveries=1) as queue:
        with pytest.raises(ZeroDivisionError), queue.take():
            raise ZeroDivisionError("two\nlines \udc80")
        queue.take().reject("\N{EURO SIGN}" * 500)
        queue.take().reject()
        held = queue.take()
    queue = writer.queue("jobs", max_deliveries=1)
    assert queue.take(timeout_s=0) is None
    errors = ["ZeroDivisionError: two\nlines ?", "\N{EURO SIGN}" * 100, None, "the worker ended while it had the job"]
    assert [job.error for job in queue.failed()] == errors
    for _ in range(100):
        queue.put_back(held.offset)
        queue.take().reject("x" * 300)
    assert [job.error for job in queue.failed()] == [*errors[:3], "x" * 300]
    assert os.path.getsize(queue.path + "+errors.queue") < 20_000


@pytest.mark.parametrize("torn", [b'\n[0, "sec', b"\n[0", b"\n\0\0\0", b'\n[7, "\xff"]', b'\n[7, "a\\"]'])
def test_torn_line_of_an_error_costs_no_other_text(writer, torn):
    fill(writer, 2)
    queue = writer.queue("jobs")
    queue.take().reject('first "]')
    with Path(queue.path + "+errors.queue").open("ab") as file:
        file.write(torn)
    for _ in range(100):
        queue.take().reject("x" * 300)
        assert [job.error for job in queue.failed()] == ['first "]', "x" * 300]
        queue.put_back(1)


def test_signal_handler_stops_a_worker_after_its_job(writer, request):
    fill(writer, 3)
    queue = writer.queue("jobs")
    previous = signal.signal(signal.SIGUSR1, lambda *_: queue.stop())
    request.addfinalizer(lambda: signal.signal(signal.SIGUSR1, previous))
    for job in queue.follow():
        with job:
            signal.raise_signal(signal.SIGUSR1)
    assert drain(writer.queue("jobs")) == [1, 2]


def test_last_delivery_after_a_crash_runs_alone_in_its_process(writer, monkeypatch):
    fill(writer, 4)
    with writer.queue("jobs", max_deliveries=2, lock_s=1) as crashing:
        held = [crashing.take(), crashing.take()]
    writer._source.clock().advance(seconds=2)
    one, other = (writer.queue("jobs", max_deliveries=2) for _ in range(2))
    with one.take() as job:
        assert (job.offset, other.take(timeout_s=0)) == (held[0].offset, None)
    monkeypatch.setattr(poison_jobs, "PATIENCE_S", 0)
    with one.take():
        assert drain(other) == [2, 3]


def test_queue_opens_where_rights_cannot_be_copied(writer, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EINVAL, "not mapped")

    for name in ("chown", "chmod"):
        monkeypatch.setattr(os, name, refuse)
    fill(writer, 1)
    assert drain(writer.queue("jobs")) == [0]


def test_worker_whose_lock_of_the_directory_does_not_show_is_refused(writer, monkeypatch):
    monkeypatch.setattr(locks, "LOOKS", 2)
    with Path(writer.path, "jobs.queue+errors.queue").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        with pytest.raises(kstore.QueueError, match="another mount"):
            writer.queue("jobs")


def test_slowest_reader_decides_the_deletion(log, tmp_path):
    fill(log, 10)
    queue, inside, outside = log.queue("jobs"), log.cursor("audit"), log.cursor(path=tmp_path / "outside")
    jobs = list(queue)
    jobs.pop(7).reject()
    for job in jobs:
        job.accept()
    assert log.delete_finished("jobs", outside.path) == log.delete_finished("audit") == 0
    inside.reset(5)
    outside.reset(3)
    assert (log.delete_finished(outside.path), log.delete_finished("jobs")) == (3, 5)
    inside.reset(10)
    for path, position in ((inside.path, 30), (queue.path, 3), (queue.path, 900)):
        flip(Path(path), position)
        assert log.delete_finished("jobs") == 5
        flip(Path(path), position)
    assert log.delete_finished("jobs") == 7
    queue.discard(7)
    assert log.delete_finished("jobs") == 10
    with pytest.raises(ValueError, match="at least one"):
        log.delete_finished()


def test_records_that_replace_finished_ones_are_kept(writer):
    fill(writer, 5)
    drain(writer.queue("jobs"))
    writer.truncate_to(2)
    fill(writer, 5, "other")
    assert writer.delete_finished("jobs") == 0


def test_background_work_and_close_delete_finished_records(tmp_path, shared, monkeypatch):
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 0.01)
    with kstore.Log.open(tmp_path / "log", shared=shared, delete_finished="jobs", segment_bytes=1000) as log:
        with pytest.raises(ValueError, match="to delete_finished"):
            log.queue(path=tmp_path / "unnamed")
        fill(log, 50)
        assert len(drain(log.queue("jobs"))) == 50
        wait_for(lambda: len(list(Path(log.path).glob("*.log*"))) == 1)
    assert kstore.Log.open(log.path, readonly=True).start_offset == 50


def test_readers_without_a_commit_or_with_another_ending_keep_their_records(tmp_path):
    with open_log(tmp_path, delete_finished="jobs") as log:
        fill(log, 5)
        drain(log.queue("jobs"))
        cursor = log.cursor("audit")
        assert log.delete_finished() == 0
        cursor.reset(4)
        kstore.Log.open(tmp_path, readonly=True).cursor(path=tmp_path / "other.state").reset(2)
        assert log.delete_finished() == 2


@pytest.mark.parametrize("shared", [False, True])
def test_open_deletes_the_segments_that_an_earlier_program_has_finished(tmp_path, shared):
    with kstore.Log.open(tmp_path, segment_bytes=1000) as log, log.queue("mailer") as queue:
        for _ in range(4):
            log.append(bytes(600))
        for _ in range(3):
            queue.take().accept()
    with kstore.Log.open(tmp_path, shared=shared, delete_finished="mailer") as log:
        assert [int(file.name[:20]) for file in tmp_path.glob("log-0/*.log*")] == [3]
        assert log.queue("mailer").take().offset == 3


@pytest.mark.parametrize("shared", [False, True])
def test_short_programs_that_finish_all_jobs_get_no_warning(tmp_path, shared, caplog):
    for count in (1, 1, 0, 0, 1, 0, 1, 1):
        with kstore.Log.open(tmp_path, shared=shared, delete_finished="mailer") as log, log.queue("mailer") as queue:
            log.extend([b"job"] * count)
            assert len(drain(queue)) == count
    assert not [record for record in caplog.records if record.levelname in ("WARNING", "ERROR")]


def test_background_work_deletes_finished_jobs_of_a_queue_whose_log_was_dropped(tmp_path, shared, monkeypatch):
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 0.01)
    log = kstore.Log.open(tmp_path, shared=shared, segment_bytes=1024, delete_finished="jobs")
    fill(log, 100)
    queue, host = log.queue("jobs"), log._source.host
    del log
    with closing(host), queue, kstore.Log.open(tmp_path, readonly=True) as reader:
        assert len(drain(queue)) == 100
        wait_for(lambda: reader.start_offset > 0)
