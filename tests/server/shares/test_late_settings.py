"""A leader uses the settings that were confirmed, although it has not heard of them."""

import asyncio

import pytest

from kstore.cluster.zk.configs import ConfigZnodes
from kstore.errors import CorruptMetadataError, SessionLostError
from kstore.server.backends.kraft.member import KraftMember
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from kstore.server.shares import fresh_configs
from kstore.testing import EphemeralCluster
from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.server.shares.share_clients import REJECT, SMALL, letters, wait


def port_of(cluster, topic):
    return int(cluster.brokers[cluster.leader(topic)].rpartition(":")[2])


def jobs_of(cluster, new_queue, **configs):
    return new_queue(port_of(cluster, "jobs"), "jobs", topic_id=cluster._nodes.image.topics["jobs"].id, **configs)


def lose_zookeeper(patch):
    async def fail(*_):
        raise SessionLostError("ZooKeeper is down")

    patch.setattr(fresh_configs, "PATIENCE_S", 0.01)
    patch.setattr(ConfigZnodes, "read", fail)


@pytest.mark.parametrize("loses_zookeeper", [False, True])
def test_start_and_letter_do_not_depend_on_notifications(new_queue, monkeypatch, loses_zookeeper):
    monkeypatch.setattr(ConfigListener, "update_soon", lambda _: None)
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


def test_group_whose_znode_is_damaged_skips_nothing(new_queue, monkeypatch):
    async def fail(*_):
        raise CorruptMetadataError("the znode is no JSON")

    monkeypatch.setattr(ConfigListener, "update_soon", lambda _: None)
    with EphemeralCluster() as cluster:
        cluster.create_topic("jobs")
        queue = jobs_of(cluster, new_queue)
        queue.produce(1)
        monkeypatch.setattr(ConfigZnodes, "read", fail)
        assert queue.member().take() == [(0, 0, 1)]


@pytest.mark.kafka
@pytest.mark.slow
def test_start_waits_for_the_metadata_that_the_controller_has(tmp_path, start_broker, new_queue, monkeypatch):
    async def late(member, update):
        await is_open.wait()
        await on_update(member, update)

    is_open, on_update = asyncio.Event(), KraftMember._on_update
    is_open.set()
    monkeypatch.setattr(KraftMember, "_on_update", late)
    with Quorum(KAFKA_4, tmp_path / "controllers") as quorum:
        broker = start_broker(overrides=quorum.broker_settings(1) | SMALL)
        queue = new_queue(broker.port, share_auto_offset_reset="latest")
        queue.produce(1)
        is_open.clear()
        member = queue.member()
        assert (queue.configure(share_auto_offset_reset="earliest"), member.fetch()) == ("NONE", [])
        broker.call(lambda _: is_open.set())
        assert member.take() == [(0, 0, 1)]
        broker.stop()
