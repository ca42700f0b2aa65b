"""`kstore transactions`, beside Kafka's own tool."""

import pytest

from kstore.cli import transactions
from tests.cli.run import Kstore
from tests.fix_broker import batch
from tests.judge.tools import KafkaTools
from tests.server.transactions.test_transactions import TransactionalProducer, committed_values

TOOL = "org.apache.kafka.tools.TransactionsCommand"


@pytest.fixture
def broker(start_broker, monkeypatch):
    """A producer's late batch may open a transaction here, as with old brokers."""
    monkeypatch.setattr(transactions, "SETTLING_MS", -1)
    started = start_broker(overrides={"transaction.partition.verification.enable": "false"})
    started.connect().create_topic("orders", 2)
    return started


@pytest.fixture
def run(kstore: Kstore, broker):
    return lambda *arguments: kstore("transactions", *arguments, "-b", f"127.0.0.1:{broker.port}")


def test_open_transaction_is_listed_described_and_aborted(run, broker):
    client = broker.connect()
    assert run("list", "--json").rows == []
    producer = TransactionalProducer(client)
    TransactionalProducer(client, "idle")
    producer.add(0, 1)
    assert producer.produce(0) == 0
    rows = run("list", "--json").rows
    assert [(row["transactional_id"], row["state"]) for row in rows] == [("idle", "Empty"), ("t", "Ongoing")]
    assert [row["transactional_id"] for row in run("list", "--state", "Ongoing", "--json").rows] == ["t"]
    (found,) = run("describe", "t", "--json").rows
    assert (found["producer_id"], found["partitions"]) == (producer.id, ["orders-0", "orders-1"])
    assert run("hanging", "--json").rows == []
    assert run("abort", "t", "idle").out.splitlines() == [
        "aborted the transaction of t",
        "idle had no open transaction; its producer is fenced",
    ]
    assert committed_values(client) == []
    assert producer.add(0) == {0: 90}


def test_unknown_ids_and_states(run):
    assert "there is no state 'Sleeping'" in run("list", "--state", "Sleeping").err
    failed = run("abort", "unknown")
    assert (failed.status, "TRANSACTIONAL_ID_NOT_FOUND" in failed.err) == (1, True)


def open_hanging(client):
    producer = TransactionalProducer(client)
    assert producer.produce(0, b"lost") == 0
    assert committed_values(client) == []
    return producer


def test_hanging_transaction_is_found_and_aborted(run, broker):
    client = broker.connect()
    producer = open_hanging(client)
    (found,) = run("hanging", "--json").rows
    assert (found["topic"], found["partition"], found["producer_id"]) == ("orders", 0, producer.id)
    assert found["aborted"] is False
    assert len(run("hanging", "orders", "--abort", "--json").rows) == 1
    assert run("hanging", "--json").rows == []


@pytest.mark.kafka
def test_kafkas_tool_finds_and_aborts_the_same(broker, tools_39: KafkaTools):
    client = broker.connect()
    producer = open_hanging(client)
    there = ("--bootstrap-server", f"127.0.0.1:{broker.port}")
    assert "t " in tools_39.run(TOOL, *there, "list")
    assert f"{producer.id}" in tools_39.run(TOOL, *there, "describe", "--transactional-id", "t")
    partition = ("--topic", "orders", "--partition", "0")
    assert f"{producer.id}" in tools_39.run(TOOL, *there, "describe-producers", *partition)
    assert "orders" in tools_39.run(TOOL, *there, "find-hanging", *partition, "--max-transaction-timeout", "0")
    tools_39.run(TOOL, *there, "abort", *partition, "--start-offset", "0")
    client.produce("orders", batch(b"after"))
    assert committed_values(client) == [b"after"]
