"""Quotas in the metadata log of a single broker."""

import pytest

from kstore.cluster.topic_changes import MAX_RECORDS_PER_REQUEST, TooManyRecordsError
from kstore.testing import EphemeralBroker
from tests.fix_broker import Client, StartBroker
from tests.server.quotas.requests import alter, describe, entry, produce_delay_ms, set_quota


def test_quotas_are_in_force_after_a_restart(start_broker: StartBroker) -> None:
    broker = start_broker()
    client = broker.connect()
    client.create_topic("t")
    set_quota(client, "user client-id=test", producer_byte_rate=1000, consumer_byte_rate=5)
    set_quota(client, "user client-id=test", consumer_byte_rate=None)
    broker.stop()
    client = start_broker().connect()
    assert describe(client) == {"user client-id=test": {"producer_byte_rate": 1000}}
    assert produce_delay_ms(client, "t", 50_000) > 0


def test_only_changed_values_are_written(start_broker: StartBroker) -> None:
    broker = start_broker()
    client = broker.connect()
    set_quota(client, "user=ada", producer_byte_rate=1000)
    offset = broker.app.context.topics.image.offset
    set_quota(client, "user=ada", producer_byte_rate=1000, consumer_byte_rate=None)
    assert broker.app.context.topics.image.offset == offset


@pytest.mark.extended
def test_request_with_too_many_records_changes_nothing(start_broker: StartBroker) -> None:
    client = start_broker().connect()
    entries = [entry(f"user={number}", producer_byte_rate=1) for number in range(MAX_RECORDS_PER_REQUEST + 1)]
    assert set(alter(client, *entries).values()) == {TooManyRecordsError.code}
    assert describe(client) == {}


def test_log_says_once_that_a_key_has_no_effect(start_broker: StartBroker, caplog: pytest.LogCaptureFixture) -> None:
    client = start_broker().connect()
    for entity in ("user=ada", "client-id"):
        set_quota(client, entity, request_percentage=12.5, producer_byte_rate=1000)
    set_quota(client, "ip=127.0.0.1", connection_creation_rate=1)
    keys = [record.args[0] for record in caplog.records if "has no effect" in record.msg]
    assert keys == ["request_percentage", "connection_creation_rate"]


def test_reset_of_a_fixture_removes_quotas() -> None:
    with EphemeralBroker() as broker:
        with Client(broker.port) as client:
            set_quota(client, "user", producer_byte_rate=1000)
        broker.reset()
        with Client(broker.port) as client:
            assert describe(client) == {}
