"""The requests of one round share one wait, and none of them pays for that."""

import asyncio
import threading

import pytest

from kstore.errors import NotLeaderOrFollowerError
from kstore.log.partition.flush_job import FlushJob
from tests.durable.crashed import append_directly, durable_broker, journal_of
from tests.fix_broker import batch


@pytest.fixture
def broker(tmp_path):
    with durable_broker(tmp_path) as broker:
        broker.create("t", partitions=2, retention_ms=-1, segment_ms=10**15)
        for number in range(2):
            append_directly(broker, b"first", number)
        yield broker


def partition_of(broker, number):
    return broker._host.app.context.replicas.get("t", number)


def append(broker, number, value=b"v"):
    """Returns a future with the errors of its flush, and the number of its records that were not durable then."""
    partition, records = partition_of(broker, number), bytearray(batch(value, timestamp=broker.clock.now_ms()))
    partition.append_as_leader(records, 0, len(records), required_acks=1, now_ms=broker.clock.now_ms())
    end_offset, done = partition.log.log_end_offset, asyncio.get_running_loop().create_future()
    broker._host.app.context.flusher.flush_all(
        {partition: end_offset},
        lambda errors: done.set_result((errors, max(0, end_offset - partition.log.durable_offset))),
    )
    return done


def test_requests_of_one_round_have_one_wait_for_each_partition(broker):
    async def run():
        waits = [append(broker, number % 2) for number in range(10)]
        assert [len(waiters) for waiters in broker._host.app.context.flusher._running.values()] == [1, 1]
        return await asyncio.gather(*waits)

    assert (broker._host.run(run()), journal_of(broker).rounds) == ([({}, 0)] * 10, 1)


def test_request_that_joins_after_an_earlier_flush_has_begun_waits_for_its_own_records(broker):
    async def run():
        direct = asyncio.ensure_future(broker._host.app.context.flusher.flush(partition, 2))
        records = bytearray(batch(b"v", timestamp=broker.clock.now_ms()))
        partition.append_as_leader(records, 0, len(records), required_acks=1, now_ms=broker.clock.now_ms())
        await asyncio.sleep(0)
        first = asyncio.get_running_loop().create_future()
        broker._host.app.context.flusher.flush_all({partition: 2}, first.set_result)
        return await asyncio.gather(append(broker, 0), first, direct)

    partition = partition_of(broker, 0)
    assert broker._host.run(run()) == [({}, 0), {}, None]


def test_slow_sync_of_another_partition_does_not_hold_a_request(broker, monkeypatch):
    def run_when_released(job):
        assert released.wait(30)
        run_job(job)

    async def run():
        small, slow, large = append(broker, 0), append(broker, 1), append(broker, 1, bytes(200_000))
        results = [await small, slow.done()]
        released.set()
        return [*results, await slow, await large]

    released, run_job = threading.Event(), FlushJob.run
    monkeypatch.setattr(FlushJob, "run", run_when_released)
    assert broker._host.run(run()) == [({}, 0), False, ({}, 0), ({}, 0)]


def test_error_reaches_only_the_requests_of_its_partition(broker):
    async def run():
        kept, lost = append(broker, 0), append(broker, 1)
        partition.become_follower(leader_id=9, epoch=partition.leader_epoch + 1)
        partition.log.truncate_to(1, now_ms=0)
        return await asyncio.gather(kept, lost)

    partition = partition_of(broker, 1)
    kept, (errors, _) = broker._host.run(run())
    assert (kept, {key: type(each) for key, each in errors.items()}) == (({}, 0), {partition: NotLeaderOrFollowerError})
