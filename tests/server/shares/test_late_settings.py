"""With ZooKeeper a leader uses the settings that were confirmed, although it has not heard of them."""

import pytest

from kstore.cluster.zk.configs import ConfigStore
from kstore.errors import SessionLostError
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from kstore.server.shares import fresh_configs
from kstore.testing import EphemeralCluster
from tests.server.shares.share_clients import REJECT, letters, wait


@pytest.mark.parametrize("loses_zookeeper", [False, True])
def test_start_and_letter_do_not_depend_on_notifications(new_queue, monkeypatch, loses_zookeeper):
    async def fail(*_):
        raise SessionLostError("ZooKeeper is down")

    monkeypatch.setattr(ConfigListener, "_on_change_znode", lambda _: None)
    with EphemeralCluster() as cluster:
        ports = {number: int(address.rpartition(":")[2]) for number, address in cluster.brokers.items()}
        cluster.create_topic("jobs")
        cluster.create_topic("dlq.jobs", replicas=1, errors_deadletterqueue_group_enable=True)
        if cluster.leader("jobs") == cluster.leader("dlq.jobs"):
            cluster.faults.move_leader("jobs")
        queue = new_queue(ports[cluster.leader("jobs")], "jobs", topic_id=cluster._nodes.image.topics["jobs"].id)
        queue.produce(1)
        if loses_zookeeper:
            queue.configure(errors_deadletterqueue_topic_name="dlq.jobs")
        member = queue.member()
        assert member.take() == [(0, 0, 1)]
        queue.configure(errors_deadletterqueue_topic_name="dlq.jobs")
        if loses_zookeeper:
            monkeypatch.setattr(fresh_configs, "PATIENCE_S", 0.01)
            monkeypatch.setattr(ConfigStore, "read", fail)
        assert member.acknowledge((0, 0, REJECT)) == "NONE"
        reader = queue.connect(ports[cluster.leader("dlq.jobs")])
        wait(lambda: letters(reader, "dlq.jobs"))
