import re
import subprocess
import uuid
from collections.abc import Callable

import pytest

from kstore.cli.container import kafka_scripts
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import free_port, java_command
from tests.judge.kafka import read_properties
from tests.judge.kstore import KstoreServer
from tests.judge.tools import KafkaTools

Script = Callable[..., str]


@pytest.fixture
def script(kstore_server: KstoreServer, capsys: pytest.CaptureFixture[str]) -> Script:
    def run(line: str, status: int = 0, port: int = kstore_server.port) -> str:
        name, *arguments = line.split()
        assert kafka_scripts.main(name, [*arguments, "--bootstrap-server", f":{port}"]) == status
        output = capsys.readouterr()
        return output.err if status else output.out

    return run


@pytest.fixture
def topic(script: Script) -> str:
    name = uuid.uuid4().hex
    line = f"kafka-topics.sh --create --topic {name} --partitions 2 --replication-factor 1 --config retention.ms=5"
    assert script(line) == f"Created topic {name}.\n"
    return name


def test_existing_topic_is_an_error_only_without_if_not_exists(script: Script, topic: str) -> None:
    assert script(f"kafka-topics --create --if-not-exists --topic {topic}") == ""
    assert "already exists" in script(f"kafka-topics --create --topic {topic}", 1)
    assert script(f"kafka-topics --create --if-not-exists --topic {topic}2 --replication-factor 3", 1)


STATUSES = {
    "--create --if-not-exists --topic @ --partitions 1": 0,
    "--create --if-not-exists --topic @ --replication-factor 3": 0,
    "--create --if-not-exists --topic @ --config retention.ms=6": 0,
    "--create --if-not-exists true --topic @": 0,
    "--create --if-not-exists --topic @ --config no.such.key=1": 1,
    "--create --if-not-exists --topic @ --config retention.ms=soon": 1,
    "--create --if-not-exists --topic @ --partitions 0": 1,
    "--create --topic @1 --topic @2": 1,
    "--create --topic @/1 --if-not-exists": 1,
    "--describe --topic @-none": 1,
    "--describe --topic @-none --if-exists": 0,
    "--describe --if-exists": 1,
    "--list --topic @-none": 0,
}


def test_exit_statuses(script: Script, topic: str) -> None:
    for line, status in STATUSES.items():
        script(f"kafka-topics.sh {line.replace('@', topic)}", status)


@pytest.mark.kafka
@pytest.mark.slow
def test_exit_statuses_are_those_of_kafkas_tool(topic: str, kstore_server: KstoreServer) -> None:
    tool = [
        *java_command(KAFKA_4, heap="128m"),
        "org.apache.kafka.tools.TopicCommand",
        "--bootstrap-server",
        kstore_server.bootstrap,
    ]
    found = {
        line: subprocess.run([*tool, *line.replace("@", topic).split()], capture_output=True).returncode
        for line in STATUSES
    }
    assert found == STATUSES


def test_topics_are_listed_and_described(script: Script, topic: str) -> None:
    assert topic in script("kafka-topics.sh --list").splitlines()
    assert script(f"kafka-topics.sh --list --topic {topic[:-1]}.") == f"{topic}\n"
    head, _, last = script(f"kafka-topics.sh --describe --topic {topic}").splitlines()
    assert re.search("PartitionCount: 2\tReplicationFactor: 1\tConfigs: .*retention.ms=5", head)
    assert last == f"\tTopic: {topic}\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1"
    assert "does not exist" in script(f"kafka-topics.sh --describe --topic {topic[:-1]}", 1)


@pytest.mark.kafka
@pytest.mark.slow
def test_output_is_that_of_kafkas_tool(
    script: Script, topic: str, kstore_server: KstoreServer, tools_4: KafkaTools
) -> None:
    for arguments in ("--list", "--list --exclude-internal --topic none", f"--describe --topic {topic}"):
        theirs = tools_4.topics(kstore_server.bootstrap, *arguments.split())
        assert script(f"kafka-topics.sh {arguments}") == re.sub("\tElr: .*", "", theirs)


def test_cluster_id_and_api_versions_are_printed(script: Script, kstore_server: KstoreServer) -> None:
    cluster_id = read_properties(kstore_server.log_directory / "meta.properties")["cluster.id"]
    assert script("kafka-cluster.sh cluster-id") == f"Cluster ID: {cluster_id}\n"
    assert f":{kstore_server.port} (id: 1 rack: null) -> (\n\tProduce(0): " in script("kafka-broker-api-versions.sh")


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("kafka-topics.sh --delete --topic a", "topics"),
        ("kafka-topics.sh --describe --under-replicated-partitions", "topics"),
        ("kafka-topics.sh --list --partitions 3", "topics"),
        ("kafka-topics.sh --create", "topics"),
        ("kafka-cluster.sh unregister --id 1", "cluster"),
        ("kafka-console-consumer.sh --topic a", "consume"),
    ],
)
def test_other_forms_fail_and_name_the_command(script: Script, line: str, command: str) -> None:
    assert f"use `kstore {command}`" in script(line, 1)


def test_script_fails_without_a_broker(script: Script, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kafka_scripts, "WAIT_S", 0)
    assert "no broker" in script("kafka-broker-api-versions.sh", 1, free_port())


def test_image_links_the_known_scripts() -> None:
    (names,) = re.findall("for name in (.*);", (REPOSITORY / "deploy/image/files/install").read_text())
    assert {f"kafka-{name}" for name in names.split()} == set(kafka_scripts.COUNTERPARTS)
