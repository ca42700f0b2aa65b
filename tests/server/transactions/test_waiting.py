"""The next transaction of a producer waits for the markers of the last one."""

import pytest

from kstore.errors import NONE, ConcurrentTransactionsError
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from tests.server.handlers.test_produce import follower_fetches, with_follower
from tests.server.transactions.test_transactions import TransactionalProducer


@pytest.fixture
def ending(start_broker):
    """Starts a broker with a producer whose marker waits for a follower."""

    def started(max_wait_ms):
        broker = start_broker(overrides={"add.partitions.to.txn.retry.backoff.max.ms": str(max_wait_ms)})
        client = broker.connect()
        client.create_topic("orders", 1)
        producer = TransactionalProducer(client)
        assert producer.add(0) == {0: NONE}
        with_follower(broker, "orders")
        assert client.ask(EndTxnRequest(committed=True, **producer.identity), 3).error_code == NONE
        broker.wait_for(lambda app: app.context.replicas.get("orders", 0).log.log_end_offset == 1)
        return broker, producer

    return started


def test_request_goes_on_when_the_marker_is_committed(ending):
    broker, producer = ending(600_000)
    producer.client.send(AddOffsetsToTxnRequest(group_id="g", **producer.identity), 3)
    broker.wait_for(lambda app: app.context.transactions.runner_for("t").shard._waiting)
    follower_fetches(broker, "orders", 1)
    assert producer.client.receive().error_code == NONE


@pytest.mark.parametrize(("version", "max_wait_ms"), [(3, 0), (3, 20), (4, 600_000)])
def test_wait_is_limited_and_brokers_do_not_wait(ending, version, max_wait_ms):
    _, producer = ending(max_wait_ms)
    assert producer.add(0, version=version) == {0: ConcurrentTransactionsError.code}
