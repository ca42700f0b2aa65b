"""Directories and znodes of format 2 open with their transactions, users and ACLs."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

import kstore
from kstore.cli.main import main
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kstore import KstoreServer
from tests.promises.content_2 import ACLS, GROUP, TOPIC, TRANSACTIONS, USERS, settings, values_of
from tests.promises.test_data import committed
from tests.promises.znodes import restore_znodes
from tests.server.access.scene import stored_acls
from tests.zk.zk_brokers import kstore_member, wait_for_isr

FORMAT_2 = Path(__file__).resolve().parent / "format-2"


def copy_of(name, tmp_path):
    return Path(shutil.copytree(FORMAT_2 / name, tmp_path / name))


def read_committed(bootstrap, count):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    try:
        return [message.value() for message in consumer.consume(count, 30)]
    finally:
        consumer.close()


def topics_of(user, login_port):
    mechanism, password = USERS[user]
    login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{login_port}", "security.protocol": "SASL_PLAINTEXT"} | login)
    return set(admin.list_topics(timeout=30).topics)


def assert_serves_everything(server, login_port):
    admin = Client(server.port)
    assert stored_acls(admin) == ACLS
    admin.close()
    assert topics_of("alice", login_port) == {TOPIC}
    assert topics_of("bob", login_port) == {"__consumer_offsets", "__transaction_state"}

    # The next producer of the open transaction aborts it.
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "open"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(TOPIC, b"new", partition=0)
    producer.commit_transaction(30)
    assert read_committed(server.bootstrap, 4) == [*values_of("committed"), b"new"]
    assert committed(server.bootstrap, GROUP, TOPIC) == TRANSACTIONS["committed"]


@pytest.mark.parametrize("name", ["closed", "killed"])
def test_broker_serves_transactions_users_and_acls(name, tmp_path):
    server, login_port = KstoreServer(copy_of(name, tmp_path)), free_port()
    server.overrides = settings(server.port, login_port, in_cluster=False)
    with server:
        assert_serves_everything(server, login_port)


@pytest.mark.parametrize("name", ["closed", "killed"])
def test_library_and_commands_read_transactions(name, tmp_path, capsys):
    directory = copy_of(name, tmp_path)
    with kstore.LogStore.open(directory, readonly=True) as store:
        log = store.log(TOPIC)
        assert [record.value for record in log.read(isolation="read_committed")] == values_of("committed")
        assert [record.value for record in log.read(isolation="read_uncommitted")] == [
            value for each in TRANSACTIONS for value in values_of(each)
        ]
    assert main(["log", "verify", str(directory)]) == 0, capsys.readouterr()


@pytest.mark.kafka
def test_cluster_serves_transactions_users_and_acls(zookeeper, tmp_path):
    restore_znodes(zookeeper, FORMAT_2, "/format-2")
    members, login_ports = [], [free_port(), free_port()]
    for number, login_port in enumerate(login_ports, 1):
        member = kstore_member(tmp_path, number, zookeeper, {"zookeeper.connect": f"{zookeeper.connect}/format-2"})
        member.overrides |= settings(member.port, login_port, in_cluster=True)
        member.log_directory = copy_of(f"member-{number}", tmp_path)
        members.append(member)
    with members[0], members[1]:
        wait_for_isr(members, TOPIC, {1, 2})
        assert_serves_everything(members[0], login_ports[0])
