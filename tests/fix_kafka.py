"""Real Apache Kafka for tests marked `kafka`: brokers shared by a session, a test's own brokers, the tools.

Shared brokers are for tests that make topics of their own names and leave the rest alone; a test that stops, kills or
configures a broker uses `start_kafka`.
"""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.judge.home import KAFKA_4
from tests.judge.kafka import KafkaBroker, SharedZooKeeper, ZooKeeper
from tests.judge.tools import KafkaTools

StartKafka = Callable[..., KafkaBroker]

# A shared broker lives for minutes, so its retention runs: records of 2023 would go while a test reads them.
SHARED = {"log.retention.ms": "-1"}
# A shared Kafka is never restarted, and it is mostly idle. These settings cut its idle CPU time to a third.
SHARED_KAFKA = SHARED | {
    "broker.session.timeout.ms": "60000",
    "broker.heartbeat.interval.ms": "2000",
    "metadata.max.idle.interval.ms": "0",
}


@pytest.fixture(scope="session")
def tools_39() -> Iterator[KafkaTools]:
    """Kafka 3.9.1's command-line tools, in one JVM."""
    tools = KafkaTools("3.9.1")
    yield tools
    tools.close()


@pytest.fixture(scope="session")
def tools_4() -> Iterator[KafkaTools]:
    """Kafka 4.x's command-line tools, in one JVM."""
    tools = KafkaTools(KAFKA_4)
    yield tools
    tools.close()


@pytest.fixture(scope="session")
def kafka_39(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaBroker]:
    """A Kafka 3.9.1 broker in KRaft mode, shared by the session."""
    with KafkaBroker(
        "3.9.1", tmp_path_factory.mktemp("kafka-39") / "data", overrides=SHARED_KAFKA, log_level="WARN"
    ) as broker:
        yield broker


@pytest.fixture(scope="session")
def kafka_4(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaBroker]:
    """A Kafka 4.x broker in KRaft mode, shared by the session."""
    with KafkaBroker(
        KAFKA_4, tmp_path_factory.mktemp("kafka-4") / "data", overrides=SHARED_KAFKA, log_level="WARN"
    ) as broker:
        yield broker


@pytest.fixture(scope="session")
def zookeeper(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZooKeeper]:
    with ZooKeeper(tmp_path_factory.mktemp("zookeeper")) as server:
        yield server


@pytest.fixture(scope="session")
def shared_zookeeper(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SharedZooKeeper]:
    with SharedZooKeeper(tmp_path_factory.mktemp("shared-zookeeper")) as server:
        yield server


@pytest.fixture
def empty_zookeeper(shared_zookeeper: SharedZooKeeper) -> ZooKeeper:
    """An empty chroot for a new cluster. A test that stops ZooKeeper needs `zookeeper_of_its_own`."""
    shared_zookeeper.begin_new_chroot()
    return shared_zookeeper


@pytest.fixture(scope="session")
def kafka_39_zookeeper(zookeeper: ZooKeeper, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaBroker]:
    """A Kafka 3.9.1 broker in ZooKeeper mode, shared by the session."""
    directory = tmp_path_factory.mktemp("kafka-39-zk") / "data"
    with KafkaBroker("3.9.1", directory, zookeeper=zookeeper, overrides=SHARED_KAFKA, log_level="WARN") as broker:
        yield broker


@pytest.fixture
def start_kafka(tmp_path: Path) -> Iterator[StartKafka]:
    """Starts brokers of this test's own: `start_kafka("3.9.1", directory, **options of KafkaBroker)`.

    The directory is a fresh one by default. Brokers that still run at the end of the test are killed.
    """
    brokers: list[KafkaBroker] = []

    def start(version: str, directory: Path | None = None, **options: object) -> KafkaBroker:
        where = directory if directory is not None else tmp_path / f"kafka-{len(brokers)}"
        broker = KafkaBroker(version, where, **options)  # type: ignore[arg-type]
        brokers.append(broker)
        broker.start()
        return broker

    yield start
    for broker in brokers:
        broker.kill()
