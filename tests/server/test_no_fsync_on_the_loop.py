"""A running broker calls fsync only in other threads, and a partition that waits for one waits alone."""

import asyncio
import os
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kstore.log.partition.durability import Change
from kstore.log.partition.flush_job import FlushJob
from kstore.model import TopicPartition
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.server.app import App
from kstore.server.coordinators.coordinator_append import CoordinatorAppend
from kstore.server.waiting.disk_threads import BACKGROUND_THREADS, DiskWork
from kstore.testing import EphemeralCluster
from kstore.testing.waiting import wait_for
from tests.fix_broker import UNFLUSHED, Client, StartBroker, batch, produce_request

OFTEN = {
    "log.retention.check.interval.ms": "1",
    "log.flush.offset.checkpoint.interval.ms": "1",
    "replica.high.watermark.checkpoint.interval.ms": "1",
}


@contextmanager
def no_fsync_on_a_loop() -> Iterator[None]:
    """Counts `os.fsync`, and flush jobs, which sync records from native code."""
    on_loop: list[str] = []
    elsewhere: list[None] = []

    def counted(function: Callable[[Any], None]) -> Callable[[Any], None]:
        def call(argument: Any) -> None:
            if asyncio._get_running_loop() is None:
                elsewhere.append(None)
            else:
                on_loop.append("".join(traceback.format_stack(limit=12)))
            function(argument)

        return call

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", counted(os.fsync))
        patch.setattr(FlushJob, "run", counted(FlushJob.run))
        yield
    assert not on_loop, on_loop[0]
    assert elsewhere


def test_broker_on_its_own(start_broker: StartBroker) -> None:
    start_broker().stop()  # The first change after a second start writes quorum-state.
    broker = start_broker(overrides=OFTEN)
    with no_fsync_on_a_loop(), broker.connect() as client:
        assert client.ask(InitProducerIdRequest(transactional_id=None), 1).error_code == 0
        for _ in range(2):  # The second topic finds the checkpoints of the first.
            client.create_topic("t", 3, segment_bytes="200", retention_bytes="1", flush_messages="2")
            for _ in range(8):
                assert client.produce("t", batch(bytes(100))).error_code == 0
            broker.run(lambda app: app.tasks.do_all_that_is_due())
            broker.wait_for(lambda app: app.context.replicas.get("t", 0).log.log_start_offset > 0)
            client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
        client.create_topic("internal", 1)
        # Appends of coordinators wait for the new log too, and keep their order.
        assert broker.run(append_as_coordinator) == [0, 1, 2]


def test_snapshots_of_earlier_flushes_are_unlinked_in_a_thread(start_broker: StartBroker, monkeypatch) -> None:
    loops, unlink = [], os.unlink

    def note_and_unlink(path, **options) -> None:
        if ".snapshot" in str(path):
            loops.append(asyncio._get_running_loop())
        unlink(path, **options)

    monkeypatch.setattr(os, "unlink", note_and_unlink)
    broker = start_broker(overrides=OFTEN | UNFLUSHED)
    with broker.connect() as client:
        client.create_topic("t", retention_ms="-1")
        for number in range(2):
            assert (
                client.produce("t", batch(b"x", producer_id=1, producer_epoch=0, base_sequence=number)).error_code == 0
            )
            broker.wait_for(lambda app: not app.context.replicas.get("t", 0).log.unflushed_messages)
    assert wait_for("the unlink", lambda: loops or None) == [None]


async def append_as_coordinator(app: App) -> list[int]:
    app.context.replicas.get("internal", 0).log.sync_before_append(Change.NAMES)
    done = asyncio.Event()
    appends = [CoordinatorAppend(app.context, 1, 30_000, on_done=done.set) for _ in range(3)]
    for append in appends:
        append.start(TopicPartition("internal", 0), bytearray(batch(b"x")))
    await done.wait()
    return [append.base_offset for append in appends]


def test_cluster_with_elections_and_a_truncation() -> None:
    key = TopicPartition("t", 0)
    with EphemeralCluster(config=OFTEN) as cluster, no_fsync_on_a_loop():

        def produce(count: int) -> None:
            port = int(cluster.brokers[cluster.leader("t")].rpartition(":")[2])
            with Client(port) as client:
                for _ in range(count):
                    assert client.produce("t", batch(bytes(100))).error_code == 0

        cluster.create_topic("t", partitions=6, segment_bytes=400)
        produce(3)
        cluster.faults.move_leader("t")
        produce(6)
        leader = cluster.leader("t")
        follower = cluster._nodes.get(min(cluster.brokers.keys() - {leader}))

        async def diverge() -> None:
            """Appends segments that the leader does not have."""
            partition = follower.context.replicas.get(*key)
            for _ in range(6):
                data = bytearray(batch(bytes(100)))
                partition.log.append_as_leader(data, 0, len(data), leader_epoch=partition.leader_epoch, now_ms=0)
            follower.context.backend.member.fetchers.add(key, leader)

        log = follower.context.replicas.get(*key).log
        asyncio.run_coroutine_threadsafe(diverge(), follower.context.loop).result()
        wait_for("the truncation", lambda: log.log_end_offset == 9 or None)
        produce(1)


def test_partition_that_waits_for_the_disk_waits_alone(
    start_broker: StartBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    release, run = threading.Event(), FlushJob.run

    def wait_and_run(job: FlushJob) -> None:
        assert "/slow-" not in job.directory.path or release.wait(30)
        run(job)

    monkeypatch.setattr(FlushJob, "run", wait_and_run)
    broker = start_broker()
    with broker.connect() as waiting, broker.connect() as other:
        try:
            other.create_topic("slow")
            other.create_topic("fast", flush_messages="1")
            waiting.send(produce_request({("slow", 0): batch(b"late")}), 9)
            broker.wait_for(lambda app: app.context.flusher.is_syncing(app.context.replicas.get("slow", 0).log))
            assert other.produce("fast", batch(b"x")).error_code == 0
        finally:
            release.set()
        assert waiting.receive().responses[0].partition_responses[0].error_code == 0


def test_16_urgent_syncs_run_at_once_while_background_work_is_stuck(start_broker: StartBroker) -> None:
    release, together = threading.Event(), threading.Barrier(16, timeout=30)

    async def run(app: App) -> None:
        threads = app.context.disk_threads
        for _ in range(3 * BACKGROUND_THREADS):
            threads.submit(DiskWork(lambda: release.wait(30), lambda _error: None), is_urgent=False)
        try:
            await asyncio.gather(*(threads.run(together.wait) for _ in range(16)))
        finally:
            release.set()

    start_broker().run(run)
