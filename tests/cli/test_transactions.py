"""`kstore transactions`, beside Kafka's own tool."""

import time

import pytest

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.clock import ManualClock
from tests.cli.run import Kstore
from tests.fix_broker import batch, produce_request
from tests.judge.java import free_port
from tests.judge.tools import KafkaTools
from tests.server.access.scene import acl, create_acls, settings
from tests.server.transactions.test_transactions import TransactionalProducer, committed_values

TOOL = "org.apache.kafka.tools.TransactionsCommand"


UNVERIFIED = {"transaction.partition.verification.enable": "false"}


@pytest.fixture
def clock():
    """An hour behind the command's clock."""
    return ManualClock(int((time.time() - 3600) * 1000))


@pytest.fixture
def broker(start_broker, clock):
    """A producer's late batch may open a transaction here, as with old brokers."""
    started = start_broker(overrides=UNVERIFIED, clock=clock)
    started.connect().create_topic("orders", 2)
    return started


@pytest.fixture
def run(kstore: Kstore, broker):
    return lambda *arguments: kstore("transactions", *arguments, "-b", f"127.0.0.1:{broker.port}")


def test_control_characters_of_an_id_are_escaped(run, broker):
    TransactionalProducer(broker.connect(), "a\x1b[2J").add(0)
    for _ in ("open", "aborted"):
        assert "a\\x1b[2J" in run("abort", "a\x1b[2J").out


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


def open_hanging(client, clock):
    producer = TransactionalProducer(client)
    assert producer.produce(0, b"lost") == 0
    assert committed_values(client) == []
    clock.step_wall(16 * 60 * 1000)
    return producer


@pytest.mark.parametrize("hours", [0, 2])
def test_hanging_transaction_is_found_and_aborted(run, broker, clock, hours):
    """The broker's clock is behind the command's, or ahead of it."""
    clock.step_wall(hours * 3_600_000)
    client = broker.connect()
    producer = open_hanging(client, clock)
    (found,) = run("hanging", "--json").rows
    assert (found["topic"], found["partition"], found["producer_id"]) == ("orders", 0, producer.id)
    assert found["aborted"] is False
    assert len(run("hanging", "orders", "--abort", "--json").rows) == 1
    assert run("hanging", "--json").rows == []


@pytest.mark.kafka
def test_kafkas_tool_finds_and_aborts_the_same(broker, clock, tools_39: KafkaTools):
    client = broker.connect()
    producer = open_hanging(client, clock)
    there = ("--bootstrap-server", f"127.0.0.1:{broker.port}")
    assert "t " in tools_39.run(TOOL, *there, "list")
    assert f"{producer.id}" in tools_39.run(TOOL, *there, "describe", "--transactional-id", "t")
    partition = ("--topic", "orders", "--partition", "0")
    assert f"{producer.id}" in tools_39.run(TOOL, *there, "describe-producers", *partition)
    assert "orders" in tools_39.run(TOOL, *there, "find-hanging", *partition, "--max-transaction-timeout", "0")
    tools_39.run(TOOL, *there, "abort", *partition, "--start-offset", "0")
    client.produce("orders", batch(b"after"))
    assert committed_values(client) == [b"after"]


def test_transaction_younger_than_the_longest_timeout_is_not_aborted(run, broker):
    """Its record claims to be very old, and so does the broker's clock."""
    client = broker.connect()
    producer = TransactionalProducer(client)
    data = batch(b"x", timestamp=1, producer_id=producer.id, producer_epoch=0, base_sequence=0, is_transactional=True)
    client.ask(produce_request({("orders", 0): data}, transactional_id="t"), 9)
    assert client.fetch("orders", 0).high_watermark == 1
    assert run("hanging", "--abort", "--json").rows == []


@pytest.mark.parametrize("topic", ["orders", "__transaction_state"])
def test_nothing_is_aborted_while_a_partition_has_no_leader(run, broker, clock, monkeypatch, topic):
    def without_leader(client, topics=None, metadata=ClusterClient.metadata):
        response = metadata(client, topics)
        for each in response.topics:
            if each.name == topic:
                each.partitions[1].leader_id = -1
        return response

    client = broker.connect()
    open_hanging(client, clock)
    monkeypatch.setattr(ClusterClient, "metadata", without_leader)
    refused = run("hanging", "orders", "--abort")
    assert (refused.status, f"Missing: a leader of {topic}-1" in refused.err) == (1, True)
    shown = run("hanging", "orders", "--json")
    assert (shown.status, len(shown.rows), "the list may be wrong" in shown.err) == (1, 1, True)


ENOUGH = ["Alter Cluster kafka-cluster", "DescribeConfigs Cluster kafka-cluster", "Read Topic *"]
ALL_IDS = "Describe TransactionalId *"


@pytest.mark.parametrize(
    ("rights", "missing"),
    [
        ([*ENOUGH, ALL_IDS], None),
        (ENOUGH, "Describe on the transactional id '*'"),
        ([*ENOUGH, ALL_IDS, "!Describe TransactionalId pay..."], "Describe on the transactional id 'pay*'"),
        ([*ENOUGH, ALL_IDS, "!All TransactionalId t"], "Describe on the transactional id 't'"),
        ([ENOUGH[0], ENOUGH[2], ALL_IDS], "DescribeConfigs on the cluster"),
    ],
)
def test_abort_needs_the_rights_to_see_everything(kstore, start_broker, clock, tmp_path, rights, missing):
    port = free_port()
    broker = start_broker(overrides=settings(free_port(), port, ["operator"]) | UNVERIFIED, clock=clock)
    client = broker.connect()
    client.create_topic("orders")
    open_hanging(client, clock)
    assert not any(create_acls(client, [acl("operator", each) for each in rights]))
    login = tmp_path / "client.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        'org.apache.kafka.common.security.plain.PlainLoginModule required username="operator" password="password";\n'
    )
    done = kstore("transactions", "hanging", "--abort", "-b", f"127.0.0.1:{port}", "--config", str(login))
    assert done.status == (1 if missing else 0), done.err
    assert (missing or "") in done.err
    assert client.fetch("orders", 0).high_watermark == (1 if missing else 2)
