"""An append to a page that has left the page cache waits alone, while a thread reads that page."""

import asyncio
import threading

import pytest

from kstore._native.log.flush import Scope
from kstore.errors import DiskWaitError
from kstore.log.config import LogConfig
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_append import CoordinatorAppend
from tests.fix_broker import batch, produce_request
from tests.fix_cold import evict, evict_file, nothing_read_by_this_thread
from tests.log import build

KEY = TopicPartition("quiet", 0)


@pytest.fixture
def broker(start_broker, cold_path):
    started = start_broker(cold_path)
    with started.connect() as client:
        client.create_topic(KEY.topic)
        assert client.produce(KEY.topic, batch(b"first")).error_code == 0
    started.run(lambda app: app.tasks.do_all_that_is_due())
    started.wait_for(lambda app: not app.context.disk_threads._running)
    started.call(lambda app: app.context.replicas.get(*KEY).log.check_end(0))  # its last use was long ago
    evict(started.config.log_dirs[0])
    return started


def test_other_producers_go_on_and_the_waiting_one_keeps_its_order(broker, monkeypatch):
    arrived, release, run = threading.Event(), threading.Event(), FlushJob.run

    def wait_and_run(job):
        if job.cold_file is not None:
            arrived.set()
            assert release.wait(30)
        run(job)

    monkeypatch.setattr(FlushJob, "run", wait_and_run)
    with broker.connect() as waiting, broker.connect() as other:
        try:
            for _ in range(3):
                waiting.send(produce_request({KEY: batch(b"late")}), 9)
            assert arrived.wait(30)
            other.create_topic("busy")
            assert other.produce("busy", batch(b"x")).error_code == 0
        finally:
            release.set()
        assert [waiting.receive().responses[0].partition_responses[0].base_offset for _ in range(3)] == [1, 2, 3]


def test_coordinator_waits_and_keeps_its_order(broker):
    async def append(app):
        done = asyncio.Event()
        appends = [CoordinatorAppend(app.context, 1, 30_000, on_done=done.set) for _ in range(3)]
        for each in appends:
            each.start(KEY, bytearray(batch(b"x")))
        assert not appends[0].is_done
        await done.wait()
        return [each.base_offset for each in appends]

    assert broker.run(append) == [1, 2, 3]


def test_follower_waits_once_even_if_the_page_is_gone_again(cold_path):
    log = PartitionLog.open(str(cold_path), KEY, LogConfig(), now_ms=0)
    log.append_as_follower(batch(b"first"))
    second = (1).to_bytes(8) + batch(b"second")[8:]
    evict(cold_path)
    for _ in range(2):
        with pytest.raises(DiskWaitError):
            log.append_as_follower(second, now_ms=10_000, wait=False)
    job = log.begin_flush(Scope.PENDING_FILES)
    job.run()
    job.complete(0)
    assert log.segments.active.records.is_end_cached()
    evict(cold_path)
    assert log.append_as_follower(second, now_ms=20_000, wait=False).first_offset == 1


def test_abort_marker_waits_for_the_last_page_of_the_transaction_index(cold_path):
    def aborted(producer_id, offset):
        data = build.batch(
            producer_id=producer_id, producer_epoch=0, base_sequence=0, transactional=True, base_offset=offset
        )
        return data + build.marker(producer_id, base_offset=offset + 1)

    log = build.open_log(cold_path)
    log.append_as_follower(aborted(1, 0))
    evict_file(*cold_path.glob("*.txnindex"))
    with pytest.raises(DiskWaitError):
        log.append_as_follower(aborted(2, 2), wait=False)
    job = log.begin_flush(Scope.PENDING_FILES)
    job.run()
    job.complete(0)
    with nothing_read_by_this_thread():
        log.append_as_follower(aborted(2, 2), wait=False)
    assert len(log.segments.active.txn_index.entries()) == 2
