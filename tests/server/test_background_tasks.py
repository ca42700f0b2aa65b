"""The periodic tasks of a broker, and how their failures are logged."""

import logging
import threading
from pathlib import Path

import pytest

from kstore.clock import ManualClock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.dirs.background_work import RetentionWork
from kstore.log.dirs.space_check import SpaceCheck
from kstore.log.file_table import INCARNATION_FILE
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.background_tasks import IDLE_SPACE_CHECKS, Tasks
from kstore.server.metadata import catalog
from kstore.server.responses import new_producer_id
from tests.fix_broker import batch
from tests.judge.java import wait_until

NONE, UNKNOWN_TOPIC, COORDINATOR_LOADING, STORAGE = 0, 3, 14, 56
TOPIC, BROKER = 2, 4


def refusals(client):
    """The error of every kind of change, with its message."""
    Topic = CreateTopicsRequest.CreatableTopic
    Grown = CreatePartitionsRequest.CreatePartitionsTopic
    Resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    Config = IncrementalAlterConfigsRequest.AlterableConfig
    topic = Topic(name="new", num_partitions=1, replication_factor=1)
    yield client.ask(CreateTopicsRequest(topics=[topic]), 7).topics[0]
    yield client.ask(DeleteTopicsRequest(topic_names=["t"]), 5).responses[0]
    yield client.ask(CreatePartitionsRequest(topics=[Grown(name="t", count=3, assignments=None)]), 3).results[0]
    for kind, name, key in ((TOPIC, "t", "retention.ms"), (BROKER, "", "log.retention.ms")):
        config = Config(name=key, config_operation=0, value="1000000")
        resource = Resource(resource_type=kind, resource_name=name, configs=[config])
        yield client.ask(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0]


def test_failed_metadata_directory_is_explained_to_clients_and_logged_once(start_broker, tmp_path, caplog, monkeypatch):
    # An earlier test may have logged the same refusals a moment ago.
    monkeypatch.setattr(catalog, "refusals", RateLimitedLogger(catalog.log))
    monkeypatch.setattr(new_producer_id, "refusals", RateLimitedLogger(logging.getLogger(new_producer_id.__name__)))
    broker = start_broker(overrides={"metadata.log.dir": str(tmp_path / "metadata")})
    client = broker.connect()
    client.create_topic("t")
    caplog.clear()

    def fail(app):
        log_dir = app.context.backend.metadata._log.log_dir
        log_dir.fail("testing", OSError(5, "Input/output error"))
        app.context.backend.metadata._snapshot_bytes = 0  # makes a snapshot due

    broker.call(fail)
    for _ in range(2):
        for answer in refusals(client):
            assert answer.error_code == STORAGE
            assert str(tmp_path / "metadata") in answer.error_message
            assert "Input/output error" in answer.error_message
    for _ in range(3):
        assert client.ask(InitProducerIdRequest(transactional_id=None), 4).error_code == COORDINATOR_LOADING
    Topic = MetadataRequest.MetadataRequestTopic
    asked = MetadataRequest(topics=[Topic(name="auto")], allow_auto_topic_creation=True)
    assert client.ask(asked, 12).topics[0].error_code == UNKNOWN_TOPIC
    # Existing partitions still serve produce and fetch requests.
    assert client.produce("t", batch(b"x")).error_code == NONE
    assert client.values("t") == [b"x"]
    for _ in range(3):
        broker.run(lambda app: app.context.backend.tend_metadata())
    assert [record.levelno for record in caplog.records if "metadata log" in record.getMessage()] == [logging.ERROR]
    assert len([record for record in caplog.records if record.levelno >= logging.WARNING]) == 3, caplog.text


def test_repeated_failure_of_a_task_is_logged_once(start_broker, monkeypatch, caplog):
    """A task that fails at every run must not fill the log with its traceback."""
    failures = []

    async def fail(tasks):
        failures.append(1)
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(Tasks, "sweep_connections", fail)
    monkeypatch.setattr("kstore.server.background_tasks.SWEEP_MS", 1)
    broker = start_broker()
    broker.wait_for(lambda app: len(failures) >= 3)
    assert len([record for record in caplog.records if "failed" in record.getMessage()]) == 1


def test_flushes_do_not_wait_for_the_disk_reads_of_retention(broker):
    """Retention reads the timestamps of cold segments in a thread, and the other log tasks do not wait for it."""
    client = broker.connect()
    client.create_topic("old", retention_ms="1")
    client.produce("old", batch(b"x", timestamp=1))
    asked, is_told = threading.Event(), threading.Event()

    def look_up():
        asked.set()
        assert is_told.wait(30)

    def tend(app):
        tick, log = app.logs.tick, app.context.replicas.get("old", 0).log
        app.logs.tick = lambda *now: [RetentionWork(log, look_up, lambda log: True), *tick(*now)]
        try:
            return app.tasks.tend_logs()
        finally:
            app.context.loop.call_soon(setattr, app.logs, "tick", tick)

    broker.run(tend)  # returns although the lookup is still blocked
    assert asked.wait(30)
    assert client.fetch("old", 0).records != b""
    is_told.set()
    broker.wait_for(lambda app: app.context.replicas.get("old", 0).log.log_start_offset == 1)


