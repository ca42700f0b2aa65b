"""ClusterZnodes with a real ZooKeeper: lost responses and concurrent writes."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from kstore._native.system_clock import SystemClock
from kstore.cluster.image import TOPIC_RESOURCE, BrokerEndpoint, ClusterImage, TopicImage
from kstore.cluster.zk import znodes
from kstore.cluster.zk.admin_znodes import AdminZnodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes, new_partition
from kstore.cluster.zk.configs import ConfigZnodes, changed_resource
from kstore.cluster.zk.fencing import ControllerMovedError
from kstore.cluster.zk.notifications import Notifications
from kstore.cluster.zk.session import ZkSession
from kstore.cluster.zk.znodes import CONFIG_CHANGES, ControllerEpoch
from kstore.errors import SessionLostError, UnknownTopicOrPartitionError
from kstore.model import TopicPartition
from kstore.server.backends.zookeeper.controller.controller_election import ControllerElection
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig
from tests.judge.kafka import ZooKeeper

pytestmark = pytest.mark.kafka

ID = bytes(15) + b"\x07"


def run_with_store[Value](zookeeper: ZooKeeper, story: Callable[[ClusterZnodes], Awaitable[Value]]) -> Value:
    """Runs `story` with a store that has its own session."""

    async def run() -> Value:
        async with session(zookeeper) as cluster_znodes:
            return await story(cluster_znodes)

    return asyncio.run(asyncio.wait_for(run(), 60))


class session:
    def __init__(self, zookeeper: ZooKeeper) -> None:
        self._session = ZkSession(
            zookeeper.connect,
            loop=asyncio.get_running_loop(),
            timeout_ms=4000,
            connection_timeout_ms=10_000,
            changed=lambda _state: None,
        )

    async def __aenter__(self) -> ClusterZnodes:
        await self._session.start()
        cluster_znodes = ClusterZnodes(self._session)
        await cluster_znodes.prepare()
        return cluster_znodes

    async def __aexit__(self, *_: object) -> None:
        await self._session.close()


def topic(name: str) -> TopicImage:
    return TopicImage(name, ID, {0: new_partition((1,))})


def test_step_down_works_only_for_the_controllers_session(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        # The result is dropped, like a lost response.
        assert await cluster_znodes.elect(1, 0) is not None
        async with session(empty_zookeeper) as other:
            assert await other.elect(1, 0) is None
            assert not await other.step_down()
            assert await other.controller_id() == 1
            assert await cluster_znodes.step_down()
            assert await other.controller_id() is None
            assert await other.elect(2, 0) == ControllerEpoch(2, 2)

    run_with_store(empty_zookeeper, story)


def test_topic_and_config_are_created_together(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        configs = ConfigZnodes(cluster_znodes.session)
        resource = (TOPIC_RESOURCE, "orders")
        assert await cluster_znodes.create_topic(topic("orders"), {"retention.ms": "1"}, controller_epoch)
        assert not await cluster_znodes.create_topic(topic("orders"), {"retention.ms": "2"}, controller_epoch)
        assert (await configs.read([resource]))[resource].configs == {"retention.ms": "1"}
        # The new topic does not inherit a configuration that an old deletion left behind.
        await cluster_znodes.session.create(znodes.topic_config("payments"), znodes.config_json({"retention.ms": "3"}))
        assert await cluster_znodes.create_topic(topic("payments"), {}, controller_epoch)
        payments = (TOPIC_RESOURCE, "payments")
        assert (await configs.read([payments]))[payments].configs == {}
        # The name stays in use during the deletion, even if the topic's znode is already deleted.
        await cluster_znodes.request_deletion("invoices")
        assert not await cluster_znodes.create_topic(topic("invoices"), {}, controller_epoch)
        late = ControllerEpoch(controller_epoch.epoch, controller_epoch.version - 1)
        with pytest.raises(ControllerMovedError):
            await cluster_znodes.create_topic(topic("letters"), {}, late)
        assert not await cluster_znodes.session.exists(znodes.topic_config("letters"))

    run_with_store(empty_zookeeper, story)


def test_delete_topic_removes_all_znodes(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        big = topic("orders")._replace(partitions={index: new_partition((1,)) for index in range(150)})
        assert await cluster_znodes.create_topic(big, {"retention.ms": "1"}, controller_epoch)
        states = {
            TopicPartition("orders", index): found._replace(leader=1, isr=(1,), leader_epoch=0)
            for index, found in big.partitions.items()
        }
        assert set((await cluster_znodes.write_states(states, controller_epoch)).values()) == {0}
        await cluster_znodes.request_deletion("orders")
        await cluster_znodes.delete_topics(["orders"], controller_epoch)
        assert await cluster_znodes.topic_names() == []
        assert await cluster_znodes.topics_to_delete() == []
        assert not await cluster_znodes.session.exists(znodes.topic_config("orders"))

    run_with_store(empty_zookeeper, story)


def test_topics_are_deleted_together(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        names = [f"topic-{number}" for number in range(10)]
        for name in ["kept", *names]:
            assert await cluster_znodes.create_topic(topic(name), {}, controller_epoch)
        await cluster_znodes.write_states(
            {TopicPartition(name, 0): new_partition((1,)) for name in names}, controller_epoch
        )
        with patch.object(cluster_znodes.session, "multi", wraps=cluster_znodes.session.multi) as multi:
            await cluster_znodes.delete_topics([*names, "unknown"], controller_epoch)
        assert multi.call_count == 2
        assert (
            await cluster_znodes.topic_names()
            == await cluster_znodes.session.children(znodes.CONFIG_TOPICS)
            == ["kept"]
        )

    run_with_store(empty_zookeeper, story)


def test_only_states_with_matching_versions_are_written(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        big = topic("orders")._replace(partitions={index: new_partition((1,)) for index in range(120)})
        assert await cluster_znodes.create_topic(big, {}, controller_epoch)
        first = {
            TopicPartition("orders", index): found._replace(leader=1, isr=(1,), leader_epoch=0)
            for index, found in big.partitions.items()
        }
        assert set((await cluster_znodes.write_states(first, controller_epoch)).values()) == {0}
        # These znodes exist, so writing them as new ones fails.
        assert set((await cluster_znodes.write_states(first, controller_epoch)).values()) == {None}
        second = {key: state._replace(partition_epoch=0, leader_epoch=1) for key, state in first.items()}
        odd = TopicPartition("orders", 70)
        second[odd] = second[odd]._replace(partition_epoch=3)
        versions = await cluster_znodes.write_states(second, controller_epoch)
        assert {key for key, version in versions.items() if version is None} == {odd}
        assert set(versions.values()) == {None, 1}
        found = (await cluster_znodes.topics(["orders"]))["orders"].partitions
        assert {index for index, state in found.items() if state.leader_epoch == 0} == {70}
        with pytest.raises(ControllerMovedError):
            await cluster_znodes.write_states(
                second, ControllerEpoch(controller_epoch.epoch, controller_epoch.version - 1)
            )

    run_with_store(empty_zookeeper, story)


@pytest.mark.parametrize("partitions", [1, 60])
def test_state_write_does_not_recreate_a_deleted_topic(empty_zookeeper: ZooKeeper, partitions: int) -> None:
    """This used to leave a topic znode without an assignment, which no controller could parse."""

    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        first = new_partition((1,))._replace(leader=1, isr=(1,), leader_epoch=0)
        states = {TopicPartition("orders", index): first for index in range(partitions)}
        assert set((await cluster_znodes.write_states(states, controller_epoch)).values()) == {None}
        # A replaced controller does not create parent znodes either.
        assert await cluster_znodes.create_topic(topic("letters"), {}, controller_epoch)
        late = ControllerEpoch(controller_epoch.epoch, controller_epoch.version - 1)
        with pytest.raises(ControllerMovedError):
            await cluster_znodes.write_states({TopicPartition("letters", 0): first}, late)
        assert not await cluster_znodes.session.exists(znodes.partitions("letters"))
        assert await cluster_znodes.topic_names() == ["letters"]

    run_with_store(empty_zookeeper, story)


def test_damaged_znodes_are_skipped(empty_zookeeper: ZooKeeper, caplog: pytest.LogCaptureFixture) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        endpoints = [BrokerEndpoint("PLAINTEXT", "h", 9092)]
        await cluster_znodes.register(1, endpoints, rack=None, now_ms=0)
        for name in ("2", "odd"):
            await cluster_znodes.session.create(f"{znodes.BROKER_IDS}/{name}", b"{")
        assert list(await cluster_znodes.brokers()) == [1]
        for name in ("orders", "letters"):
            assert await cluster_znodes.create_topic(topic(name), {}, controller_epoch)
        await cluster_znodes.session.create(znodes.topic("damaged"), b"{")
        await cluster_znodes.session.create(znodes.state("letters", 0), b'{"leader":"x"}')
        assert list(await cluster_znodes.topics(["damaged", "letters", "orders"])) == ["orders"]

    run_with_store(empty_zookeeper, story)
    assert "broker 2: ignored, its registration is damaged: znode /brokers/ids/2" in caplog.text
    assert (
        "topic letters: ignored, its metadata is damaged: znode /brokers/topics/letters/partitions/0/state"
        in caplog.text
    )


def test_config_write_needs_the_version_that_was_read(empty_zookeeper: ZooKeeper) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        controller_epoch = await cluster_znodes.elect(1, 0)
        assert controller_epoch is not None
        await cluster_znodes.create_topic(topic("orders"), {}, controller_epoch)
        configs = ConfigZnodes(cluster_znodes.session)
        resource = (TOPIC_RESOURCE, "orders")
        read = (await configs.read([resource]))[resource]
        notifications = Notifications(cluster_znodes.session, CONFIG_CHANGES, lambda: None)
        notifications.mark_read(await notifications.read(), 0)
        assert await configs.write(resource, {"retention.ms": "1"}, read.version)
        assert not await configs.write(resource, {"segment.ms": "1"}, read.version)
        unread = await notifications.read()
        assert unread.is_complete
        assert [changed_resource(*each) for each in unread.notifications.items()] == [resource]
        with pytest.raises(UnknownTopicOrPartitionError):
            await configs.write((TOPIC_RESOURCE, "none"), {}, -1)

    run_with_store(empty_zookeeper, story)


def test_election_is_repeated_after_a_lost_response(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    async def story(cluster_znodes: ClusterZnodes) -> None:
        lost: list[Any] = []
        elect = cluster_znodes.elect

        async def elect_and_lose_response(broker_id: int, now_ms: int) -> ControllerEpoch | None:
            controller_epoch = await elect(broker_id, now_ms)
            if not lost:
                lost.append(controller_epoch)
                raise SessionLostError("the connection is gone")
            return controller_epoch

        cluster_znodes.elect = elect_and_lose_response  # type: ignore[method-assign]
        properties = {"broker.id": "1", "zookeeper.connect": "unused", "log.dirs": str(tmp_path)}
        tasks: set[asyncio.Task[None]] = set()

        def start_task(work: Any) -> asyncio.Task[None]:
            task = asyncio.get_running_loop().create_task(work)
            tasks.add(task)
            return task

        context = SimpleNamespace(
            node_id=1,
            clock=SystemClock(),
            config=ServerConfig([Property(key, value, "test") for key, value in properties.items()]),
            start_task=start_task,
            hung_disks=SimpleNamespace(is_leaving=False),
        )
        member = SimpleNamespace(
            session=cluster_znodes.session,
            cluster_znodes=cluster_znodes,
            admin_znodes=AdminZnodes(cluster_znodes.session),
            configs=ConfigZnodes(cluster_znodes.session),
            image=ClusterImage(),
            is_stopping=False,
            on_controller_changed=lambda controller_id: None,
        )
        controller = ControllerElection(context, member)  # type: ignore[arg-type]
        await controller.check()
        assert not controller.is_active
        # /controller names this broker, and the session does not expire.
        assert await cluster_znodes.controller_id() == 1
        while not controller.is_active:
            await asyncio.sleep(0.02)
        assert controller.term.controller_epoch.epoch == lost[0].epoch + 1
        controller.stop()
        for task in tasks:
            task.cancel()

    run_with_store(empty_zookeeper, story)
