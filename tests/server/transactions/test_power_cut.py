"""A power cut may take the last records of the coordinator, and leave those of the partitions, or the reverse."""

import shutil
import time

import pytest

from kstore.clock import ManualClock
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from tests.fix_broker import batch
from tests.judge.java import wait_until
from tests.server.handlers.raw_member import Member
from tests.server.handlers.test_delete_records import delete
from tests.server.handlers.test_update_features import TRANSACTION_VERSION, update
from tests.server.transactions.test_transactions import NONE, TransactionalProducer, commit_offset, committed_values
from tests.server.transactions.test_version_2 import Producer, can_initialize

STATE = "__transaction_state-0"
OVERRIDES = {"transaction.state.log.num.partitions": "1"}


def forget_flushes(data):
    """A power cut takes only records that were not flushed. Otherwise the broker would refuse the shorter log."""
    (data / RECOVERY_POINT_CHECKPOINT).write_text("0\n0\n")


def initialized(client):
    """A new producer, which aborts the transaction of the previous one."""
    wait_until(lambda: can_initialize(client, "t"), timeout=20, what="the last transaction is aborted")
    return TransactionalProducer(client)


@pytest.mark.parametrize("version", [0, 2])
def test_transaction_that_the_coordinator_has_lost_is_aborted(start_broker, tmp_path, version):
    broker = start_broker(overrides=OVERRIDES)
    client = broker.connect()
    client.create_topic("orders", 1)
    if version:
        assert update(client, (TRANSACTION_VERSION, version)).error_code == NONE
    producer = TransactionalProducer(client)
    producer.add(0)
    assert producer.produce(0, b"early") == NONE
    broker.stop()
    data = tmp_path / "data"
    shutil.copytree(data / STATE, tmp_path / "kept")

    broker = start_broker(overrides=OVERRIDES)
    client = broker.connect()
    for _ in range(3):
        producer = initialized(client)
    producer.add(0)
    assert producer.produce(0, b"lost") == NONE
    broker.stop()
    shutil.rmtree(data / STATE)
    shutil.copytree(tmp_path / "kept", data / STATE)
    forget_flushes(data)

    client = start_broker(overrides=OVERRIDES).connect()
    initialized(client)
    assert client.produce("orders", batch(b"later", timestamp=int(time.time() * 1000))).error_code == NONE
    wait_until(lambda: committed_values(client) == [b"later"], timeout=20, what="readers pass the lost transaction")


class Restarts:
    """A broker that is stopped to copy some of its directories, and stopped again to put them back."""

    def __init__(self, start_broker, tmp_path, version):
        self._start_broker, self._data, self._kept = start_broker, tmp_path / "data", tmp_path / "kept"
        self.clock = ManualClock(int(time.time() * 1000))
        self._start()
        self.client.create_topic("orders", 1)
        if version:
            assert update(self.client, (TRANSACTION_VERSION, version)).error_code == NONE

    def _start(self):
        overrides = OVERRIDES | {"offsets.topic.num.partitions": "1"}
        self.broker = self._start_broker(overrides=overrides, clock=self.clock)
        self.client = self.broker.connect()

    def keep(self, producer, *names):
        self.broker.stop()
        for name in names:
            shutil.copytree(self._data / name, self._kept / name)
        self._start()
        producer.client = self.client
        self.broker.wait_for(lambda app: any(app.context.transactions.loaded_runners()))

    def put_back(self):
        self.broker.stop()
        for kept in self._kept.iterdir():
            shutil.rmtree(self._data / kept.name)
            shutil.copytree(kept, self._data / kept.name)
        forget_flushes(self._data)
        self._start()


def commit(producer):
    assert producer.end(commit=True) == NONE
    # The repeated request succeeds when the transaction is complete.
    wait_until(lambda: producer.end(commit=True) == NONE, timeout=20, what="the markers are written")


