import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

import kstore
from tests.embedded.logs import compacted_log, fill, first_segment, flip, offsets, open_log
from tests.embedded.queues.jobs import drain, failures
from tests.embedded.reading.test_isolation import Transactions


@pytest.fixture
def new_queue(readable, tmp_path):
    """Each call is another worker of the same queue."""
    return lambda **options: readable.queue(path=tmp_path / "jobs.queue", **options)


def test_workers_get_each_job_once(writer, new_queue):
    fill(writer, 5)
    workers = [new_queue(), new_queue()]
    jobs = [workers[number].take() for number in (0, 1, 1, 0, 1)]
    assert [job.value for job in jobs] == [b"value %d" % number for number in range(5)]
    assert [worker.take(timeout_s=0) for worker in workers] == [None, None]


def test_block_accepts_and_exception_releases(writer, new_queue):
    writer.append('{"to": "ann"}', key="k")
    queue = new_queue()
    with pytest.raises(KeyError), queue.take() as job:
        job.json()["from"]
    with queue.take() as job:
        assert (job.key, job.delivery_count, queue.offset) == (b"k", 2, 0)
    assert (drain(new_queue()), queue.offset) == ([], 1)
    with pytest.raises(kstore.JobLostError, match="has already ended"):
        job.reject()


def test_failed_jobs_are_listed_put_back_and_discarded(writer, new_queue, caplog):
    fill(writer, 2)
    queue = new_queue(max_deliveries=2)
    with queue.take() as job:
        job.reject()
    for job in queue:
        job.release()
    assert failures(new_queue()) == [(0, 1, True), (1, 2, False)]
    assert "job failed, offset=1, deliveries=2" in caplog.text
    with pytest.raises(ValueError, match="no failed job at offset 7"):
        queue.put_back(0, 7)
    new_queue().put_back(queue.failed()[1])
    assert queue.offset == 0
    queue.discard(0)
    job = queue.take()
    assert (job.offset, job.delivery_count, queue.failed()) == (1, 1, [])


def test_released_job_waits_for_its_delay(writer):
    fill(writer, 1)
    queue, clock = writer.queue("jobs", retry_delay_s=[1, timedelta(minutes=1)]), writer._source.host.clock
    job = queue.take()
    for own_delay_s, delay_s in [(None, 1), (None, 60), (5, 5), (None, 60)]:
        job.release(delay_s=own_delay_s)
        clock.advance(seconds=delay_s - 1)
        assert drain(writer.queue("jobs")) == []
        clock.advance(seconds=1)
        job = queue.take(timeout_s=0)
    assert job.delivery_count == 5


def test_job_returns_after_its_lock_unless_it_is_renewed(writer):
    fill(writer, 2)
    queue, clock = writer.queue("jobs", lock_s=10), writer._source.host.clock
    renewed, late = queue
    clock.advance(seconds=9)
    renewed.renew()
    clock.advance(seconds=1)
    [again] = queue
    with pytest.raises(kstore.JobLostError, match=r"offset 1 .* has returned"):
        late.accept()
    again.accept()
    renewed.accept()
    assert queue.offset == 2


def test_slow_job_does_not_stop_the_others(writer, new_queue):
    fill(writer, 100)
    queue = new_queue(max_unfinished=2)
    slow, other = queue
    other.accept()
    assert (drain(queue), queue.offset) == (list(range(2, 100)), slow.offset)


def test_dropped_job_and_jobs_of_a_closed_queue_return(writer, new_queue):
    fill(writer, 1)
    with new_queue() as queue:
        queue.take()
        job = queue.take()
    assert (job.delivery_count, new_queue().take().delivery_count) == (2, 3)
    with pytest.raises(kstore.ClosedError):
        job.accept()


def test_waiting_worker_gets_a_new_job_a_released_one_and_the_close(writer, new_queue):
    queue = new_queue()
    assert list(queue.follow(timeout_s=0.01)) == []
    with ThreadPoolExecutor(1) as pool:
        first, second, third = (pool.submit(queue.take) for _ in range(3))
        writer.append("new")
        first.result().release()
        second.result().accept()
        queue.close()
        assert isinstance(third.exception(), kstore.ClosedError)


def test_threads_share_a_queue_whose_file_stays_small(writer, new_queue):
    writer.extend([b""] * 5000)
    workers = [new_queue(), new_queue()]
    held = workers[0].take()
    workers[1].take().reject()
    with ThreadPoolExecutor(4) as pool:
        done = [offset for part in pool.map(drain, workers * 2) for offset in part]
    held.accept()
    assert (sorted(done), failures(new_queue())) == (list(range(2, 5000)), [(1, 1, True)])
    assert os.path.getsize(workers[0].path) < 300_000


