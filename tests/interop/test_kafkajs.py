"""kafkajs subscribes to a topic that does not exist yet. It needs Node.js with npm."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.judge.kafka import KafkaBroker

pytestmark = pytest.mark.slow

Subscribe = Callable[[str, str], str]


@pytest.fixture(scope="module")
def subscribe(tmp_path_factory: pytest.TempPathFactory) -> Subscribe:
    directory = tmp_path_factory.mktemp("kafkajs")
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", str(directory), "kafkajs@2.2.4"]
    subprocess.run(install, check=True)
    command = ["node", str(Path(__file__).with_name("kafkajs_subscribe.js"))]
    environment = os.environ | {"NODE_PATH": f"{directory}/node_modules"}
    return lambda *arguments: subprocess.check_output([*command, *arguments], env=environment, text=True).strip()


def test_single_broker(subscribe: Subscribe) -> None:
    with EphemeralBroker() as broker:
        assert subscribe(broker.bootstrap_servers, "new") == "consumed"


def test_each_broker_of_a_cluster(subscribe: Subscribe) -> None:
    with EphemeralCluster(3) as cluster:
        for number, address in enumerate(cluster.bootstrap_servers.split(",")):
            assert subscribe(address, f"new-{number}") == "consumed"


@pytest.mark.kafka
def test_kafka_works_only_with_zookeeper(
    subscribe: Subscribe, kafka_39_zookeeper: KafkaBroker, kafka_4: KafkaBroker
) -> None:
    assert subscribe(kafka_39_zookeeper.bootstrap, "kafkajs-new") == "consumed"
    assert subscribe(kafka_4.bootstrap, "kafkajs-new") == "UNKNOWN_TOPIC_OR_PARTITION"