def test_a_broker_stops_while_a_disk_is_asked_for_the_age_of_old_records(start_broker):
    broker = start_broker()
    client = broker.connect()
    client.create_topic("old")
    is_told = threading.Event()

    def tend(app):
        log = app.context.replicas.get("old", 0).log
        work = RetentionWork(log, lambda: is_told.wait(30), lambda log: True)
        app.logs.tick = lambda *_: [work]
        return app.tasks.tend_logs()

    broker.run(tend)
    threading.Timer(0.05, is_told.set).start()
    broker.stop()
    assert is_told.is_set()


@pytest.mark.kstore(process=False)
def test_failed_directory_ends_the_incarnation_and_is_reported(kstore_cluster):
    node = kstore_cluster._nodes.controller
    told = []
    backend, (log_dir,) = node.context.backend, node.context.replicas.logs.dirs
    backend.member.on_log_dir_failure = lambda: told.append(True)
    incarnation = Path(log_dir.path) / INCARNATION_FILE
    assert incarnation.exists()
    node.host.call_locked(backend.on_log_dir_failure)
    wait_until(lambda: not incarnation.exists(), timeout=30, what="the incarnation ends")
    assert told == [True]


def test_back_end_learns_of_a_failed_directory(start_broker, tmp_path):
    broker = start_broker(overrides={"log.dirs": f"{tmp_path / 'a'},{tmp_path / 'b'}"})
    told = []

    def fail(app):
        app.context.backend.on_log_dir_failure = lambda: told.append(True)
        app.logs.dirs[1].fail("testing", OSError(5, "Input/output error"))

    broker.call(fail)
    broker.wait_for(lambda _: told)


def test_work_other_than_flushes_keeps_its_order_in_one_thread(broker, monkeypatch):
    class Piece:
        def __init__(self, name, milliseconds=0):
            self.name, self.milliseconds = name, milliseconds

        def run(self):
            clock.advance(self.milliseconds)
            events.append(f"run {self.name}")

        def complete(self, now_ms):
            events.append(f"complete {self.name}")

    events = []
    clock = ManualClock()

    def tend(app):
        monkeypatch.setattr(app.context, "clock", clock)
        tick = app.logs.tick
        app.logs.tick = lambda *now: [Piece("a"), Piece("b", 100), Piece("c")]
        app.context.loop.call_soon(setattr, app.logs, "tick", tick)
        return app.tasks.tend_logs()

    broker.run(tend)
    assert events == ["run a", "run b", "run c", "complete a", "complete b", "complete c"]


def test_one_tick_leads_to_all_flushes_that_are_due(start_broker, monkeypatch):
    monkeypatch.setattr("kstore.server.background_tasks.LOG_TICK_MS", 3_600_000)
    monkeypatch.setattr("kstore.log.dirs.manager.LogManager.FLUSHES_PER_TICK", 2)
    clock = ManualClock()
    broker = start_broker(clock=clock)
    client = broker.connect()
    client.create_topic("t", 7, flush_ms="1000")
    for partition in range(7):
        client.produce("t", batch(b"x"), partition=partition)
    clock.advance(1000)
    broker.run(lambda app: app.tasks.tend_logs())
    broker.wait_for(lambda app: all(app.context.replicas.get("t", each).log.recovery_point for each in range(7)))


def test_deletions_beyond_one_turn_are_all_done(start_broker, monkeypatch) -> None:
    monkeypatch.setattr("kstore.server.background_tasks.WORK_AT_ONCE", 2)
    broker = start_broker(overrides={"log.segment.delete.delay.ms": "0"})
    directory, client = Path(broker.call(lambda app: app.config.log_dirs[0])), broker.connect()
    client.create_topic("t", 7)
    assert len(list(directory.glob("t-*"))) == 7
    client.ask(DeleteTopicsRequest(topic_names=["t"]), 5)
    wait_until(lambda: not list(directory.glob("t-*")), timeout=30, what="the directories are removed")


def test_space_of_an_idle_directory_is_measured_rarely_and_after_each_change(start_broker, monkeypatch):
    async def count_runs(app):
        runs.clear()
        for _ in range(2 * IDLE_SPACE_CHECKS):
            await app.tasks.check_space()
        return len(runs)

    for interval in ("SPACE_CHECK_MS", "LOG_TICK_MS"):
        monkeypatch.setattr(f"kstore.server.background_tasks.{interval}", 3_600_000)
    runs, broker = [], start_broker()
    monkeypatch.setattr(SpaceCheck, "run", lambda check: runs.append(check))
    client = broker.connect()
    client.create_topic("idle")
    broker.run(count_runs)
    assert broker.run(count_runs) == 2
    client.produce("idle", batch(b"value"))
    assert broker.run(count_runs) == 3
