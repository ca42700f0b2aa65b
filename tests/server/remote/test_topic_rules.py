"""The settings of tiered topics, and of the broker."""

import subprocess
import sys

import pytest

from kstore.client.stores.store import StoreError
from kstore.errors import ConfigError, OffsetOutOfRangeError
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.server.config.server_config import ServerConfig
from tests.fix_broker import batch
from tests.judge.java import wait_until
from tests.judge.secured_listeners import alter_broker

OFF = {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}
ENABLE = "remote.log.storage.system.enable=true"


@pytest.mark.parametrize(
    ("configs", "reason"),
    [
        ({"cleanup_policy": "compact,delete"}, "cleanup.policy=compact"),
        ({"retention_bytes": "5", "local_retention_bytes": "6"}, "local.retention.bytes: 6"),
        ({"retention_ms": str(2**50), "local_retention_ms": "-1"}, "local.retention.ms: -1"),
        ({"remote_log_copy_disable": "true"}, "remote.log.copy.disable"),
    ],
)
def test_only_tiered_topics_get_the_checks(tiered, configs, reason):
    assert reason in tiered.create().alter(**configs)
    with pytest.raises(AssertionError, match=reason):
        tiered.client.create_topic("new", remote_storage_enable="true", **configs)
    tiered.client.create_topic("ordinary", **configs)


@pytest.mark.parametrize("policy", ["compact", "compact,delete"])
def test_default_policy_of_the_broker_neither_compacts_a_tiered_topic_nor_stops_a_restart(tiered, policy):
    assert not alter_broker(tiered.create().fill(8).client, "", {"log.cleanup.policy": policy})
    for count in (18, 28):
        assert tiered.fill(10).settle().read() == list(range(count))
        assert not tiered.look(lambda partition: partition.log.config.compact)
        assert (tiered.local_start, tiered.alarms) == (count - 3, {})
        tiered.overrides["log.cleanup.policy"] = policy
        tiered.start().settle()


def test_ordinary_topic_ignores_local_retention_until_it_is_tiered(tiered):
    assert tiered.create(remote_storage_enable="false").fill(23).settle().local_start == 0
    assert tiered.delete_records(2) == (0, 2)
    assert tiered.alter(remote_storage_enable="true") is None
    assert (tiered.settle().local_start, tiered.list_offset(-2), tiered.read(2)) == (20, (0, 2), list(range(2, 23)))


@pytest.mark.parametrize("value", ["false", None])
def test_turning_off_needs_a_confirmation(tiered, value):
    assert "remote.log.delete.on.disable=true" in tiered.create().alter(remote_storage_enable=value)


def test_topic_stays_turned_off_until_its_archive_is_deleted(tiered):
    tiered.create().fill(23).settle().store.go_down()
    assert tiered.alter(**OFF) is None
    assert [tiered.list_offset(each) for each in (-2, -5, -6)] == [(0, 20), (0, -1), (0, -1)]
    assert tiered.start().delete_records(22) == (0, 22)
    for change in ({"remote_storage_enable": "true"}, {"remote_log_delete_on_disable": None}):
        assert "until its archive is deleted" in tiered.alter(**change)
    tiered.store.heal()
    assert (tiered.settle().objects, tiered.alter(remote_storage_enable="true")) == ([], None)
    assert tiered.fill(10).settle().read(22) == list(range(22, 33))
    assert tiered.fetch(21).error_code == OffsetOutOfRangeError.code


@pytest.mark.parametrize("is_deleted", [False, True])
def test_unmounted_store_is_not_taken_for_a_new_one_while_an_archive_awaits_removal(tiered, tmp_path, is_deleted):
    tiered.overrides["rsm.config.delete.delay.ms"] = "0"
    first_object = tiered.create().fill(23).settle().objects[0]
    unmounted = (mount_point := tmp_path / "store").rename(tmp_path / "unmounted")
    mount_point.mkdir()
    if is_deleted:
        tiered.client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
    else:
        assert tiered.alter(**OFF) is None
    with pytest.raises(StoreError, match=r"store\.json does not exist"):
        tiered.start().broker.run(lambda app: app.context.tiering.shared.check_store())
    unmounted.rename(mount_point)
    tiered.start()
    wait_until(lambda: tiered.settle() and not first_object.exists(), timeout=30, what="the removal")


@pytest.mark.parametrize("change", [{"rsm.config.url": ""}, {"remote.log.storage.manager.class.name": "a.Plugin"}])
def test_broker_without_its_store_refuses_tiered_replicas(tiered, change):
    tiered.create().overrides |= change
    with pytest.raises(ConfigError, match=r"topic t has remote\.storage\.enable=true.*rsm\.config\.url"):
        tiered.start()


@pytest.mark.parametrize("address", ["/no/scheme", "s3://key:hunter2@bucket/x", "gs://bucket?key=hunter2"])
def test_unusable_address_counts_as_an_outage(start_broker, caplog, address):
    client = start_broker(overrides={"remote.log.storage.system.enable": "true", "rsm.config.url": address}).connect()
    client.create_topic("t", remote_storage_enable="true")
    assert client.produce("t", batch(b"x")).error_code == 0
    wait_until(lambda: "is not the address of a store" in caplog.text, timeout=30, what="the warning")
    assert "hunter2" not in caplog.text


def test_mistakes_in_the_keys_of_the_store_are_warnings():
    own = ["url=file:///x", "delete.delay.ms=7d", "cache.bytes=5", "secret.key=hunter2"]
    config = ServerConfig.from_arguments("/data", 0, [ENABLE, *(f"rsm.config.{each}" for each in own)])
    assert (len(config.warnings), config.notes, config.remote_store.cache_bytes) == (3, [], 32 << 20)
    assert config.remote_store.delete_delay_ms == 2**63 - 1
    assert "hunter2" not in str(config.warnings)


def test_broker_without_an_address_loads_nothing_of_tiered_storage():
    program = """
import sys, threading
from kstore.testing import EphemeralBroker
with EphemeralBroker(config={"remote.log.storage.system.enable": True}) as broker:
    broker.fill("t", [1])
    broker.read("t")
    import kstore.server.handlers.delete_records, kstore.server.handlers.describe_cluster, kstore.server.handlers.fetch
    import kstore.server.handlers.list_offsets, kstore.server.metrics.broker_metrics, kstore.server.alter_configs
    names = [*sys.modules, *(each.name for each in threading.enumerate())]
print([name for name in names if any(part in name for part in ("remote", "client.stores", "obstore", ".blocks"))])
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout == "[]\n"