def test_queue_leaves_out_aborted_and_open_transactions(writer, new_queue):
    transactions, workers = Transactions(writer), [new_queue() for _ in range(2)]
    done = []
    for number in range(6):
        transactions.write(7)
        assert drain(workers[number % 2]) == []
        transactions.end(7, commit=number % 3 > 0)
        done += drain(workers[number % 2])
    assert (done, workers[0].offset) == ([2, 4, 8, 10], 12)


def test_retention_that_passes_jobs_is_an_error(writer):
    fill(writer, 6)
    queue = writer.queue("jobs")
    rejected, released, *others = queue
    rejected.reject()
    released.release()
    for job in others[:-1]:
        job.accept()
    others[-1].release()
    writer.delete_before(3)
    with pytest.raises(kstore.QueueError, match=r"from offset 1 on.*before 3.*skip_deleted"):
        queue.take()
    assert queue.failed() == [(0, 1, True, None)]
    with pytest.raises(ValueError, match="offset 0 was deleted"):
        queue.put_back(0)
    queue.skip_deleted()
    assert (drain(queue), queue.failed()) == ([5], [])
    fill(writer, 2)
    writer.delete_before(7)
    with pytest.raises(kstore.QueueError, match="from offset 6 on"):
        queue.take()


@pytest.mark.parametrize("new_records", [0, 2, 5])
def test_truncation_is_an_error_that_names_the_offset_to_go_on_at(writer, new_queue, new_records):
    fill(writer, 5)
    queue = new_queue()
    queue.take().reject()
    drain(queue)
    writer.truncate_to(3)
    fill(writer, new_records, "new")
    for worker in (queue, new_queue()):
        with pytest.raises(kstore.QueueError, match=r"queue.reset\(3\)"):
            worker.take(timeout_s=0)
        with pytest.raises(kstore.QueueError):
            writer.delete_before(worker.offset)
    new_queue().reset(3)
    assert (drain(queue), failures(queue)) == (list(range(3, 3 + new_records)), [(0, 1, True)])


def test_worker_does_not_build_on_a_record_that_another_has_read_before_a_truncation(writer, new_queue):
    fresh = new_queue()
    stale = kstore.Log.open(writer.path, readonly=True).queue(path=fresh.path)
    fill(writer, 1)
    drain(fresh)
    fill(writer, 2)
    stale.take().accept()
    writer.truncate_to(2)
    fill(writer, 2, "new")
    assert stale.take().value == b"value 2"
    with pytest.raises(kstore.QueueError, match=r"queue.reset\(2\)"):
        fresh.take()


def test_records_that_were_read_ahead_end_with_a_truncation(writer):
    fill(writer, 3)
    queue = writer.queue("jobs")
    queue.take().accept()
    writer.truncate_to(1)
    fill(writer, 1, "new")
    assert queue.take().value == b"new 1"


def test_jobs_that_are_deleted_before_the_first_take_are_missed(writer):
    queue = writer.queue("jobs")
    fill(writer, 2)
    writer.delete_before(1)
    with pytest.raises(kstore.QueueError, match="from offset 0 on"):
        queue.take()


