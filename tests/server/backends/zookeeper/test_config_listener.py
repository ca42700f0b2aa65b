"""Configuration changes of a cluster member, with and without an answer from ZooKeeper."""

import asyncio
from collections.abc import Iterable
from types import SimpleNamespace

import pytest

from kstore._native.system_clock import SystemClock
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.zk.configs import Resource, StoredConfig
from kstore.cluster.zk.session import Delete
from kstore.cluster.zk.znodes import CHANGE_PREFIX, config_change_json
from kstore.errors import CorruptMetadataError, SessionLostError
from kstore.log.topic_keys import KEEP_EVERYTHING
from kstore.model import TopicPartition
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from tests.cluster.zk.memory_session import memory_session

ORDERS, LETTERS = (TOPIC_RESOURCE, "orders"), (TOPIC_RESOURCE, "letters")


class FakeStore:
    """The configurations in ZooKeeper. The first `failures` reads fail."""

    def __init__(self) -> None:
        self.stored: dict[Resource, dict[str, str]] = {}
        self.damaged: set[Resource] = set()
        self.failures = 0

    async def read(self, resources: Iterable[Resource]) -> dict[Resource, StoredConfig]:
        wanted = list(resources)
        if self.failures:
            self.failures -= 1
            raise SessionLostError("no answer")
        if self.damaged.intersection(wanted):
            raise CorruptMetadataError("no JSON")
        return {
            resource: StoredConfig(self.stored.get(resource, {}), 0 if resource in self.stored else -1)
            for resource in wanted
        }

    async def resources(self) -> list[Resource]:
        return [*(each for each in self.stored if each[0] == TOPIC_RESOURCE), (BROKER_RESOURCE, "")]

    async def all(self, _broker_id: int) -> dict[Resource, dict[str, str]]:
        return dict(self.stored)


class Scene:
    def __init__(self) -> None:
        self.config_znodes = FakeStore()
        self.reconfigured: list[ClusterImage] = []
        replicas = SimpleNamespace(logs=SimpleNamespace(logs={}), offline={})
        context = SimpleNamespace(
            node_id=1, clock=SystemClock(), replicas=replicas, start_task=lambda work: asyncio.ensure_future(work)
        )
        self.changes = 0
        self.member = SimpleNamespace(
            image=ClusterImage(),
            session=memory_session(),
            configs=self.config_znodes,
            is_stopping=False,
        )
        self.configs = ConfigListener(context, self.member, self.changed)  # type: ignore[arg-type]
        self.configs.reconfigure_broker = self.reconfigured.append

    async def notify(self, *entities: str) -> None:
        for entity in entities:
            await self.member.session.create(CHANGE_PREFIX, config_change_json(entity), sequential=True)

    def changed(self) -> None:
        self.changes += 1

    @property
    def known(self) -> dict[Resource, dict[str, str]]:
        return dict(self.member.image.configs)


def test_new_topic_waits_for_its_configuration(monkeypatch) -> None:
    monkeypatch.setattr("kstore.server.backends.zookeeper.config_listener.RETRY_S", 0)

    async def story() -> None:
        scene = Scene()
        scene.config_znodes.stored[ORDERS] = {"min.insync.replicas": "2"}
        scene.config_znodes.failures = 5
        await scene.configs.read_topics(["orders"])
        assert scene.known == {ORDERS: {"min.insync.replicas": "2"}}

    asyncio.run(story())


def test_missing_znodes_bring_no_defaults_back(monkeypatch) -> None:
    monkeypatch.setattr("kstore.server.backends.zookeeper.config_listener.configure_logs", lambda *_: None)

    async def story() -> None:
        scene = Scene()
        known = {ORDERS: {"retention.ms": "-1"}, (BROKER_RESOURCE, ""): {"log.retention.ms": "-1"}}
        scene.member.image = ClusterImage(configs={**known, (TOPIC_RESOURCE, "deleted"): {"retention.ms": "1"}})
        context = scene.configs._context
        context.config = context.effects = None
        context.replicas.logs.logs = dict.fromkeys([TopicPartition("orders", 0), TopicPartition("letters", 0)])
        scene.configs.on_logs_loaded()
        await scene.configs.update()
        await scene.configs.read_topics(["new"])
        assert scene.known == {**known, LETTERS: KEEP_EVERYTHING, (TOPIC_RESOURCE, "new"): KEEP_EVERYTHING}

    asyncio.run(story())


