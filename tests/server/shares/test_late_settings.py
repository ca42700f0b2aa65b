"""With ZooKeeper a leader uses the settings that were confirmed, although it has not heard of them."""

import pytest

from kstore.cluster.zk.configs import ConfigStore
from kstore.errors import SessionLostError
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from kstore.server.shares import fresh_configs
from kstore.testing import EphemeralCluster
from tests.server.shares.share_clients import REJECT, letters, wait


def port_of(cluster, topic):
    return int(cluster.brokers[cluster.leader(topic)].rpartition(":")[2])


def jobs_of(cluster, new_queue, **configs):
    return new_queue(port_of(cluster, "jobs"), "jobs", topic_id=cluster._nodes.image.topics["jobs"].id, **configs)


def lose_zookeeper(patch):
    async def fail(*_):
        raise SessionLostError("ZooKeeper is down")

    patch.setattr(fresh_configs, "PATIENCE_S", 0.01)
    patch.setattr(ConfigStore, "read", fail)


@pytest.mark.parametrize("loses_zookeeper", [False, True])
def test_start_and_letter_do_not_depend_on_notifications(new_queue, monkeypatch, loses_zookeeper):
    monkeypatch.setattr(ConfigListener, "_on_change_znode", lambda _: None)
    with EphemeralCluster() as cluster:
        cluster.create_topic("jobs")
        cluster.create_topic("dlq.jobs", replicas=1, errors_deadletterqueue_group_enable=True)
        if cluster.leader("jobs") == cluster.leader("dlq.jobs"):
            cluster.faults.move_leader("jobs")
        queue = jobs_of(cluster, new_queue)
        queue.produce(1)
        if loses_zookeeper:
            queue.configure(errors_deadletterqueue_topic_name="dlq.jobs")
        member = queue.member()
        assert member.take() == [(0, 0, 1)]
        queue.configure(errors_deadletterqueue_topic_name="dlq.jobs")
        if loses_zookeeper:
            lose_zookeeper(monkeypatch)
        assert member.acknowledge((0, 0, REJECT)) == "NONE"
        reader = queue.connect(port_of(cluster, "dlq.jobs"))
        wait(lambda: letters(reader, "dlq.jobs"))


def test_latest_waits_for_zookeeper_and_then_starts_at_the_first_fetch(new_queue, monkeypatch):
    with EphemeralCluster() as cluster:
        cluster.create_topic("jobs")
        queue = jobs_of(cluster, new_queue, share_auto_offset_reset="latest")
        queue.produce(3)
        with monkeypatch.context() as patch:
            lose_zookeeper(patch)
            member = queue.member()
            assert (member.fetch(), member.fetch(share_session_epoch=-1), queue.offsets()) == ([], [], {0: (-1, -1)})
            queue.produce(2)
        assert queue.member().take() == [(3, 4, 1)]
