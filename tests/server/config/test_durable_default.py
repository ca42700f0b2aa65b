"""Which brokers flush before they acknowledge, and how a user chooses otherwise."""

import pytest

import kstore
from kstore.errors import InvalidRequestError
from kstore.model import LONG_MAX
from kstore.server.config.describe_config import DEFAULT_CONFIG, STATIC_BROKER_CONFIG, describe_broker, describe_topic
from kstore.server.config.dynamic_config import check_broker
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import load_config, new_parser
from kstore.testing import EphemeralBroker, EphemeralCluster

KRAFT = "process.roles=broker node.id=1 controller.listener.names=C controller.quorum.voters=9@localhost:9093"


def config_with(*overrides):
    return ServerConfig.from_arguments("data", 0, overrides)


@pytest.mark.parametrize(
    ("arguments", "environment", "flush_messages"),
    [
        ("--data-dir data", {}, 1),
        ("--data-dir data --no-durable", {}, LONG_MAX),
        ("--data-dir data --override kstore.durable=false", {}, LONG_MAX),
        ("--data-dir data --override kstore.durable=false --durable", {}, 1),
        ("--data-dir data --override kstore.durable=true --no-durable", {}, LONG_MAX),
        ("--from-environment", {}, 1),
        ("--from-environment", {"KAFKA_KSTORE_DURABLE": "false"}, LONG_MAX),
    ],
)
def test_server_flushes_unless_its_user_opts_out(arguments, environment, flush_messages):
    config = load_config(new_parser().parse_args(arguments.split()), environment)
    assert config.default_log_config.flush_messages == flush_messages
    assert not [each for each in config.warnings if "power cut" in each]


@pytest.mark.parametrize("cluster", ["zookeeper.connect=localhost:2181", KRAFT])
def test_broker_of_a_cluster_flushes_with_dynamic_settings_too(cluster):
    config = config_with(*cluster.split()).with_dynamic({"log.retention.ms": "1000"}, {})
    assert (config.is_in_cluster, config.default_log_config.flush_messages) == (True, 1)


@pytest.mark.parametrize(
    ("has_directory", "options", "flush_messages"),
    [
        (True, {}, 1),
        (True, {"durable": False}, LONG_MAX),
        (True, {"config": {"kstore.durable": "false"}}, LONG_MAX),
        (True, {"config": {"kstore.durable": "false"}, "durable": True}, 1),
        (False, {}, LONG_MAX),
        (False, {"config": {"kstore.durable": "true"}}, 1),
    ],
)
def test_broker_in_a_program_flushes_if_it_has_a_directory(tmp_path, has_directory, options, flush_messages):
    with kstore.Broker(tmp_path if has_directory else ":memory:", **options) as broker:
        assert broker.log("t")._source.config.flush_messages == flush_messages


def test_store_without_flushes_keeps_no_later_broker_from_flushing(tmp_path):
    with kstore.LogStore.open(tmp_path, durable=False) as store:
        store.create("t")
        assert store.log("t")._source.config.flush_messages == LONG_MAX
    with kstore.Broker(tmp_path) as broker:
        assert broker.log("t")._source.config.flush_messages == 1


@pytest.mark.parametrize("kind", [EphemeralBroker, EphemeralCluster])
def test_fixtures_do_not_flush(kind):
    with kind() as brokers:
        assert {node.context.config.default_log_config.flush_messages for node in brokers._nodes.all} == {LONG_MAX}


def test_brokers_of_a_cluster_warn_of_a_topic_that_opts_out_at_each_start(caplog):
    with EphemeralCluster(1, config={"kstore.durable": "true"}) as cluster:
        cluster.create_topic("fast", flush_messages=100)
        assert "topic fast: flush.messages=100 lets a power cut lose acknowledged records" in caplog.messages
        caplog.clear()
        cluster.snapshot()
        assert "topic fast: flush.messages=100 lets a power cut lose acknowledged records" in caplog.messages


def test_flush_interval_is_described_as_a_default_so_that_tools_do_not_copy_it():
    (entry,) = describe_topic({}, config_with(), ["flush.messages"])
    assert (entry.value, entry.source) == ("1", DEFAULT_CONFIG)


def test_choice_is_described():
    (default,) = describe_broker(config_with(), ["kstore.durable"])
    (chosen,) = describe_broker(config_with("kstore.durable=false"), ["kstore.durable"])
    assert (default.value, default.source) == ("true", DEFAULT_CONFIG)
    assert (chosen.value, chosen.source) == ("false", STATIC_BROKER_CONFIG)


@pytest.mark.parametrize("per_broker", [False, True])
def test_change_at_run_time_is_refused_because_it_would_have_no_effect(per_broker):
    with pytest.raises(InvalidRequestError, match=r"kstore\.durable"):
        check_broker({"kstore.durable": "true"}, config_with("kstore.durable=false"), per_broker=per_broker)
