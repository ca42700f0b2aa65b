"""A coordinator whose topics change: before it gets the metadata of its election, and while it serves."""

import pytest

from kstore.coordinator.group import cleanup
from kstore.errors import NotEnoughReplicasError
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from kstore.server.groups import group_runner
from kstore.server.groups.group_runner import GroupRunner
from kstore.testing.znodes.memory_client import MemoryClient
from kstore.testing.znodes.tree import ZnodeTree
from tests import fix_broker
from tests.fix_broker import Broker
from tests.judge.java import wait_until
from tests.server.handlers.raw_member import Member

NONE, LOAD_IN_PROGRESS = 0, 14
OFFSETS, KEY = "__consumer_offsets", ("orders", 0)


@pytest.fixture
def broker(tmp_path, monkeypatch):
    tree = ZnodeTree()
    overrides = ["zookeeper.connect=memory:2181", "broker.id=1", "controlled.shutdown.enable=false"]
    overrides += ["offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1"]
    broker = Broker(ServerConfig.from_arguments(str(tmp_path), 0, overrides))
    monkeypatch.setattr(fix_broker, "App", lambda config, clock: App(config, zookeeper=MemoryClient(tree)))
    broker.start()
    yield broker
    broker.stop()


def before_election(image, earlier_id):
    """The image has an earlier topic with the name `orders`, or none."""
    offsets = image.topics[OFFSETS]
    state = offsets.partitions[0]
    topics = {OFFSETS: offsets._replace(partitions={0: state._replace(leader_epoch=state.leader_epoch - 1)})}
    if earlier_id is not None:
        topics["orders"] = image.topics["orders"]._replace(id=earlier_id)
    return image._replace(topics=topics)


@pytest.mark.parametrize("earlier_id", [None, b"old".ljust(16)], ids=["new topic", "topic created again"])
@pytest.mark.parametrize("fields", [{}, {"retention_time_ms": 600_000}], ids=["with topic id", "without"])
def test_stale_image_neither_hides_nor_deletes_an_offset(broker, monkeypatch, earlier_id, fields):
    client = broker.connect()
    client.create_topic("orders")
    member = Member(client, "g", version=4)
    member.find()
    wait_until(lambda: member.commit({KEY: 7}, **fields) == {KEY: NONE}, timeout=20, what="the offset is committed")
    replayed, on_replayed = [], GroupRunner.on_replayed
    monkeypatch.setattr(GroupRunner, "on_replayed", lambda runner: replayed.append(runner) or on_replayed(runner))
    current = broker.call(lambda app: app.context.topics.image)

    def elect(app):
        app.context.backend.member.image = before_election(current, earlier_id)
        app.context.groups.on_resigned(0)
        app.context.groups.on_elected(0, current.topics[OFFSETS].partitions[0].leader_epoch)

    def update(app):
        app.context.backend.member.image = current
        app.context.groups.on_topics_deleted(["orders"] if earlier_id else [])

    broker.call(elect)
    broker.wait_for(lambda _: bool(replayed))
    assert member.fetch(KEY)[0] == LOAD_IN_PROGRESS
    broker.call(update)
    wait_until(lambda: member.fetch(KEY)[0] == NONE, timeout=20, what="the offsets are loaded")
    assert member.fetch(KEY)[1][KEY][0] == 7


def test_offsets_of_a_deleted_topic_go_in_steps(start_broker, monkeypatch):
    monkeypatch.setattr(cleanup, "OFFSETS_PER_DELETION_STEP", 1)
    broker = start_broker(overrides={"offsets.topic.num.partitions": "1"})
    client = broker.connect()
    client.create_topic("orders")
    client.create_topic("kept")
    for group_id in "abcd":
        member = Member(client, group_id)
        member.find()
        assert set(member.commit({KEY: 7, ("kept", 0): 8}).values()) == {NONE}
    steps, step = [], cleanup.delete_topic_offsets
    monkeypatch.setattr(cleanup, "delete_topic_offsets", lambda *arguments: steps.append(step(*arguments)))
    client.ask(DeleteTopicsRequest(topic_names=["orders"]), 5)

    def topics_of_groups(app):
        return [list(group.offsets.committed) for group in app.context.groups.runner_at(0).shard.state.groups.values()]

    broker.wait_for(lambda app: topics_of_groups(app) == [["kept"]] * 4)
    assert len(steps) == 4


def test_offset_without_an_id_stays_hidden_until_its_tombstone_is_written(start_broker, monkeypatch):
    monkeypatch.setattr(group_runner, "DELETION_RETRY_S", 0.01)
    broker = start_broker(overrides={"offsets.topic.num.partitions": "1"})
    client = broker.connect()
    client.create_topic("orders")
    member = Member(client, "g", version=4)
    member.find()
    assert member.commit({KEY: 7}, retention_time_ms=600_000) == {KEY: NONE}
    shard = broker.call(lambda app: app.context.groups.runner_at(0).shard)

    def fail(_group, _partitions, _context, *, deletion, indexes):
        deletion.codes[0] = NotEnoughReplicasError.code

    with monkeypatch.context() as failing:
        failing.setattr(cleanup, "write_tombstones", fail)
        client.ask(DeleteTopicsRequest(topic_names=["orders"]), 5)
        client.create_topic("orders")
        assert (member.fetch(KEY)[1][KEY][0], shard.offset_count) == (-1, 1)
    broker.wait_for(lambda _: shard.offset_count == 0 and not shard.state.topic_deletions)
