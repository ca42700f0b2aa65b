"""`truncate_to` in a directory with groups and transactions."""

import signal
import threading
from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer

import kstore
from kstore.embedded.topic_truncation import TopicTruncation
from kstore.errors import InvalidTxnStateError
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from tests.fix_broker import Client
from tests.ordinary import clients
from tests.ordinary.owners import CONFIG
from tests.server.shares.share_clients import ACCEPT, Queue, wait
from tests.server.transactions.test_transactions import TransactionalProducer, commit_offset

KEY = "orders", 0


class Scene:
    """Clients use a broker. The library uses that broker, or a store while the broker is stopped."""

    def __init__(self, path, *, uses_store):
        self.path, self._uses_store = path, uses_store
        self._start()
        self.broker.create("orders", retention_ms=-1)

    def _start(self):
        self.broker = kstore.Broker(self.path, config=CONFIG)
        self.client = Client(self.broker.port)

    def close(self):
        self.client.close()
        self.broker.close()

    @contextmanager
    def library(self):
        if not self._uses_store:
            yield self.broker.log("orders")
            return
        self.close()
        with kstore.LogStore.open(self.path) as store:
            yield store.log("orders")
        self._start()


@pytest.fixture(params=["store", "broker"])
def scene(request, tmp_path):
    scene = Scene(tmp_path / "data", uses_store=request.param == "store")
    yield scene
    scene.close()


def append(log, count, value="old"):
    for _ in range(count):
        log.append(value, key="k")


def replace_tail(scene):
    with scene.library() as log:
        assert log.truncate_to(2) == 2
        append(log, 6, "new")


def committed_values(log):
    return [record.value for record in log.read(isolation="read_committed")]


def test_groups_beyond_the_new_end_go_back_to_it(scene):
    append(scene.broker.log("orders"), 5)
    scene.broker.create("other")
    offsets = {("ahead", KEY): 5, ("behind", KEY): 1, ("ahead", ("other", 0)): 5}
    for (group, key), offset in offsets.items():
        clients.commit(scene.client, group, key, offset)
    replace_tail(scene)
    assert [clients.committed(scene.client, *each) for each in offsets] == [2, 1, 5]


def test_running_consumer_gets_the_new_records(tmp_path):
    with kstore.Broker(tmp_path, config=CONFIG) as broker:
        append(log := broker.log("orders"), 5)
        settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "g", "auto.offset.reset": "earliest"}
        consumer, seen = Consumer(settings | {"log_level": 0}), set()

        def has(count):
            seen.update((each.offset(), each.value()) for each in consumer.consume(10, 0.05) if not each.error())
            return len(seen) == count

        try:
            consumer.subscribe(["orders"])
            wait(lambda: has(5))
            wait(
                lambda: broker._host.call_locked(lambda: len(broker._host.app.context.effects.fetches)),
                "a waiting fetch",
            )
            log.truncate_to(2)
            log.extend(["new"] * 6)
            wait(lambda: has(11))
        finally:
            consumer.close()


def test_share_group_gets_the_new_records(scene):
    append(scene.broker.log("orders"), 5)
    topic_id = scene.broker._host.app.context.topics.image.topics["orders"].id
    queue = Queue(scene.broker.port, "orders", topic_id=topic_id)
    assert (member := queue.member()).take() == [(0, 4, 1)]
    assert member.acknowledge((0, 4, ACCEPT)) == "NONE"
    replace_tail(scene)
    queue.move_to(scene.broker.port)
    assert queue.member("b").take() == [(2, 7, 1)]
    queue.close()


def test_share_group_that_was_reset_gets_the_new_records(scene):
    append(scene.broker.log("orders"), 5)
    topic_id = scene.broker._host.app.context.topics.image.topics["orders"].id
    queue = Queue(scene.broker.port, "orders", topic_id=topic_id)
    queue.heartbeat(-1)
    wait(lambda: queue.reset(5) == "NONE")
    replace_tail(scene)
    queue.move_to(scene.broker.port)
    assert queue.member().take() == [(2, 7, 1)]
    queue.close()


def test_ctrl_c_waits_for_the_truncation(tmp_path, monkeypatch):
    """Otherwise the truncation could remove the record that the program appends next."""

    def raise_epoch(self, image):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        return original(self, image)

    original = TopicTruncation.raise_epoch
    monkeypatch.setattr(TopicTruncation, "raise_epoch", raise_epoch)
    with kstore.Broker(tmp_path) as broker:
        append(log := broker.log("orders"), 5)
        with pytest.raises(KeyboardInterrupt):
            log.truncate_to(2)
        assert log.append("new") == 2


def test_truncation_waits_for_a_transaction_that_commits_a_later_offset(scene):
    append(scene.broker.log("orders"), 5)
    clients.commit(scene.client, "g", KEY, 1)
    producer = TransactionalProducer(scene.client)
    assert scene.client.ask(AddOffsetsToTxnRequest(group_id="g", **producer.identity), 4).error_code == 0
    assert commit_offset(producer, "g", 4) == 0
    with scene.library() as log:
        with pytest.raises(InvalidTxnStateError, match="about to commit its offset 4 for the group 'g'"):
            log.truncate_to(2)
        assert (log.append("new"), log.truncate_to(4)) == (5, 4)


@pytest.mark.parametrize("commits", [True, False])
def test_truncation_never_separates_a_transaction_from_its_marker(scene, commits):
    scene.broker.log("orders").append("before")
    first, second = (clients.Transaction(scene.client, name, KEY) for name in ("first", "second"))
    assert [each.write(b"k", b"v") for each in (first, second, first)] == [1, 2, 3]
    assert [first.end(commits=commits), second.end()] == [4, 5]
    with scene.library() as log:
        log.append("after")
        values = committed_values(log)
        for offset in (2, 3, 4, 5):
            with pytest.raises(InvalidTxnStateError, match="to 6 to keep the transaction, or to 1 to"):
                log.truncate_to(offset)
        assert committed_values(log) == values
        for offset, kept in ((6, values[:-1]), (1, [b"before"])):
            assert log.truncate_to(offset) == offset
            log.append("new")
            assert committed_values(log) == [*kept, b"new"]


def test_truncation_to_the_start_removes_a_transaction_that_began_below_it(scene):
    transaction = clients.Transaction(scene.client, "first", KEY)
    assert [transaction.write(b"k", b"v") for _ in range(2)] == [0, 1]
    transaction.end()
    with scene.library() as log:
        log.delete_before(1)
        assert log.truncate_to(1) == 1
        log.append("new")
        assert committed_values(log) == [b"new"]


def test_refused_or_empty_truncation_keeps_the_leader_epoch(scene):
    with scene.library() as log:
        append(log, 2)
        with pytest.raises(kstore.OffsetOutOfRangeError):
            log.truncate_to(3)
        log.truncate_to(2)
        log.append("same epoch")
        log.truncate_to(1)
        log.append("next epoch")
        assert [each.partition_leader_epoch for each in log.read_batches()] == [0, 1]
