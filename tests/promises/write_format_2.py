"""Writes the directories of format 2 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout 9ce630a && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_2 OLD

A new run replaces `format-2`; there is no reason for one as long as the files are there.
"""

from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.promises.content_2 import ACLS, GROUP, TOPIC, TRANSACTIONS, USERS, settings, values_of
from tests.promises.surface import run
from tests.promises.writing import create, old_server, wait_for, write_format
from tests.promises.znodes import save_znodes
from tests.server.access.requests import ask
from tests.server.access.scene import create_acls

FORMAT_2 = Path(__file__).resolve().parent / "format-2"


def server_of(checkout: Path, directory: Path, identity: dict[str, str]) -> KstoreServer:
    server = old_server(checkout, directory, identity)
    server.overrides |= settings(server.port, free_port(), in_cluster="zookeeper.connect" in identity)
    return server


def fill(checkout: Path, server: KstoreServer, replicas: list[int]) -> None:
    create(server.bootstrap, NewTopic(TOPIC, 1, replica_assignment=[replicas], config={"retention.ms": "-1"}))
    for user, (mechanism, password) in USERS.items():
        options = ["--password", password, "--mechanism", mechanism, "-b", server.bootstrap]
        run(checkout, "-m", "kstore.cli.main", "users", "add", user, *options)
    assert not any(create_acls(Client(server.port), ACLS))
    group = Consumer({"bootstrap.servers": server.bootstrap, "group.id": GROUP})
    for name, offset in TRANSACTIONS.items():
        producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": name})
        producer.init_transactions(30)
        producer.begin_transaction()
        for value in values_of(name):
            producer.produce(TOPIC, value, partition=0)
        assert not producer.flush(30)
        producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, offset)], group.consumer_group_metadata(), 30)
        if name == "committed":
            producer.commit_transaction(30)
        elif name == "aborted":
            producer.abort_transaction(30)
    group.close()


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    """The killed broker has transaction version 2, and so the newer version of the coordinator's records."""
    with server_of(checkout, directory, {"node.id": "1"}) as server:
        if is_killed:
            update = {"feature": "transaction.version", "max_version_level": 2, "upgrade_type": 1}
            assert not ask(Client(server.port), "UpdateFeatures", 1, feature_updates=[update]).error_code
        fill(checkout, server, [1])
        if is_killed:
            server.kill()
        else:
            server.stop()


def write_cluster(checkout: Path, directory: Path) -> None:
    with ZooKeeper(directory / "zookeeper") as zookeeper:
        members = [
            server_of(
                checkout,
                directory / f"member-{number}",
                {"broker.id": str(number), "zookeeper.connect": zookeeper.connect},
            )
            for number in (1, 2)
        ]
        with members[0] as first, members[1] as second:
            admin = AdminClient({"bootstrap.servers": first.bootstrap})
            wait_for(lambda: len(admin.list_topics(timeout=10).brokers) == 2, "two brokers")
            fill(checkout, first, [1, 2])
            second.stop()
            first.stop()
        save_znodes(zookeeper, directory)


if __name__ == "__main__":
    write_format(FORMAT_2, write_alone, write_cluster)
