"""Mixed clusters: an Apache Kafka 3.9.1 broker beside two kstore brokers, and a rolling migration both ways."""

import re
import subprocess
import threading
from pathlib import Path

import pytest

from tests.chaos.cluster import KAFKA, KSTORE, Cluster, StartCluster, eventually
from tests.chaos.faults import Kill, broker, happening
from tests.chaos.history import History
from tests.chaos.kafka_errors import PATIENT_WITH_ZOOKEEPER, errors_of
from tests.chaos.load import AssignReader, GroupReader, JavaProducer, LibrdkafkaProducer, Where, Worker
from tests.chaos.moves import Move, elect_preferred
from tests.chaos.same_batches import assert_same_batches
from tests.chaos.story import MakeLoad, Story
from tests.judge.java import java_command
from tests.judge.kafka import KafkaBroker
from tests.judge.tools import KafkaTools

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(900)]

TOPIC = "orders"
PARTITIONS = 3
# A controller sends requests until it notices that /controller is gone. Kafka refuses the late ones, and logs an error.
LATE_REQUEST = re.compile(r"ControllerMovedException: .* from an old controller")


def controls(cluster: Cluster) -> str | None:
    number = cluster.controller()
    if number is None:
        return None
    return KAFKA if isinstance(cluster.brokers[number].server, KafkaBroker) else KSTORE


def move_controller(cluster: Cluster, kind: str) -> None:
    """Deletes /controller, as operators do, until a broker of the wanted kind is elected."""

    def moved() -> bool:
        found = controls(cluster)
        if found not in (None, kind):
            cluster.delete("/controller")
        return found == kind

    eventually(moved, wanted=bool, timeout=60, what=f"a {kind} broker controls")


def make_lead(cluster: Cluster, tools: KafkaTools, number: int, file: Path) -> None:
    """Makes a broker the leader of all partitions, by a reassignment and a preferred leader election."""
    others = [each for each in cluster.brokers if each != number]
    move = Move(cluster, tools, TOPIC, [[number, *others]] * PARTITIONS, file)
    move.begin()
    move.wait_until_complete()
    elect_preferred(cluster, tools)
    eventually(
        lambda: [cluster.leader(TOPIC, index) for index in range(PARTITIONS)],
        wanted=lambda found: found == [number] * PARTITIONS,
        what=f"broker {number} leads",
    )


def load(directory: Path) -> MakeLoad:
    def made(history: History, where: Where) -> list[Worker]:
        return [
            LibrdkafkaProducer(history, "idempotent", where, idempotent=True),
            LibrdkafkaProducer(history, "plain", where, idempotent=False, per_second=100),
            JavaProducer(history, 1, where, directory / "java"),
            AssignReader(history, "reader", where),
            GroupReader(history, "member", where, "readers"),
        ]

    return made


def verify_replicas(cluster: Cluster) -> None:
    """Runs ReplicaVerificationTool until it reports no lag in any partition, then kills it, because it never exits."""
    main = "org.apache.kafka.tools.ReplicaVerificationTool"
    words = [
        "--broker-list",
        cluster.bootstrap,
        "--topics-include",
        TOPIC,
        "--time",
        "-2",
        "--report-interval-ms",
        "1000",
    ]
    command = [*java_command("3.9.1", heap="256m"), main, *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        deadline = threading.Timer(60, process.kill)
        deadline.start()
        said, caught_up = [], 0
        assert process.stdout is not None
        for line in process.stdout:
            said.append(line)
            caught_up = caught_up + 1 if re.search(rf"max lag is 0 .* among {PARTITIONS} partitions", line) else 0
            if caught_up >= 2 or "has different" in line or "Exception" in line:
                break
        deadline.cancel()
        process.kill()
    text = "".join(said)
    assert caught_up >= 2, text
    assert not re.search("different|Exception|error", text, re.IGNORECASE), text


def assert_all_agree(cluster: Cluster, tools: KafkaTools, *, expected_error: re.Pattern[str] | None = None) -> None:
    verify_replicas(cluster)
    # Check before the shutdown, because the last broker to stop has no successor for its partitions.
    assert [each for each in errors_of(cluster) if not (expected_error and expected_error.search(each))] == []
    for number in cluster.brokers:
        cluster.stop(number)
    assert assert_same_batches(cluster, tools) > 100


@pytest.mark.parametrize("controller", [KSTORE, KAFKA])
def test_kafka_and_kstore_replicas_stay_equal_through_leader_changes_and_kills(
    start_cluster: StartCluster, tools_39: KafkaTools, tmp_path: Path, controller: str
) -> None:
    cluster = start_cluster(kinds=[KSTORE, KAFKA, KSTORE], overrides=PATIENT_WITH_ZOOKEEPER)
    cluster.create_groups_topic()
    with Story(cluster, TOPIC, partitions=PARTITIONS, load=load(tmp_path), recovery_s=120) as story:
        move_controller(cluster, controller)
        for number in cluster.brokers:
            make_lead(cluster, tools_39, number, tmp_path / "reassignment.json")
            story.wait_for_progress(300)
            move_controller(cluster, controller)
        for number in cluster.brokers:
            with happening(Kill(broker(number)), cluster):
                story.wait_for_progress(500, timeout=60)
            cluster.wait_until_in_sync(120)
            move_controller(cluster, controller)
            story.wait_for_progress(300)
    assert_all_agree(cluster, tools_39, expected_error=LATE_REQUEST)


def test_three_kafka_brokers_become_three_of_kstore_and_go_back(
    start_cluster: StartCluster, tools_39: KafkaTools, tmp_path: Path
) -> None:
    cluster = start_cluster(kinds=[KAFKA, KAFKA, KAFKA], overrides=PATIENT_WITH_ZOOKEEPER)
    cluster.create_groups_topic()
    with Story(cluster, TOPIC, partitions=PARTITIONS, load=load(tmp_path), recovery_s=120) as story:
        story.wait_for_progress(1000, timeout=60)
        for kind in (KSTORE, KAFKA):
            for number in cluster.brokers:
                cluster.replace(number, kind)
                cluster.wait_until_in_sync(120)
                story.wait_for_progress(500, timeout=60)
    assert_all_agree(cluster, tools_39)
