"""Three brokers of one kind on a ZooKeeper or a KRaft controller of their own, as their users run them."""

import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.side_by_side.brokers import CHECKOUT, KAFKA_FLAGS, SETTINGS, UNFLUSHED, Broker, environment_of
from kstore.cli.admin.elections import ELECT_VERSION, error_codes
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.terminal.errors import CommandError
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Reassignment
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer

IDS = (1, 2, 3)
KAFKA_HEAP = "512m"
SESSION_TIMEOUT_MS = 6000
CLUSTER_SETTINGS = SETTINGS | {
    "zookeeper.session.timeout.ms": str(SESSION_TIMEOUT_MS),
    "offsets.topic.replication.factor": "3",
}
PATIENCE_S = 120
# After a version, this puts a controller of Kafka 4.3 in place of ZooKeeper.
KRAFT = "+kraft"


class Cluster:
    """Its brokers are of one version (see `make_broker`); it has `bootstrap` and `pids`, as a load wants them."""

    def __init__(self, version: str, directory: Path) -> None:
        self.name = version.removeprefix(CHECKOUT)
        self.version = version.removesuffix(KRAFT)
        self.directory = directory
        self.zookeeper = ZooKeeper(directory / "zookeeper")
        self.quorum = Quorum("4.3.0", directory / "controllers") if version.endswith(KRAFT) else None
        self.brokers: dict[int, Broker] = {number: self._make(number) for number in IDS}

    def _make(self, number: int) -> Broker:
        directory = self.directory / f"broker-{number}"
        if not self.is_kafka:
            identity = {"broker.id": str(number), "zookeeper.connect": self.zookeeper.connect}
            if self.quorum is not None:
                identity = self.quorum.broker_settings(number)
            environment = environment_of(self.version)
            return KstoreServer(directory, overrides=UNFLUSHED | CLUSTER_SETTINGS | identity, environment=environment)
        flags = [flag for flag in KAFKA_FLAGS if not flag.startswith("-Xms")]
        options: dict[str, Any] = {
            "heap": KAFKA_HEAP,
            "jvm_flags": (f"-Xms{KAFKA_HEAP}", *flags),
            "log_level": "WARN",
            "overrides": CLUSTER_SETTINGS,
            "environment": environment_of(self.version),
        }
        if self.quorum is not None:
            return self.quorum.kafka_broker(directory, number, **options)
        version = self.version.removeprefix("kafka-")
        return KafkaBroker(version, directory, zookeeper=self.zookeeper, node_id=number, **options)

    @property
    def is_kafka(self) -> bool:
        return self.version.startswith("kafka-")

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.bootstrap for broker in self.brokers.values())

    @property
    def pids(self) -> tuple[int, ...]:
        return tuple(broker.pid for broker in self.brokers.values())

    def start(self) -> None:
        (self.quorum or self.zookeeper).start()
        for broker in self.brokers.values():
            broker.start()

    def end(self) -> None:
        for broker in self.brokers.values():
            broker.kill()
        (self.quorum or self.zookeeper).kill()
        shutil.rmtree(self.directory, ignore_errors=True)

    # --- what it says of itself ---

    def ask(self) -> ClusterClient:
        """The brokers that run."""
        return ClusterClient(",".join(each.bootstrap for each in self.brokers.values() if each.is_running), PATIENCE_S)

    def partitions(self, topic: str) -> dict[int, Any]:
        with self.ask() as client:
            (found,) = client.metadata([topic]).topics
        return {each.partition_index: each for each in found.partitions}

    def controller(self) -> int:
        with self.ask() as client:
            return int(client.metadata([]).controller_id)

    def led_by(self, broker_id: int, topic: str) -> list[int]:
        return [index for index, each in self.partitions(topic).items() if each.leader_id == broker_id]

    def wait_for_isr(self, topic: str, size: int = len(IDS)) -> None:
        def in_sync() -> bool:
            try:
                found = self.partitions(topic).values()
            except CommandError:
                return False  # the broker that is asked has yet to hear of the topic
            return all(len(each.isr_nodes) == size and each.leader_id >= 0 for each in found)

        wait_until(in_sync, timeout=PATIENCE_S, what=f"{size} replicas of {topic} are in sync", interval=0.1)

    def lead_as_preferred(self, topic: str) -> None:
        """Runs a preferred leader election. If the cluster refuses it, the leaders stay unchanged."""
        request = ElectLeadersRequest(election_type=0, topic_partitions=None, timeout_ms=30_000)
        try:
            with self.ask() as client:
                client.send_to_controller(request, ELECT_VERSION, codes=error_codes)
        except CommandError:
            return

        def preferred() -> bool:
            return all(each.leader_id == each.replica_nodes[0] for each in self.partitions(topic).values())

        wait_until(preferred, timeout=PATIENCE_S, what=f"the preferred replicas of {topic} lead", interval=0.1)

    def reassign(self, topic: str, assignment: Mapping[int, list[int]]) -> None:
        """Only begins the reassignment. The keys are partitions."""
        partitions = [
            Reassignment.ReassignablePartition(partition_index=index, replicas=replicas)
            for index, replicas in assignment.items()
        ]
        request = Reassignment(topics=[Reassignment.ReassignableTopic(name=topic, partitions=partitions)])
        with self.ask() as client:
            response = client.send_to_controller(request, 0, codes=lambda each: [each.error_code])
        codes = {response.error_code, *(each.error_code for found in response.responses for each in found.partitions)}
        if codes != {0}:
            raise RuntimeError(f"{self.name} refuses to reassign {topic}: {response}")

    # --- topics ---

    def create_topic(self, name: str, assignment: list[list[int]], **config: str) -> None:
        """Creates a topic that needs two in-sync replicas."""
        configs = {"min.insync.replicas": "2", "file.delete.delay.ms": "100", **config}
        new = NewTopic(name, len(assignment), replica_assignment=assignment, config=configs)
        self._administer(lambda admin: admin.create_topics([new], request_timeout=60)[name])

    @contextmanager
    def topic(self, name: str, assignment: list[list[int]], **config: str) -> Iterator[str]:
        """A topic with all replicas in sync, deleted with its files in the end."""
        self.create_topic(name, assignment, **config)
        self.wait_for_isr(name, len(assignment[0]))
        # A Kafka leader refuses batches until it has the metadata too, and may then accept a producer's second batch.
        wait_until(
            lambda: self._is_known_to_all(name), timeout=PATIENCE_S, what=f"all brokers know {name}", interval=0.1
        )
        try:
            yield name
        finally:
            self._administer(lambda admin: admin.delete_topics([name], request_timeout=60)[name])
            wait_until(lambda: not self.files(name), timeout=PATIENCE_S, what=f"the files of {name} are deleted")

    def _is_known_to_all(self, topic: str) -> bool:
        for broker in self.brokers.values():
            if broker.is_running:
                with ClusterClient(broker.bootstrap, PATIENCE_S) as client:
                    try:
                        client.metadata([topic])
                    except CommandError:
                        return False
        return True

    def _administer(self, ask: Callable[[AdminClient], Any]) -> None:
        """Asks by a client of its own: one from before may take another broker for the controller."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
            try:
                ask(admin).result(60)
                return
            except KafkaException as error:
                if error.args[0].code() != KafkaError.NOT_CONTROLLER or time.monotonic() > deadline:
                    raise
                time.sleep(0.5)

    def files(self, topic: str) -> list[Path]:
        return [path for broker in self.brokers.values() for path in broker.log_directory.glob(f"{topic}-*")]

    def log_bytes(self, broker_id: int, topic: str) -> int:
        """The size of all segments of a topic on one broker."""
        logs = self.brokers[broker_id].log_directory.glob(f"{topic}-*/*.log")
        return sum(path.stat().st_size for path in logs)


def rotated(partitions: int) -> list[list[int]]:
    """Replicas on all three brokers, each of them preferred for a third of the partitions."""
    return [[IDS[(index + place) % 3] for place in range(3)] for index in range(partitions)]


def started(stack: ExitStack, version: str, directory: Path) -> Cluster:
    """The cluster runs until the stack is closed."""
    cluster = Cluster(version, directory)
    stack.callback(cluster.end)
    cluster.start()
    return cluster
