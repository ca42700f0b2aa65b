"""Exactly-once copies of a topic in a cluster, while brokers are killed."""

import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from kstore.protocol.messages.metadata import MetadataRequest
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.judge import librdkafka_copier
from tests.judge.copiers import Copiers, copy_during, expected_copies, fill_input, java_copier, read_copies
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.marks import slow
from tests.server.access.scene import until_success
from tests.zk.zk_brokers import QUICK, Member, bootstrap, consumed, create_topic, kafka_member, kstore_member

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(420)]

RECORDS = 9_000
# A KafkaBroker has one replica of these topics by default.
REPLICATED = {"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3"}


@pytest.mark.extended
@pytest.mark.parametrize("third", ["kstore", slow("kafka")])
def test_every_record_is_copied_exactly_once_while_brokers_are_killed(
    empty_zookeeper: ZooKeeper, tmp_path: Path, third: str
) -> None:
    members: list[Member] = [kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2)]
    make_third = kstore_member if third == "kstore" else kafka_member
    members.append(make_third(tmp_path, 3, empty_zookeeper))

    def killing(member: Member) -> Callable[[], None]:
        def kill() -> None:
            member.kill()
            member.start()

        return kill

    with ExitStack() as running:
        for member in members:
            running.enter_context(member)
        disturbances = [killing(member) for member in members]
        copied = copy_during(disturbances, bootstrap(members), records=RECORDS, replication_factor=3)
    assert copied == expected_copies(RECORDS)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", ["java", "librdkafka"])
def test_group_of_copiers_copies_exactly_once_while_brokers_are_paused_killed_and_restarted(
    empty_zookeeper: ZooKeeper, tmp_path: Path, client: str
) -> None:
    members = [kstore_member(tmp_path, number, empty_zookeeper, REPLICATED) for number in (1, 2, 3)]
    paused, killed, restarted = members
    servers = bootstrap(members)

    def command(number: int) -> list[str]:
        if client == "java":
            return java_copier(servers, "3.9.1", number)
        return [sys.executable, librdkafka_copier.__file__, servers, str(number)]

    def wait_for_brokers(count: int) -> None:
        with Client(killed.port) as asked:
            eventually(lambda: len(asked.ask(MetadataRequest(), 1).brokers), wanted=count.__eq__, timeout=90)

    def pause_until_the_session_expires() -> None:
        paused.signal(signal.SIGSTOP)
        wait_for_brokers(2)
        paused.signal(signal.SIGCONT)
        wait_for_brokers(3)

    def restart() -> None:
        restarted.stop()
        restarted.start()

    with ExitStack() as running:
        for member in members:
            running.enter_context(member)
        wait_for_brokers(3)
        fill_input(servers, RECORDS, 3)
        copiers = running.enter_context(Copiers(command))
        disturbances = [pause_until_the_session_expires, killed.kill, killed.start, restart]
        copied = read_copies(disturbances, servers, records=RECORDS, keep_copying=copiers.keep_running, timeout=700)
    assert copied == expected_copies(RECORDS)


def under_replicated(members: Sequence[Member]) -> list[str]:
    topics = AdminClient({"bootstrap.servers": bootstrap(members)}).list_topics(timeout=10).topics
    return [
        f"{name}-{index}"
        for name, topic in topics.items()
        for index, partition in topic.partitions.items()
        if len(partition.isrs) < len(members)
    ]


@pytest.mark.slow
def test_every_record_is_copied_exactly_once_while_kstore_replaces_kafka_and_back(
    empty_zookeeper: ZooKeeper, tmp_path: Path
) -> None:
    """One broker after the other, on the same directories."""
    kafkas = [kafka_member(tmp_path, number, empty_zookeeper) for number in (1, 2, 3)]
    for kafka in kafkas:
        kafka.overrides |= REPLICATED
    replacements = [
        KstoreServer(
            kafka.log_directory,
            port=kafka.port,
            overrides=QUICK
            | REPLICATED
            | {"broker.id": str(kafka.node_id), "zookeeper.connect": empty_zookeeper.connect},
        )
        for kafka in kafkas
    ]

    def replacing(old: Member, new: Member) -> Callable[[], None]:
        def replace() -> None:
            # Two brokers have to be in sync while the third is away.
            eventually(lambda: under_replicated(kafkas), wanted=lambda found: not found, timeout=90)
            old.stop()
            new.start()

        return replace

    with ExitStack() as running:
        for member in (*kafkas, *replacements):
            running.callback(member.kill)
        for kafka in kafkas:
            kafka.start()
        pairs = [*zip(kafkas, replacements, strict=True), *zip(replacements, kafkas, strict=True)]
        copied = copy_during(
            [replacing(old, new) for old, new in pairs],
            bootstrap(kafkas),
            records=RECORDS,
            replication_factor=3,
            timeout=400,
        )
    assert copied == expected_copies(RECORDS)


@pytest.mark.slow
def test_kafka_gives_out_the_first_producer_id_in_a_cluster_that_kstore_founded(
    empty_zookeeper: ZooKeeper, tmp_path: Path
) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as founder:
        founder.stop()
    with kafka_member(tmp_path, 2, empty_zookeeper) as kafka, Client(kafka.port) as client:
        assert until_success(client, "InitProducerId", 4, transactional_id=None).producer_id >= 0


def test_transaction_does_not_wait_for_a_topic_whose_deletion_waits_for_a_replica(zookeeper, tmp_path):
    overrides = {"zookeeper.connect": f"{zookeeper.connect}/{tmp_path.name}"}
    overrides |= {"transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"}
    live, down = (kstore_member(tmp_path, number, zookeeper, overrides) for number in (1, 2))
    with live:
        producer = Producer({"bootstrap.servers": live.bootstrap, "transactional.id": "t"})
        producer.init_transactions(30)
        with down:
            create_topic([live], "kept", [[1]])
            admin = AdminClient({"bootstrap.servers": live.bootstrap})
            eventually(lambda: admin.list_topics(timeout=10).brokers, wanted=lambda brokers: len(brokers) == 2)
            create_topic([live], "deleted", [[1, 2]])
            producer.begin_transaction()
            producer.produce("deleted", b"x")
            assert not producer.flush(30)
            down.stop()
        admin.delete_topics(["deleted"], operation_timeout=0)
        eventually(lambda: admin.list_topics(timeout=10).topics, wanted=lambda topics: "deleted" not in topics)
        producer.commit_transaction(30)
        producer.begin_transaction()
        producer.produce("kept", b"next")
        producer.commit_transaction(30)
        assert consumed([live], "kept", 1) == {0: b"next"}
