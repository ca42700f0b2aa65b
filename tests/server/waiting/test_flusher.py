"""Flushes that responses wait for: each waiter is woken when its own records are flushed."""

import asyncio
import threading
from pathlib import Path

import pytest

from kstore._native.storage.writeback import start_writeback
from kstore.log.partition.flush_job import FlushJob
from kstore.replica.log_copy import append_to_copy
from kstore.replica.partition import Partition
from kstore.server.app import App
from tests.fix_broker import UNFLUSHED, StartBroker, batch, produce_request


async def flush_follower(app: App, partition: Partition) -> None:
    done: asyncio.Future[object] = asyncio.Future()
    app.context.flusher.flush_all({partition: partition.log.log_end_offset}, done.set_result, on_each=lambda *_: None)
    assert await done == {}


def test_a_request_that_arrives_as_a_flush_ends_gets_a_new_flush(
    start_broker: StartBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Waiting for the finished flush would return at once, again and again, and block the event loop."""
    broker = start_broker()
    broker.connect().create_topic("t")
    complete = FlushJob.complete
    others: list[asyncio.Task[None]] = []

    async def run(app: App) -> list[int]:
        partition = app.context.replicas.get("t", 0)

        def append() -> int:
            records = bytearray(batch(b"x"))
            partition.append_as_leader(records, 0, len(records), required_acks=1, now_ms=app.clock.now_ms())
            return partition.log.log_end_offset

        def complete_and_let_another_in(job: FlushJob, now_ms: int) -> None:
            complete(job, now_ms)
            if job.records and len(others) < 5:
                others.append(asyncio.ensure_future(app.context.flusher.flush(partition, append())))

        monkeypatch.setattr(FlushJob, "complete", complete_and_let_another_in)
        await app.context.flusher.flush(partition, append())
        points = [partition.log.recovery_point]
        for other in others:
            await other
            points.append(partition.log.recovery_point)
        assert not app.context.flusher._running
        return points

    assert broker.run(run) == [1, 2, 3, 4, 5, 6]


def test_many_producers_that_wait_for_the_disk_are_all_answered(start_broker: StartBroker) -> None:
    broker = start_broker(overrides=UNFLUSHED)
    clients = [broker.connect() for _ in range(4)]
    clients[0].create_topic("t", flush_messages="1")
    for _ in range(100):
        for client in clients:
            client.send(produce_request({("t", 0): batch(b"x")}), 9)
        for client in clients:
            assert client.receive().responses[0].partition_responses[0].error_code == 0
    assert broker.call(lambda app: app.context.replicas.get("t", 0).log.recovery_point) == 400


def test_records_of_a_follower_are_durable_after_its_flush(start_broker: StartBroker) -> None:
    broker = start_broker()
    broker.connect().create_topic("t")

    async def run(app: App) -> tuple[int, int]:
        partition = app.context.replicas.get("t", 0)
        records = bytearray(batch(b"x"))
        partition.append_as_leader(records, 0, len(records), required_acks=1, now_ms=app.clock.now_ms())
        partition.become_follower(leader_id=9, epoch=partition.leader_epoch + 1)
        before = partition.log.recovery_point
        await flush_follower(app, partition)
        return before, partition.log.recovery_point

    assert broker.run(run) == (0, 1)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_held_flush_starts_after_the_move_and_flushes_the_new_log(
    start_broker: StartBroker, tmp_path: Path, role: str
) -> None:
    broker = start_broker(overrides={"log.dirs": f"{tmp_path / 'a'},{tmp_path / 'b'}"})
    broker.connect().create_topic("t")

    async def run(app: App) -> tuple[list[int], list[int]]:
        partition, logs, flusher = app.context.replicas.get("t", 0), app.context.replicas.logs, app.context.flusher
        key, source, now_ms = partition.topic_partition, partition.log, app.clock.now_ms()
        records = bytearray(batch(b"x"))
        partition.append_as_leader(records, 0, len(records), required_acks=1, now_ms=now_ms)
        if role == "follower":
            partition.become_follower(leader_id=9, epoch=partition.leader_epoch + 1)
        async with flusher.held(source):
            waits = asyncio.ensure_future(
                flusher.flush(partition, 1) if role == "leader" else flush_follower(app, partition)
            )
            for _ in range(5):
                await asyncio.sleep(0)
            assert not flusher._running
            there = next(each.path for each in logs.dirs if each is not source.log_dir)
            copy = logs.moves.begin(key, there, now_ms)
            assert copy is not None
            append_to_copy(copy, memoryview(records), max_bytes=len(records), high_watermark=0, now_ms=now_ms)
            partition.replace_log(logs.moves.complete(key, now_ms))
            before = [source.recovery_point, partition.log.recovery_point]
        await waits
        return before, [source.recovery_point, partition.log.recovery_point]

    assert broker.run(run) == ([0, 0], [0, 1])


def test_flushes_of_one_request_overlap_on_a_slow_disk(
    start_broker: StartBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = start_broker()
    client = broker.connect()
    client.create_topic("t", 16, flush_messages="1")
    together, run = threading.Barrier(16, timeout=30), FlushJob.run

    def meet_and_run(job: FlushJob) -> None:
        if job.records:
            together.wait()
        run(job)

    monkeypatch.setattr(FlushJob, "run", meet_and_run)
    response = client.ask(produce_request({("t", index): batch(b"x") for index in range(16)}), 9)
    monkeypatch.undo()
    assert [each.error_code for each in response.responses[0].partition_responses] == [0] * 16


def test_fast_flushes_share_a_thread_that_starts_their_writes_first(
    start_broker: StartBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = start_broker(overrides={"kstore.durable": "false"})
    client = broker.connect()
    client.create_topic("t", 4, flush_messages="1")
    started: list[int] = []

    def count_and_start(files: list[object]) -> None:
        started.append(len(files))
        start_writeback([*files, object()])

    monkeypatch.setattr("kstore.server.waiting.flusher_core.start_writeback", count_and_start)
    broker.call(lambda app: setattr(app.context.flusher, "_flush_ns", 1))
    response = client.ask(produce_request({("t", index): batch(b"x") for index in range(4)}), 9)
    assert [each.error_code for each in response.responses[0].partition_responses] == [0] * 4
    assert started == [4]