def begin_second_transaction(scene, lost):
    """Commits "first" and leaves "second" open. If the coordinator's log is `lost`, it is copied between the two."""
    producer = TransactionalProducer(scene.client)
    producer.add(0)
    assert producer.produce(0, b"first") == NONE
    commit(producer)
    scene.clock.advance(10)
    if lost == STATE:
        scene.keep(producer, lost)
    producer.add(0)
    assert producer.produce(0, b"second") == NONE
    return producer


@pytest.mark.parametrize(
    ("lost", "expected"), [("orders-0", [b"first", b"second", b"later"]), (STATE, [b"first", b"later"])]
)
def test_open_records_are_committed_only_if_their_marker_is_missing(start_broker, tmp_path, lost, expected):
    """Both cases have a complete commit in the coordinator's log, and open records with the same producer epoch."""
    scene = Restarts(start_broker, tmp_path, version=0)
    producer = begin_second_transaction(scene, lost)
    if lost != STATE:
        scene.keep(producer, lost)
        commit(producer)
    scene.put_back()

    client = scene.client
    initialized(client)
    assert client.produce("orders", batch(b"later", timestamp=scene.clock.now_ms())).error_code == NONE
    wait_until(lambda: committed_values(client)[-1:] == [b"later"], timeout=20, what="the transaction has ended")
    assert committed_values(client) == expected


@pytest.mark.parametrize(("lost", "log_start_offset", "is_committed"), [("orders-0", 1, True), (STATE, 2, False)])
def test_time_in_a_producer_snapshot_decides_nothing(start_broker, tmp_path, lost, log_start_offset, is_committed):
    """The log begins at the first marker, or behind it. Kafka's snapshots have the timestamps of the producer."""
    scene = Restarts(start_broker, tmp_path, version=0)
    producer = begin_second_transaction(scene, lost)
    assert delete(scene.client, "orders", log_start_offset) == (NONE, log_start_offset)
    misleading_ms = scene.clock.now_ms() + (60_000 if is_committed else -60_000)

    def mislead(app):
        app.context.replicas.get("orders", 0).log.producer_state.producers[producer.id].last_timestamp = misleading_ms

    scene.broker.call(mislead)
    if lost != STATE:
        scene.keep(producer, lost)
        commit(producer)
    scene.put_back()

    initialized(scene.client)
    wait_until(lambda: scene.client.fetch("orders", 2).last_stable_offset > 2, timeout=20, what="the records end")
    assert bool(scene.client.fetch("orders", 2, isolation_level=1).aborted_transactions) != is_committed


def test_records_and_offsets_get_their_missing_markers_without_a_producer(start_broker, tmp_path):
    scene = Restarts(start_broker, tmp_path, version=2)
    Member(scene.client, "g").find()
    producer = Producer(scene.client)
    assert producer.produce_to(0, value=b"first") == [NONE]
    assert commit_offset(producer, "g", 5, 5) == NONE
    scene.keep(producer, "orders-0", "__consumer_offsets-0")
    assert producer.finish(commit=True) == NONE
    wait_until(lambda: can_initialize(scene.client, "t"), timeout=20, what="the transaction is complete")
    scene.put_back()

    def offset():
        return Member(scene.client, "g").fetch(("orders", 0))[1].get(("orders", 0), [-1])[0]

    wait_until(lambda: committed_values(scene.client) == [b"first"], timeout=20, what="the records are committed")
    wait_until(lambda: offset() == 5, timeout=20, what="the offset is committed")


def test_transaction_stays_open_without_producer_snapshots(start_broker, tmp_path):
    scene = Restarts(start_broker, tmp_path, version=0)
    producer = TransactionalProducer(scene.client)
    producer.add(0)
    assert producer.produce(0, b"open") == NONE
    scene.keep(producer, "orders-0")
    for snapshot in (tmp_path / "kept" / "orders-0").glob("*.snapshot"):
        snapshot.unlink()
    scene.put_back()

    assert committed_values(scene.client) == []
    initialized(scene.client)
    assert scene.client.produce("orders", batch(b"later", timestamp=scene.clock.now_ms())).error_code == NONE
    wait_until(lambda: committed_values(scene.client) == [b"later"], timeout=20, what="the records are aborted")
