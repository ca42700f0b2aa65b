"""A cluster does not replace the lost only replica of a partition by an empty log (rule known-loss)."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from kstore.cli.main import main
from tests.damage.cluster import KEY, TOPIC, Cluster
from tests.log.build import batch


def lose_only_replica(cluster, part):
    """Restarts the partition's broker without this part of its log directory, and returns that node."""
    cluster.brokers.create_topic(TOPIC, replicas=1)
    cluster.append([batch(3)])
    node = cluster.leader
    cluster.nodes.stop(node)
    shutil.move(Path(node.path, part), cluster.directory / "removed")
    node.start(cluster.nodes.znodes)
    return node


def wait_until_offline(cluster, node):
    cluster.wait(lambda: KEY in node.context.replicas.offline, "the broker refuses to lead")
    cluster.wait(lambda: all(each.image.partition(KEY).leader == -1 for each in cluster.all), "no broker leads")
    assert "only replica is missing" in node.context.replicas.offline[KEY]
    assert main(["cluster", "status", "-b", cluster.brokers.bootstrap_servers]) == 4


@pytest.mark.parametrize("part", ["", str(KEY)], ids=["disk", "partition"])
def test_partition_is_offline_until_its_records_are_given_up(tmp_path, part):
    with Cluster(tmp_path, 2) as cluster:
        node = lose_only_replica(cluster, part)
        wait_until_offline(cluster, node)
        cluster.nodes.stop(node)
        node.start(cluster.nodes.znodes)
        wait_until_offline(cluster, node)
        cluster.nodes.stop(node)
        assert main(["log", "repair", str(node.path), "--give-up", "--execute"]) == 0
        cluster.nodes.start(node)
        cluster.append([batch(1)])
        assert cluster.log(node).log_end_offset == 1
        assert not Path(node.path, ".kstore_lost").exists()


def test_partition_returns_with_its_files(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        cluster.nodes.stop(node := lose_only_replica(cluster, str(KEY)))
        shutil.move(tmp_path / "removed", Path(node.path, str(KEY)))
        cluster.nodes.start(node)
        cluster.append([batch(1)])
        assert cluster.log(node).log_end_offset == 4


def test_topic_of_a_lost_partition_can_be_deleted_and_created_again(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        wait_until_offline(cluster, node := lose_only_replica(cluster, ""))
        cluster.admin.delete_topics([TOPIC])[TOPIC].result(30)
        cluster.wait(lambda: KEY not in node.context.replicas.logs.offline, "the deletion")
        assert TOPIC not in cluster.admin.list_topics(timeout=30).topics
        cluster.wait(lambda: all(TOPIC not in each.image.topics for each in cluster.all), "all forget the topic")
        new = NewTopic(TOPIC, 1, replica_assignment=[[node.context.node_id]])
        cluster.wait(lambda: cluster.admin.create_topics([new])[TOPIC].exception(30) is None, "the creation")
        cluster.wait(lambda: KEY in node.context.replicas.logs.logs, "the new log")
        cluster.append([batch(1)])
