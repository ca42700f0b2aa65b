"""Starts that fail, and stops while something is at work."""

import asyncio
import sys
import threading
from types import SimpleNamespace

import pytest

from kstore.errors import KafkaStorageError
from kstore.log.partition.flush_job import FlushJob
from kstore.model import TopicPartition
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.server import background_tasks
from kstore.server.app import open_logs
from kstore.server.backends.standalone.backend import StandaloneBackend
from kstore.server.config import server_config as config_module
from kstore.server.config.server_config import ServerConfig
from kstore.server.healing.settings import DEFAULT_SCRUB
from tests.fix_broker import Client, batch


def test_failed_start_releases_everything(start_broker, tmp_path, monkeypatch):
    overrides = {"metadata.log.dir": str(tmp_path / "metadata")}
    begun = []

    async def fail(_backend, accept_connections):
        begun.append(accept_connections.__self__)
        raise KafkaStorageError("the disk is full")

    with monkeypatch.context() as full:
        full.setattr(StandaloneBackend, "join", fail)
        with pytest.raises(KafkaStorageError):
            start_broker(overrides=overrides)
    (listeners,) = begun
    assert listeners._sockets == []
    assert start_broker(overrides=overrides).connect().create_topic("t")


def test_probable_mistakes_are_logged_once(start_broker, caplog, monkeypatch):
    monkeypatch.setattr(config_module, "_host_name", lambda: ("nowhere", "not known", True))
    broker = start_broker(overrides={"listeners": "PLAINTEXT://:0"})
    broker.call(lambda app: app.config.with_dynamic({"max.connections": "5"}, {}))
    assert caplog.text.count("nowhere, does not resolve") == 1


def test_stop_ends_beside_a_task_that_has_just_ended(start_broker, monkeypatch):
    broker = start_broker()
    app, stop_tasks = broker.app, broker.app.tasks.stop

    async def stop_and_end_a_task():
        await stop_tasks()
        task = app.context.start_task(asyncio.Event().wait())
        task.cancel()
        await asyncio.sleep(0)
        assert task.done()
        assert task in app._background

    monkeypatch.setattr(app.tasks, "stop", stop_and_end_a_task)
    broker.stop()
    assert not app._background


def test_scrub_starts_later_if_its_import_fails(start_broker, monkeypatch):
    broker = start_broker()
    monkeypatch.setattr(background_tasks, "SCRUB_RETRY_S", 0.01)
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "kstore.server.healing.scrub", None)
        broker.call(lambda app: app.tasks.start_scrubs(DEFAULT_SCRUB))
        assert not broker.app.tasks._scrubs
    broker.wait_for(lambda app: app.tasks._scrubs)


def test_due_work_ends_beside_a_cleaning_that_has_just_ended(start_broker, monkeypatch):
    broker = start_broker(overrides={"log.cleaner.enable": "false"})
    tasks, cleanings = broker.app.tasks, [SimpleNamespace(done=True)]

    async def end_a_cleaning():
        if cleanings:
            tasks._start_cleaning(cleanings.pop())
            await asyncio.sleep(0)

    monkeypatch.setattr(broker.app.context.backend, "answer_cleaner", end_a_cleaning)
    due = broker.call(lambda app: app.context.loop.create_task(tasks.do_all_that_is_due()))
    broker.wait_for(lambda _app: due.done())
    assert (due.exception(), cleanings, tasks._cleanings) == (None, [], set())


def test_a_change_that_is_at_work_when_the_broker_stops_is_completed(start_broker, monkeypatch):
    broker = start_broker()
    client = Client(broker.port)
    begun, release = threading.Event(), threading.Event()
    run = FlushJob.run

    def wait_and_run(job):
        begun.set()
        assert release.wait(30)
        run(job)

    monkeypatch.setattr(FlushJob, "run", wait_and_run)
    topic = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=1, replication_factor=1)
    client.send(CreateTopicsRequest(topics=[topic]), 7)
    assert begun.wait(30)
    stop = threading.Thread(target=broker.stop)
    stop.start()
    assert client.is_closed_by_the_broker()
    client.close()
    release.set()
    stop.join()
    assert "t" in broker.app.context.topics.image.topics
    assert start_broker().connect().produce("t", batch(b"x")).base_offset == 0


def test_partitions_are_closed_cleanly_although_the_metadata_log_is_not(start_broker, tmp_path, monkeypatch):
    broker = start_broker()
    broker.connect().create_topic("t")

    def fail(*_arguments, **_options):
        raise KafkaStorageError("the disk is full")

    monkeypatch.setattr(type(broker.app.context.backend.metadata), "close", fail)
    broker.stop()
    assert (tmp_path / "data" / ".kafka_cleanshutdown").exists()


def logs_under(tmp_path, *overrides):
    """The logs of a broker with these overrides, which has one partition with one record and a sealed segment."""
    logs = open_logs(ServerConfig.from_arguments(str(tmp_path), 9092, ["kstore.durable=false", *overrides]))
    logs.load_all(0)
    logs.run_due(0)
    log = logs.get_or_create(TopicPartition("t", 0), now_ms=0)
    log_batch = bytearray(batch(b"x"))
    log.append_as_leader(log_batch, 0, len(log_batch), leader_epoch=0, now_ms=0)
    log.maybe_increment_high_watermark(1)
    return logs, log


def test_logs_are_flushed_at_the_configured_interval(tmp_path):
    """log.flush.interval.ms is the maximum age of unflushed records, and log.flush.scheduler.interval.ms the interval
    of the check. If only one is set, it is used for both."""
    for number, (overrides, flushed_at) in enumerate(
        [
            ((), None),
            (("log.flush.interval.ms=3000",), 3000),
            (("log.flush.scheduler.interval.ms=2000",), 2000),
            (("log.flush.interval.ms=3000", "log.flush.scheduler.interval.ms=2000"), 4000),
        ]
    ):
        logs, log = logs_under(tmp_path / str(number), "log.flush.offset.checkpoint.interval.ms=100000", *overrides)
        for now_ms in range(0, 10_000, 500):
            logs.run_due(now_ms)
            assert (log.recovery_point == 1) == (flushed_at is not None and now_ms >= flushed_at), (overrides, now_ms)
        logs.close_handles()


def test_retention_uses_the_configured_intervals_and_delays(tmp_path):
    overrides = ("log.retention.check.interval.ms=4000", "log.segment.delete.delay.ms=3000", "log.retention.bytes=0")
    logs, log = logs_under(tmp_path, *overrides, "kstore.defaults=kafka")  # Otherwise the roll checks the retention.
    log.update_config(logs.default_config)
    log.roll(now_ms=0)
    first = tmp_path / "t-0" / "00000000000000000000.log"
    for now_ms in range(0, 10_000, 500):
        logs.run_due(now_ms)
        assert first.exists() == (now_ms < 4000), now_ms
        assert first.with_name(first.name + ".deleted").exists() == (4000 <= now_ms < 7000), now_ms
    logs.delete(TopicPartition("t", 0), now_ms=10_000)
    for now_ms in range(10_000, 15_000, 500):
        logs.run_due(now_ms)
        assert bool(list(tmp_path.glob("t-0*"))) == (now_ms < 13_000), now_ms
    logs.close_handles()
