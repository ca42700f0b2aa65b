"""`kstore-server --create-topic`."""

import json
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka.admin import AdminClient

from tests.judge.java import free_port, wait_until
from tests.judge.kafka import ZooKeeper

SERVER = [sys.executable, "-m", "kstore.cli.server"]


def sizes(servers):
    topics = AdminClient({"bootstrap.servers": servers}).list_topics(timeout=60).topics
    return {name: [len(each.replicas) for each in topic.partitions.values()] for name, topic in topics.items()}


@contextmanager
def running(directory, *arguments):
    """Gives the address and the log of the start."""
    port, lines = free_port(), []
    command = [*SERVER, "--data-dir", directory, "--port", str(port), *arguments]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            while not lines or " ready " not in lines[-1]:
                lines.append(process.stderr.readline())
                assert lines[-1], lines
            yield f"127.0.0.1:{port}", "".join(lines)
        finally:
            process.kill()


def test_topics_exist_when_the_broker_is_ready_and_keep_their_size(tmp_path):
    with running(tmp_path, "--create-topic", "orders:3", "--create-topic", "audit") as (servers, _):
        assert sizes(servers) == {"orders": [1, 1, 1], "audit": [1]}
    with running(tmp_path, "--create-topic", "orders:5") as (servers, log):
        assert len(sizes(servers)["orders"]) == 3
        assert "keeps its 3 partitions" in log


@pytest.mark.extended
@pytest.mark.kafka
def test_a_cluster_waits_for_enough_brokers(tmp_path):
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper, ExitStack() as stack:
        for number in (1, 2):
            own = (f"--override=zookeeper.connect={zookeeper.connect}", f"--override=broker.id={number}")
            servers, _ = stack.enter_context(running(tmp_path / str(number), *own, f"--create-topic=t{number}:1:2"))
        wait_until(lambda: sizes(servers) == {"t1": [2], "t2": [2]}, timeout=60, what="both topics")


def test_ephemeral_brokers_have_the_topics():
    command = [*SERVER, "--ephemeral", "--port", "0", "--brokers", "3", "--create-topic", "orders:2:2"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert sizes(json.loads(process.stdout.readline())["bootstrap_servers"]) == {"orders": [2, 2]}
        finally:
            process.terminate()


@pytest.mark.parametrize(
    ("text", "status", "message"),
    [("orders:0", 2, "'orders:0' is not NAME"), ("a b", 2, "a b"), ("orders:1:3", 1, "--create-topic orders: ")],
)
def test_a_topic_that_cannot_be_created_ends_the_start(tmp_path, text, status, message):
    command = [*SERVER, "--data-dir", tmp_path, "--port", "0", "--create-topic", text]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == status
    assert message in done.stderr.splitlines()[-1]
