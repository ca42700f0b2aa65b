"""The usual work of a broker with a cold page cache: the event loop reads nothing from the disk."""

import os
from contextlib import contextmanager

import pytest

from kstore.clock import ManualClock
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_append import CoordinatorAppend
from tests.fix_broker import UNFLUSHED, batch, records_in
from tests.fix_cold import evict, nothing_read_by_this_thread
from tests.server.quotas.requests import set_quota

pytestmark = pytest.mark.linux

KEY = TopicPartition("cold", 0)
SEGMENT_BYTES = 1_000_000
HOUR_MS = 3_600_000


class Scene:
    """A partition whose indexes have entries in their files, and more in memory."""

    def __init__(self, start_broker, path, overrides=None, **config):
        self.clock = ManualClock()
        self.broker = start_broker(path, clock=self.clock, overrides=overrides)
        self.client = self.broker.connect()
        self.client.create_topic(KEY.topic, segment_bytes=str(SEGMENT_BYTES), index_interval_bytes="1", **config)
        self.log = self.broker.call(lambda app: app.context.replicas.get(*KEY).log)
        self.produce(5)
        self.client.fetch(KEY.topic, 0)  # The first request of a kind imports its handler.
        self.broker.call(lambda app: self.log.flush(now_ms=self.clock.now_ms()))
        self.produce(5)
        self.pass_time(1000)

    def batch(self, size):
        self.clock.advance(1)
        return batch(bytes(size), timestamp=self.clock.now_ms())

    def produce(self, count, size=100):
        for _ in range(count):
            assert self.client.produce(KEY.topic, self.batch(size)).error_code == 0

    def pass_time(self, duration_ms):
        self.clock.advance(duration_ms)
        self.broker.run(lambda app: app.tasks.do_all_that_is_due())
        self.broker.wait_for(lambda app: not app.context.disk_threads._running)

    @contextmanager
    def cold(self):
        evict(self.broker.config.log_dirs[0])
        watch = nothing_read_by_this_thread()
        self.broker.call(lambda app: watch.__enter__())
        yield
        self.broker.call(lambda app: watch.__exit__(None, None, None))


@pytest.fixture
def scene(start_broker, cold_path):
    return Scene(start_broker, cold_path)


def test_fetch(scene):
    scene.broker.call(lambda app: scene.log.reset_positions())
    with scene.cold():
        assert [record.offset for record in records_in(scene.client.fetch(KEY.topic, 7).records)] == [7, 8, 9]


def test_appends_that_fill_a_page_of_the_indexes(scene):
    with scene.cold():
        scene.produce(600)


def test_periodic_flush(start_broker, cold_path):
    scene = Scene(start_broker, cold_path, UNFLUSHED)
    with scene.cold():
        scene.pass_time(120_000)
    index = scene.log.segments.active.offset_index
    assert scene.log.recovery_point == scene.log.log_end_offset
    assert os.path.getsize(index.path) == index.size_in_bytes


def test_roll_by_a_producer(scene):
    with scene.cold():
        scene.produce(1, SEGMENT_BYTES - 500)
    assert len(scene.log.segments) == 2


def test_roll_by_a_coordinator(scene):
    data = bytearray(scene.batch(SEGMENT_BYTES - 500))
    with scene.cold():
        scene.broker.call(lambda app: CoordinatorAppend(app.context, 1, 30_000, on_done=list).start(KEY, data))
        scene.broker.wait_for(lambda app: len(scene.log.segments) == 2)


@pytest.mark.parametrize("config", [{"retention_ms": "20000"}, {"cleanup_policy": "compact", "segment_ms": "20000"}])
def test_roll_of_an_idle_segment(start_broker, cold_path, config):
    scene = Scene(start_broker, cold_path, **config)
    with scene.cold():
        scene.pass_time(HOUR_MS)
        scene.pass_time(2000)
    assert scene.log.segments.active.base_offset == 10


def test_change_of_the_metadata(scene):
    set_quota(scene.client, "client-id", consumer_byte_rate=1e9)
    with scene.cold():
        set_quota(scene.client, "client-id", consumer_byte_rate=2e9)
