"""A broker that has registered, and whose controller sends nothing yet (rule first-metadata)."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kstore.cluster.zk import znodes
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.app import App
from kstore.server.backends.zookeeper import first_metadata
from kstore.server.config.server_config import ServerConfig
from kstore.testing.znodes.memory_client import MemoryClient
from kstore.testing.znodes.tree import Operation, TreeSession, ZnodeTree
from tests import fix_broker
from tests.fix_broker import Broker, batch, fetch_request, produce_request

NONE, UNKNOWN_TOPIC = 0, 3
METADATA = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="orders")])

Restarted = tuple[Broker, Callable[[], None]]


@pytest.fixture
def tree() -> ZnodeTree:
    return ZnodeTree()


@pytest.fixture
def restarted(tree: ZnodeTree, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Restarted]:
    """A broker with the topic `orders`, and a function that ends the session of the silent controller."""
    overrides = ["zookeeper.connect=memory:2181", "broker.id=1", "controlled.shutdown.enable=false"]
    broker = Broker(ServerConfig.from_arguments(str(tmp_path), 0, overrides))
    monkeypatch.setattr(fix_broker, "App", lambda config, clock: App(config, zookeeper=MemoryClient(tree)))
    broker.start()
    try:
        broker.connect().create_topic("orders")
        broker.stop()
        silent = TreeSession(tree.new_session_id())
        tree.do(silent, Operation("create", znodes.CONTROLLER, znodes.controller_json(2, 0), ephemeral=True))
        broker.start()
        yield broker, lambda: broker.call(lambda _app: tree.expire(silent))
    finally:
        broker.stop()


def wait_for_held(broker: Broker, count: int) -> None:
    broker.wait_for(lambda app: len(app.context.backend.member.first_metadata._held) == count)


def test_requests_wait_for_the_first_metadata(restarted: Restarted) -> None:
    broker, end_controller = restarted
    asking, producing, fetching = broker.connect(), broker.connect(), broker.connect()
    assert asking.ask(ApiVersionsRequest(), 0).error_code == NONE
    own = DescribeConfigsRequest.DescribeConfigsResource(resource_type=4, resource_name="1")
    assert asking.ask(DescribeConfigsRequest(resources=[own]), 4).results[0].error_code == NONE
    asking.send(METADATA, 12)
    asking.send(ApiVersionsRequest(), 0)
    producing.send(produce_request({("orders", 0): batch(b"early")}), 9)
    fetching.send(fetch_request({("orders", 0): 0}), 12)
    wait_for_held(broker, 3)
    end_controller()
    (topic,) = asking.receive().topics
    assert (topic.error_code, len(topic.partitions)) == (NONE, 1)
    assert asking.receive().api_keys
    assert producing.receive().responses[0].partition_responses[0].error_code != UNKNOWN_TOPIC
    assert fetching.receive().responses[0].partitions[0].error_code != UNKNOWN_TOPIC


def test_connection_is_closed_if_no_metadata_comes(restarted: Restarted, monkeypatch: pytest.MonkeyPatch) -> None:
    broker, _ = restarted
    monkeypatch.setattr(first_metadata, "HOLD_S", 0.01)
    client = broker.connect()
    client.send(METADATA, 12)
    assert client.is_closed_by_the_broker()
    wait_for_held(broker, 0)


def test_update_without_topics_is_not_the_first_metadata(restarted: Restarted, monkeypatch: pytest.MonkeyPatch) -> None:
    """A new Kafka controller begins with such a request."""
    broker, end_controller = restarted
    monkeypatch.setattr(first_metadata, "TOPICS_FOLLOW_S", 600)
    broker.call(lambda app: app.context.backend.member.first_metadata.on_update(has_topics=False))
    client = broker.connect()
    client.send(METADATA, 12)
    wait_for_held(broker, 1)
    end_controller()
    assert client.receive().topics[0].error_code == NONE


def test_requests_do_not_wait_for_topics_that_are_being_deleted(
    restarted: Restarted, tree: ZnodeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker, end_controller = restarted
    monkeypatch.setattr(first_metadata, "TOPICS_FOLLOW_S", 600)
    broker.stop()
    tree.do(TreeSession(tree.new_session_id()), Operation("create", znodes.deletion("orders"), b""))
    broker.start()
    end_controller()
    assert not broker.connect().ask(MetadataRequest(topics=None), 12).topics
