"""A cluster is closed step by step as docs/security/setup.md says, and kstore replaces closed Kafka brokers and back.

The same producer and the same member of a group stay connected during all restarts.
"""

import threading
from contextlib import ExitStack, contextmanager, suppress

import javaproperties
import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.cli.clients.client_config import ClientProperties
from kstore.cli.main import main
from tests.chaos.cluster import eventually
from tests.docs.test_security import blocks, section
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.librdkafka_settings import NO_REBOOTSTRAP
from tests.zk.zk_brokers import QUICK

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(1200)]

_, CLIENT = blocks(section("One secured broker"), "properties")
STEPS = blocks(section("Secure a running cluster"), "properties")
BROKERS = (1, 2, 3)
PATIENCE_S = 180


def kstore(*arguments):
    assert main([str(each) for each in arguments]) == 0


class Cluster:
    def __init__(self, directory, zookeeper, running):
        self.directory, self.zookeeper, self.running = directory, zookeeper, running
        self.open_ports = {number: free_port() for number in BROKERS}
        self.closed_ports = {number: free_port() for number in BROKERS}
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self.closed_ports.values())
        self.brokers = {}
        kstore("certs", "127.0.0.1", "--dir", directory)
        for user in ("broker", "admin", "alice"):
            kstore("users", "add", user, "--password", f"{user}-secret", "--zookeeper", zookeeper.connect)

    def start(self, number, steps, *, is_kafka=False):
        """Starts a broker with the first `steps` changes of the page, in place of a running one."""
        if number in self.brokers:
            self.brokers[number].stop()
        text = "".join(["listeners=PLAINTEXT://kafka1:9092\n", *STEPS[:steps]])
        for shown, real in (
            ("0.0.0.0", "127.0.0.1"),
            ("kafka1", "127.0.0.1"),
            (":9092", f":{self.open_ports[number]}"),
            (":9093", f":{self.closed_ports[number]}"),
            ("/etc/kstore", str(self.directory)),
        ):
            text = text.replace(shown, real)
        overrides = QUICK | javaproperties.loads(text)
        overrides |= {
            "broker.id": str(number),
            "zookeeper.connect": self.zookeeper.connect,
            "zookeeper.session.timeout.ms": "10000",
            "offsets.topic.replication.factor": "3",
            "min.insync.replicas": "2",
        }
        data = self.directory / f"broker-{number}"
        broker = self.brokers[number] = (
            KafkaBroker("3.9.1", data, zookeeper=self.zookeeper, node_id=number, overrides=overrides, heap="256m")
            if is_kafka
            else KstoreServer(data, overrides=overrides)
        )
        self.running.callback(broker.kill)
        broker.spawn_only()

    def properties(self, user):
        path = self.directory / f"{user}.properties"
        path.write_text(CLIENT.replace("admin", user).replace("certs", str(self.directory)))
        return str(path)

    def config(self, user):
        """For librdkafka. Without a user, for the open listener."""
        common = {"log_level": 0, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}
        if user is None:
            return common | {"bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in self.open_ports.values())}
        security = ClientProperties(self.properties(user), is_for_librdkafka=True).librdkafka_config()
        return common | security | {"bootstrap.servers": self.bootstrap}

    def as_admin(self, *arguments):
        kstore(*arguments, "-b", self.bootstrap, "--config", self.properties("admin"), "--timeout", 60)

    def wait_until_in_sync(self, user):
        admin = AdminClient(self.config(user))

        def sizes():
            for broker in self.brokers.values():
                assert broker.is_running, broker.log_tail()
            with suppress(KafkaException):
                found = admin.list_topics(timeout=2)
                partitions = [each for topic in found.topics.values() for each in topic.partitions.values()]
                return {len(found.brokers), *(len(each.isrs) for each in partitions)}

        eventually(sizes, wanted=lambda found: found == {3}, timeout=PATIENCE_S)

    def create_topics(self, user):
        self.wait_until_in_sync(user)
        admin = AdminClient(self.config(user))
        for created in admin.create_topics([NewTopic(name, 3, 3) for name in ("orders", "secret")]).values():
            created.result(PATIENCE_S)

    def allow_alice(self):
        self.as_admin(
            "acls", "add", "--user", "alice", "--operation", "All", "--topic", "ord", "--group", "alice", "--prefixed"
        )
        self.wait_for_topics("alice", {"orders"})

    def wait_for_topics(self, user, visible):
        """Waits until each broker accepts the user's password, and shows exactly these topics."""

        def seen_at(port):
            with suppress(KafkaException):
                return set(
                    AdminClient(self.config(user) | {"bootstrap.servers": f"127.0.0.1:{port}"})
                    .list_topics(timeout=5)
                    .topics
                )

        eventually(
            lambda: [seen_at(port) for port in self.closed_ports.values()],
            wanted=lambda found: found == [visible] * 3,
            timeout=PATIENCE_S,
        )


@contextmanager
def traffic(cluster, user):
    """Produces and consumes all the time. Yields a function that waits until records flow. Checks that none is lost."""
    name = user or "anonymous"
    producer = Producer(cluster.config(user) | {"enable.idempotence": True})
    consumer = Consumer(cluster.config(user) | {"group.id": name, "auto.offset.reset": "earliest"} | NO_REBOOTSTRAP)
    consumer.subscribe(["orders"])
    results, received, is_over = [], {}, threading.Event()

    def consume():
        for message in consumer.consume(100, 0.05):
            if not message.error() and message.key() == name.encode():
                received[message.partition(), message.offset()] = int(message.value())
        return len(received)

    def run():
        number = 0
        while not is_over.is_set():
            producer.produce(
                "orders", str(number), name, number % 3, on_delivery=lambda error, _: results.append(error)
            )
            producer.poll(0)
            consume()
            number += 1

    def wait_for_flow():
        cluster.wait_until_in_sync(user)
        goal = len(results) + 9
        eventually(lambda: len(received), wanted=lambda count: count >= goal, timeout=PATIENCE_S)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        wait_for_flow()
        yield wait_for_flow
    finally:
        is_over.set()
        thread.join()
    assert producer.flush(PATIENCE_S) == 0
    assert not any(results)
    eventually(consume, wanted=lambda count: count >= len(results), timeout=PATIENCE_S)
    consumer.close()
    assert sorted(received.values()) == list(range(len(results)))


@pytest.fixture
def cluster(tmp_path):
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper, ExitStack() as running:
        yield Cluster(tmp_path, zookeeper, running)


def test_cluster_works_after_each_step_from_open_to_closed(cluster):
    def restart_all(steps, wait_for_flow):
        for number in BROKERS:
            cluster.start(number, steps)
            wait_for_flow()

    for number in BROKERS:
        cluster.start(number, 0)
    cluster.create_topics(None)
    with traffic(cluster, None) as wait_for_flow:
        restart_all(1, wait_for_flow)
    cluster.allow_alice()
    with traffic(cluster, "alice") as wait_for_flow:
        restart_all(2, wait_for_flow)
        restart_all(3, wait_for_flow)
    with pytest.raises(KafkaException):
        AdminClient(cluster.config(None)).list_topics(timeout=1)


def test_kstore_replaces_secured_kafka_and_back(cluster):
    for number in BROKERS:
        cluster.start(number, len(STEPS), is_kafka=True)
    cluster.create_topics("admin")
    cluster.allow_alice()
    with traffic(cluster, "alice") as wait_for_flow:
        for step, (is_kafka, number) in enumerate((kind, number) for kind in (False, True) for number in BROKERS):
            cluster.start(number, len(STEPS), is_kafka=is_kafka)
            cluster.wait_until_in_sync("admin")
            wait_for_flow()
            # Both kinds of brokers write changes, and notice those of the other kind.
            user = f"user~{step} *"
            cluster.as_admin("users", "add", user, "--password", f"{user}-secret")
            cluster.as_admin("acls", "add", "--user", user, "--operation", "Read", "--topic", "secret")
            cluster.as_admin("acls", "add", "--user", user, "--operation", "Read", "--topic", "o", "--prefixed")
            cluster.wait_for_topics(user, {"orders", "secret"})
            cluster.as_admin("acls", "delete", "--user", user, "--execute")
            cluster.wait_for_topics(user, set())
    cluster.wait_for_topics("alice", {"orders"})