def test_damaged_record_is_not_taken_for_a_compacted_one(writer):
    fill(writer, 10)
    queue = writer.queue("jobs")
    jobs = list(queue)
    jobs[5].release()
    flip(first_segment(writer), 5 * (writer.size_in_bytes // 10) + 7, 0x04)
    with pytest.raises(kstore.CorruptRecordError):
        queue.take(timeout_s=0)


@pytest.mark.parametrize("was_delivered", [False, True])
def test_lost_segment_is_an_error_unless_gaps_are_skipped(tmp_path, was_delivered):
    with open_log(tmp_path, segment_bytes=100) as log, log.queue("jobs") as queue:
        fill(log, 3)
        assert not was_delivered or len(list(queue)) == 3
    for file in tmp_path.rglob(f"{1:020}.*"):
        file.unlink()
    with kstore.Log.open(tmp_path, readonly=True) as log:
        with pytest.raises(kstore.QueueError, match="no record at offset 1"):
            drain(log.queue(path=queue.path))
        assert drain(log.queue(path=queue.path, skip_gaps=True)) == [2]


def test_truncation_is_noticed_if_the_same_last_record_is_appended_again(writer):
    fill(writer, 3)
    drain(queue := writer.queue("jobs"))
    last = writer[2]
    writer.truncate_to(1)
    writer.extend(["repaired", last])
    for call in (queue.take, queue.failed, queue.take):
        with pytest.raises(kstore.QueueError, match=r"queue.reset\(1\)"):
            call()
    queue.reset(1)
    assert drain(queue) == [1, 2]


def test_compaction_keeps_the_jobs_that_follow_a_truncation(tmp_path):
    with open_log(tmp_path, cleanup_policy="compact", segment_bytes=100, min_cleanable_dirty_ratio=0.01) as log:
        for key in "abc":
            log.append("old", key=key)
        drain(log.queue("jobs"))
        log.truncate_to(1)
        for key in "deef":
            log.append("new", key=key)
        log._source.host.clock.advance(hours=1)
        log.tend()
        with pytest.raises(kstore.QueueError, match=r"queue.reset\(1\)"):
            log.queue("jobs").take()
        log.queue("jobs").reset(1)
        assert drain(log.queue("jobs")) == [1, 2, 3, 4]


def test_job_is_failed_when_its_last_lock_ends_and_stays_so_after_a_reset(writer):
    fill(writer, 3)
    queue = writer.queue("jobs", lock_s=1, max_deliveries=1)
    job = queue.take()
    writer._source.host.clock.advance(seconds=1)
    queue.take().accept()
    assert failures(queue) == [(job.offset, 1, False)]
    writer.delete_before(1)
    queue.reset(2)
    assert (failures(queue), drain(queue)) == ([(0, 1, False)], [2])


def test_compacted_offsets_are_no_jobs(tmp_path):
    with compacted_log(tmp_path) as log:
        assert drain(log.queue("jobs")) == offsets(log)


def test_topic_of_the_same_name_does_not_inherit_the_queue(tmp_path):
    with kstore.LogStore.open(tmp_path, background=False) as store:
        store.create("mail")
        fill(store.log("mail"), 3)
        store.log("mail").delete_before(2)
        old = store.log("mail").queue("jobs")
        job = old.take()
        store.delete("mail")
        store.create("mail")
        fill(store.log("mail"), 3)
        for call in (job.accept, old.take):
            with pytest.raises(kstore.UnknownTopicOrPartitionError):
                call()
        assert drain(store.log("mail").queue("jobs")) == [0, 1, 2]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"max_deliveries": 0}, "max_deliveries must be in"),
        ({"max_unfinished": "9"}, "max_unfinished must be an int, not '9'"),
        ({"retry_delay_s": [1, -1]}, "retry_delay_s must be a finite time of at least 0, not -1"),
        ({"retry_delay_s": "10"}, "retry_delay_s must be .* not '10'"),
        ({"lock_s": 0}, "lock_s must be None or above 0"),
        ({"lock_s": float("nan")}, "lock_s must be .* not nan"),
        ({"isolation": "all"}, "not 'all'"),
        ({"retries": 3}, "no option 'retries'; its options are max_deliveries"),
    ],
)
def test_bad_option_is_named(writer, options, text):
    with pytest.raises((TypeError, ValueError), match=text):
        writer.queue("jobs", **options)


def test_writer_waits_for_the_directory(tmp_path):
    with ThreadPoolExecutor(1) as pool, open_log(tmp_path) as first:
        second = pool.submit(open_log, tmp_path, wait_s=None)
        with pytest.raises(kstore.DirectoryInUseError):
            open_log(tmp_path, wait_s=0.03)
        first.append("first")
    with second.result() as log:
        assert log.end_offset == 1


def test_tasks_share_a_queue_and_a_cancelled_one_releases_its_job(writer):
    async def hang(queue, has_job):
        async with await queue.take():
            has_job.set()
            await asyncio.Event().wait()

    async def work(queue, done):
        async for job in queue:
            async with job:
                done.append((job.offset, job.delivery_count))
                if job.offset == 2:
                    await job.reject()

    async def run():
        async with kstore.AsyncLog(writer).queue("jobs") as queue:
            assert await queue.take(timeout_s=0.01) is None
            hanging = asyncio.create_task(hang(queue, has_job := asyncio.Event()))
            asyncio.get_running_loop().call_soon(fill, writer, 3)
            await has_job.wait()
            hanging.cancel()
            await asyncio.wait([hanging])
            await asyncio.gather(work(queue, done := []), work(queue, done))
            await queue.put_back(*await queue.failed())
            return sorted(done)

    assert asyncio.run(run()) == [(0, 2), (1, 1), (2, 1)]
    assert drain(writer.queue("jobs")) == [2]


def test_cancelled_take_and_open_leave_nothing_behind(writer):
    async def run():
        queue = kstore.AsyncLog(writer).queue("jobs", max_deliveries=1)
        for waiting in (queue.take(), kstore.AsyncLog.open(os.path.dirname(writer.path), wait_s=None)):
            task = asyncio.create_task(waiting)
            asyncio.get_running_loop().call_soon(task.cancel)
            while not (await asyncio.wait([task], timeout=0))[0]:
                task.cancel()
            assert task.cancelled()
        return queue

    fill(writer, 1)
    assert writer.queue(path=asyncio.run(run()).path).take(timeout_s=0).delivery_count == 1
