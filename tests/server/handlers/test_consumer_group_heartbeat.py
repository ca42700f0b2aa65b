"""The broker's part of the consumer protocol: where it is on, the feature, configurations of groups, and the log."""

import logging

import pytest

from kstore.coordinator.group.requests import MAX_LISTED
from kstore.errors import (
    InvalidConfigError,
    InvalidRegularExpressionError,
    InvalidRequestError,
    UnknownServerError,
    UnsupportedVersionError,
)
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.list_config_resources import ListConfigResourcesRequest
from kstore.server.config.properties_file import parse_overrides
from kstore.server.config.server_config import ServerConfig
from tests.judge.heartbeats import JOIN, GroupClient

GROUP = 32


def connect(broker):
    broker.create_topic("t", partitions=2)
    client = GroupClient(broker.port)
    client.wait_for_coordinator()
    return client


def api_versions(client):
    return client.ask(ApiVersionsRequest(client_software_name="test", client_software_version="1"), 3)


def group_version(client):
    return {each.name: each.max_version_level for each in api_versions(client).finalized_features}.get("group.version")


def test_feature_is_set_only_by_the_first_group_that_forms(new_kstore_broker):
    with connect(new_kstore_broker()) as client:
        assert client.heartbeat("a", 0, **JOIN, subscribed_topic_regex="[")[0] == InvalidRegularExpressionError.code
        assert group_version(client) is None
        assert client.heartbeat("a", 0, **JOIN) == (0, 2, [("t", 0), ("t", 1)])
        assert group_version(client) == 1


@pytest.mark.parametrize(
    ("settings", "is_on"),
    [
        ([], True),
        (["group.coordinator.rebalance.protocols=classic"], False),
        (["zookeeper.connect=zk:2181"], False),
        (["zookeeper.connect=zk:2181", "group.coordinator.rebalance.protocols=classic,consumer"], True),
    ],
)
def test_cluster_with_zookeeper_has_to_turn_the_protocol_on(settings, is_on):
    assert ServerConfig(parse_overrides(("broker.id=1", "log.dirs=data", *settings))).has_consumer_protocol is is_on


def test_settings_that_cannot_work_get_warnings():
    settings = ("group.consumer.assignors=com.example.Own,range", "group.consumer.session.timeout.ms=5000")
    config = ServerConfig(parse_overrides(("log.dirs=data", *settings)))
    assert config.assignors == ("range",)
    assert [warning.partition(":")[0] for warning in config.warnings] == [each.partition("=")[0] for each in settings]


@pytest.mark.parametrize(
    "options", [{"config": {"group.coordinator.rebalance.protocols": "classic"}}, {"as_version": "3.9"}]
)
def test_protocol_that_is_off_lists_version_0_and_refuses_it(new_kstore_broker, options, caplog):
    with GroupClient(new_kstore_broker(**options).port) as client, caplog.at_level(logging.WARNING):
        (listed,) = [each for each in api_versions(client).api_keys if each.api_key == Api.CONSUMER_GROUP_HEARTBEAT]
        assert listed.max_version == 0
        assert client.heartbeat("a", 0, version=0, **JOIN)[0] == UnsupportedVersionError.code


def test_log_names_the_setting_that_turns_the_protocol_on(start_kstore):
    server = start_kstore(overrides={"group.coordinator.rebalance.protocols": "classic"})
    with GroupClient(server.port) as client:
        assert client.heartbeat("a", 0, **JOIN)[0] == UnsupportedVersionError.code
    assert "group.coordinator.rebalance.protocols=classic,consumer" in server.log_text()


def test_join_that_is_too_large_for_the_log_changes_nothing(new_kstore_broker):
    with connect(new_kstore_broker(config={"message.max.bytes": 2000})) as client:
        client.heartbeat("a", 0, **JOIN)
        before = client.describe()
        assert client.heartbeat("b", 0, **JOIN, rack_id="r" * 3000)[0] == UnknownServerError.code
        too_many = [str(number) for number in range(MAX_LISTED + 1)]
        assert client.heartbeat("a", 2, subscribed_topic_names=too_many)[0] == InvalidRequestError.code
        assert client.describe() == before
        assert client.heartbeat("a", 2) == (0, 2, None)


def configure(client, name, value):
    kind = IncrementalAlterConfigsRequest
    configs = [kind.AlterableConfig(name=name, value=value)]
    resource = kind.AlterConfigsResource(resource_type=GROUP, resource_name="g", configs=configs)
    return client.ask(kind(resources=[resource]), 1).responses[0].error_code


def test_group_has_its_own_heartbeat_interval_within_the_bounds_of_the_broker(kstore_broker):
    name = "consumer.heartbeat.interval.ms"
    with connect(kstore_broker) as client:
        for refused in [(name, "15001"), (name, "soon"), ("streams.session.timeout.ms", "45000")]:
            assert configure(client, *refused) == InvalidConfigError.code
        assert configure(client, name, "7000") == 0
        client.heartbeat("a", 0, **JOIN)
        response = client.ask(ConsumerGroupHeartbeatRequest(group_id="g", member_id="a", member_epoch=2), 1)
        assert response.heartbeat_interval_ms == 7000
        resource = DescribeConfigsRequest.DescribeConfigsResource(resource_type=GROUP, resource_name="g")
        (described,) = client.ask(DescribeConfigsRequest(resources=[resource]), 4).results
        assert {each.name: each.value for each in described.configs if each.config_source == 8} == {name: "7000"}
        (listed,) = client.ask(ListConfigResourcesRequest(resource_types=[GROUP]), 1).config_resources
        assert listed.resource_name == "g"
