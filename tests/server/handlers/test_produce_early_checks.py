"""Produce while threads check the batches, as they do when the event loop is the limit."""

import threading
from random import Random

import pytest

import kstore
from kstore._native.compression_types import GZIP, LZ4, SNAPPY, ZSTD
from kstore.errors import InvalidRecordError, UnknownTopicOrPartitionError
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.server.waiting.loop_relief import LoopRelief
from tests.fix_broker import batch, produce_request
from tests.server.handlers.test_produce import COUNT, LAST_OFFSET_DELTA, lying

VALUE = Random(1).randbytes(110_000)
LARGE = batch(VALUE, compression=ZSTD)


class EagerRelief(LoopRelief):
    """Takes each request that is worth a thread, and checks it when `may_check` is set."""

    def __init__(self, loop):
        super().__init__(loop, cores=2)
        self.is_eager, self.has_taken, self.may_check = True, threading.Event(), threading.Event()
        self.may_check.set()

    def should_take(self, is_same_client):
        return self.is_eager

    def take(self, check, on_done):
        self.has_taken.set()
        super().take(lambda: self.may_check.wait(30) and check(), on_done)


@pytest.fixture
def broker(start_broker):
    return start_broker()


@pytest.fixture
def relief(broker, client):
    client.create_topic("t", 2)
    relief = broker.call(lambda app: EagerRelief(app.context.loop))
    broker.call(lambda app: setattr(app.context, "loop_relief", relief))
    yield relief
    relief.may_check.set()


def send_and_hold(client, relief, data=LARGE, **options):
    relief.may_check.clear()
    client.send(produce_request({("t", 0): data}, **options), 9)
    assert relief.has_taken.wait(30)


def results(client):
    return [(each.error_code, each.base_offset) for each in client.receive().responses[0].partition_responses]


@pytest.mark.parametrize("codec", [GZIP, SNAPPY, LZ4, ZSTD])
def test_later_requests_wait_for_the_check_and_other_clients_do_not(broker, client, relief, codec):
    send_and_hold(client, relief, batch(VALUE, compression=codec))
    client.send(produce_request({("t", 0): batch(b"later")}), 9)
    with broker.connect() as other:
        assert other.produce("t", batch(b"other")).base_offset == 0
    relief.may_check.set()
    assert results(client) + results(client) == [(0, 1), (0, 2)]
    assert client.values("t") == [b"other", VALUE, b"later"]


@pytest.mark.parametrize("data", [batch(VALUE), batch(b"small", compression=ZSTD)], ids=["uncompressed", "small"])
def test_quick_checks_stay_on_the_event_loop(client, relief, data):
    assert client.produce("t", data).error_code == 0
    assert not relief.has_taken.is_set()


INVALID = {
    "CRC": LARGE[:-1] + bytes([LARGE[-1] ^ 1]),
    "cut": LARGE[:-1],
    "frame": lying(LARGE, 61, ">i", 7),
    "missing record": lying(lying(LARGE, COUNT, ">i", 2), LAST_OFFSET_DELTA, ">i", 1),
    "timestamp": batch(VALUE, compression=ZSTD, timestamp=2**60),
    "slow, and a timestamp": batch(VALUE * 30, compression=ZSTD, timestamp=2**60),
}


@pytest.mark.parametrize("fault", INVALID)
def test_invalid_batch_gets_the_same_error_as_on_the_event_loop(client, relief, fault):
    client.create_topic("strict", 2, **{"message.timestamp.after.max.ms": "1000"})
    errors = set()
    for offset, relief.is_eager in enumerate([True, False]):
        client.send(produce_request({("strict", 0): INVALID[fault], ("strict", 1): LARGE}), 9)
        invalid, valid = results(client)
        assert (invalid[1], valid) == (-1, (0, offset))
        errors.add(invalid[0])
    assert len(errors) == 1
    assert relief.has_taken.is_set()
    assert client.values("strict") == []


def test_slow_batch_keeps_its_place_before_the_next_request(client, relief):
    for value in (VALUE * 30, VALUE, b"small"):
        client.send(produce_request({("t", 0): batch(value, compression=ZSTD)}), 9)
    assert [results(client) for _ in range(3)] == [[(0, 0)], [(0, 1)], [(0, 2)]]
    assert client.values("t") == [VALUE * 30, VALUE, b"small"]


def test_batch_follows_the_configuration_at_its_append(broker, client, relief):
    send_and_hold(client, relief, batch(VALUE, key=None, compression=ZSTD))
    config = IncrementalAlterConfigsRequest.AlterableConfig(name="cleanup.policy", value="compact")
    topic = IncrementalAlterConfigsRequest.AlterConfigsResource(resource_type=2, resource_name="t", configs=[config])
    with broker.connect() as other:
        assert other.ask(IncrementalAlterConfigsRequest(resources=[topic]), 1).responses[0].error_code == 0
    relief.may_check.set()
    assert results(client) == [(InvalidRecordError.code, -1)]


def test_batch_for_a_topic_that_was_deleted_meanwhile_is_refused(broker, client, relief):
    send_and_hold(client, relief)
    with broker.connect() as other:
        assert other.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=5000), 5).responses[0].error_code == 0
    relief.may_check.set()
    assert results(client) == [(UnknownTopicOrPartitionError.code, -1)]


def test_shutdown_stores_the_batch_of_a_client_that_has_left(broker, client, relief, monkeypatch):
    assert client.produce("t", batch(b"first")).error_code == 0
    send_and_hold(client, relief, acks=0)
    client.close()
    monkeypatch.setattr("kstore.server.network.listener.LAST_TURNS_S", 30)
    # The check begins only when the shutdown asks for it.
    monkeypatch.setattr(EagerRelief, "is_busy", property(lambda self: self.may_check.set() or self._requests > 0))
    broker.stop()
    with kstore.LogStore.open(broker.config.log_dirs[0], readonly=True) as store:
        assert [record.value for record in store.log("t", 0)] == [b"first", VALUE]
