"""Only Apache Kafka's own `__remote_log_metadata` keeps a broker away from tiered topics."""

import pytest

from kstore.cluster.tiered import KAFKAS_TOPIC
from kstore.errors import ConfigError
from kstore.server.remote import topic_rules
from tests.fix_broker import batch

AS_KAFKA = {"cleanup_policy": "delete", "retention_ms": "-1", "remote_storage_enable": "false"}


def test_topic_that_a_client_has_created_and_filled_is_an_ordinary_one(tiered):
    tiered.create().fill(13).settle().client.create_topic(KAFKAS_TOPIC)
    assert tiered.client.produce(KAFKAS_TOPIC, batch(b"x")).error_code == 0
    assert tiered.start().read() == list(range(13))
    assert tiered.alter(local_retention_bytes="1") is None


def test_running_broker_refuses_the_settings_that_stop_a_start(tiered, monkeypatch):
    with pytest.raises(AssertionError, match="those of Apache Kafka"):
        tiered.create().client.create_topic(KAFKAS_TOPIC, **AS_KAFKA)
    monkeypatch.setattr(topic_rules, "check_not_kafkas", lambda *_: None)
    tiered.client.create_topic(KAFKAS_TOPIC, **AS_KAFKA)
    with pytest.raises(ConfigError, match="Apache Kafka's"):
        tiered.start()
