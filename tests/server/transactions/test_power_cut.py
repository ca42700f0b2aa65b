"""A power cut may take the last records of the coordinator, and leave those of the partitions, or the reverse."""

import shutil
import time

import pytest

from kstore.clock import ManualClock
from tests.fix_broker import batch
from tests.judge.java import wait_until
from tests.server.handlers.test_update_features import TRANSACTION_VERSION, update
from tests.server.transactions.test_transactions import NONE, TransactionalProducer, committed_values
from tests.server.transactions.test_version_2 import can_initialize

STATE = "__transaction_state-0"
OVERRIDES = {"transaction.state.log.num.partitions": "1"}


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

    client = start_broker(overrides=OVERRIDES).connect()
    initialized(client)
    assert client.produce("orders", batch(b"later", timestamp=int(time.time() * 1000))).error_code == NONE
    wait_until(lambda: committed_values(client) == [b"later"], timeout=20, what="readers pass the lost transaction")


def commit(producer):
    assert producer.end(commit=True) == NONE
    # The repeated request succeeds when the transaction is complete.
    wait_until(lambda: producer.end(commit=True) == NONE, timeout=20, what="the markers are written")


@pytest.mark.parametrize(
    ("lost", "expected"), [("orders-0", [b"first", b"second", b"later"]), (STATE, [b"first", b"later"])]
)
def test_open_records_are_committed_only_if_their_marker_is_missing(start_broker, tmp_path, lost, expected):
    """Both cases have a complete commit in the coordinator's log, and open records with the same producer epoch."""
    clock = ManualClock(int(time.time() * 1000))
    broker = start_broker(overrides=OVERRIDES, clock=clock)
    client = broker.connect()
    client.create_topic("orders", 1)
    producer = TransactionalProducer(client)
    directory, kept = tmp_path / "data" / lost, tmp_path / "kept"
    producer.add(0)
    assert producer.produce(0, b"first") == NONE
    commit(producer)
    clock.advance(10)
    if lost == STATE:
        shutil.copytree(directory, kept)
    producer.add(0)
    assert producer.produce(0, b"second") == NONE
    if lost != STATE:
        shutil.copytree(directory, kept)
        commit(producer)
    broker.stop()
    shutil.rmtree(directory)
    shutil.copytree(kept, directory)

    client = start_broker(overrides=OVERRIDES, clock=clock).connect()
    initialized(client)
    assert client.produce("orders", batch(b"later", timestamp=clock.now_ms())).error_code == NONE
    wait_until(lambda: committed_values(client)[-1:] == [b"later"], timeout=20, what="the transaction has ended")
    assert committed_values(client) == expected
