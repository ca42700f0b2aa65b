"""`kstore cluster rebalance` and `drain` under load, while a broker is killed during the moves."""

import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.chaos.cluster import KAFKA, KSTORE, Cluster, eventually
from tests.chaos.faults import Kill, broker, controller, happening
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.story import Story
from tests.chaos.zookeeper_cluster import ZooKeeperCluster

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(900)]

BEFORE = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2]]
# Broker 4 gets this many replicas, and broker 2 later gives up as many.
MOVES = 3
EXECUTE = ("--execute", "--wait", "300")


def start(cluster: Cluster, *words: str) -> subprocess.Popen[str]:
    command = [str(Path(sys.executable).with_name("kstore")), "cluster", *words, "-b", cluster.bootstrap]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def finish(command: subprocess.Popen[str]) -> str:
    output, _ = command.communicate()
    assert command.returncode == 0, output
    return output


def move_through_a_kill(story: Story, *words: str) -> str:
    """A slow network keeps the moves running until the controller, or else broker 1, is killed.

    The kill waits for all moves, because Kafka starts them one by one, and refuses a new move to a dead broker.
    """
    cluster = story.cluster
    before = cluster.replicas("orders")

    def have_all_begun(replicas: dict[int, list[int]]) -> bool:
        return sum(set(replicas[partition]) != set(before[partition]) for partition in before) == MOVES

    for one in cluster.brokers:
        for other in range(1, one):
            cluster.network.slow(str(one), str(other), 0.3)
    command = start(cluster, *words, *EXECUTE)
    eventually(
        lambda: cluster.replicas("orders"),
        wanted=lambda found: have_all_begun(found) or command.poll() is not None,
        timeout=120,
        what="all moves have begun",
    )
    assert command.poll() is None, command.communicate()[0]
    with happening(Kill(controller(broker(1))), cluster):
        cluster.network.heal()
        story.wait_for_progress(timeout=120)
    return finish(command)


@pytest.mark.parametrize("brokers", [KSTORE, KAFKA])
@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster], ids=["zookeeper", "kraft"])
def test_broker_is_added_and_another_removed_under_load(tmp_path: Path, kind: type[Cluster], brokers: str) -> None:
    def count_replicas() -> Counter[int]:
        return Counter(each for replicas in cluster.replicas("orders").values() for each in replicas)

    with kind(tmp_path, kinds=[brokers] * 4) as cluster:  # type: ignore[call-arg]
        cluster.create_groups_topic()
        with Story(cluster, "orders", assignment=BEFORE, recovery_s=120) as story:
            story.wait_for_progress(1000, timeout=120)
            assert "spread evenly" in move_through_a_kill(story, "rebalance", "--throttle", "10MB")
            assert count_replicas() == dict.fromkeys((1, 2, 3, 4), 3)
            assert finish(start(cluster, "rebalance", *EXECUTE)).startswith("nothing to do")

            assert "broker 2 has no replicas" in move_through_a_kill(story, "drain", "2")
            assert count_replicas() == dict.fromkeys((1, 3, 4), 4)
            cluster.stop(2)
            finish(start(cluster, "status", "--wait", "120"))
            story.wait_for_progress()