def test_notified_change_is_applied_once() -> None:
    async def story() -> None:
        scene = Scene()
        await scene.configs.update()
        scene.config_znodes.stored = {ORDERS: {"retention.ms": "1"}, (BROKER_RESOURCE, "2"): {"log.retention.ms": "1"}}
        await scene.notify("topics/orders", "brokers/2")
        await scene.configs.update()
        assert (scene.known, scene.reconfigured) == ({ORDERS: {"retention.ms": "1"}}, [])
        scene.config_znodes.stored[ORDERS] = {}
        await scene.configs.update()
        assert scene.known == {ORDERS: {"retention.ms": "1"}}
        await scene.notify("topics/orders")
        await scene.configs.update()
        assert (scene.known, scene.changes) == ({}, 2)

    asyncio.run(story())


@pytest.mark.parametrize("is_missed", [False, True])
def test_first_configuration_of_this_broker_reconfigures_it(is_missed: bool) -> None:
    """The notification is written between the read at startup and the first watch."""

    async def story() -> None:
        scene = Scene()
        await scene.configs.read_all(1)
        mine = (BROKER_RESOURCE, "1")
        scene.config_znodes.stored[mine] = {"log.retention.ms": "1"}
        await scene.notify("brokers/1")
        if is_missed:
            await scene.member.session.multi([Delete(f"{CHANGE_PREFIX}{0:010}")])
        await scene.configs.update()
        assert [image.configs for image in scene.reconfigured] == [{mine: {"log.retention.ms": "1"}}]

    asyncio.run(story())


def test_everything_is_read_despite_a_damaged_znode() -> None:
    async def story() -> None:
        scene = Scene()
        scene.member.image = ClusterImage(configs={LETTERS: {"retention.ms": "1"}})
        scene.config_znodes.stored = {ORDERS: {"retention.ms": "2"}}
        damaged = (TOPIC_RESOURCE, "damaged")
        scene.config_znodes.stored[damaged] = {}
        scene.config_znodes.damaged.add(damaged)
        await scene.configs.update()
        assert scene.known == {ORDERS: {"retention.ms": "2"}, damaged: KEEP_EVERYTHING}

    asyncio.run(story())


def test_topic_with_a_damaged_znode_keeps_its_records_until_the_repair() -> None:
    async def story() -> None:
        scene = Scene()
        scene.member.image = ClusterImage(configs={LETTERS: {"retention.ms": "1"}})
        scene.config_znodes.damaged = {ORDERS, LETTERS}
        await scene.configs.read_topics(["orders", "letters"])
        assert scene.known == {ORDERS: KEEP_EVERYTHING, LETTERS: {"retention.ms": "1"}}
        scene.config_znodes.damaged.clear()
        scene.config_znodes.stored = {ORDERS: {}, LETTERS: {}}
        await scene.configs.read_topics(["orders", "letters"])
        assert scene.known == {}

    asyncio.run(story())


def test_changes_that_are_read_together_are_applied_together() -> None:
    """Each application visits all logs, and makes the controller visit all partitions."""

    async def story() -> None:
        scene = Scene()
        scene.member.image = ClusterImage(configs={LETTERS: {"retention.ms": "1"}})
        scene.config_znodes.stored = {(TOPIC_RESOURCE, f"topic-{number}"): {"retention.ms": "2"} for number in range(5)}
        expected, scene.config_znodes.stored[LETTERS] = dict(scene.config_znodes.stored), {}
        await scene.configs.read_topics([name for _, name in scene.config_znodes.stored])
        assert (scene.known, scene.changes) == (expected, 1)

    asyncio.run(story())


def test_slow_read_does_not_bring_back_an_old_configuration() -> None:
    async def run() -> None:
        scene, has_read, may_end = Scene(), asyncio.Event(), asyncio.Event()
        read = scene.config_znodes.read

        async def slow_read(resources: Iterable[Resource]) -> dict[Resource, StoredConfig]:
            scene.config_znodes.read = read  # type: ignore[method-assign]
            found = await read(resources)
            has_read.set()
            await may_end.wait()
            return found

        scene.config_znodes.read = slow_read  # type: ignore[method-assign]
        scene.config_znodes.stored[ORDERS] = {"retention.ms": "1000"}
        first = asyncio.ensure_future(scene.configs.read_topics(["orders"]))
        await has_read.wait()
        scene.config_znodes.stored[ORDERS] = {"retention.ms": "-1"}
        asyncio.get_running_loop().call_soon(may_end.set)
        await scene.configs.read_topics(["orders"])
        await first
        assert scene.known == {ORDERS: {"retention.ms": "-1"}}

    asyncio.run(run())
