"""Brokers and clusters with `tiered=True`."""

import os

import pytest
from confluent_kafka import Producer

import kstore
from kstore.errors import InvalidConfigError
from kstore.model import TopicPartition
from kstore.testing import EphemeralBroker, EphemeralCluster


@pytest.fixture(params=[EphemeralBroker, EphemeralCluster])
def brokers(request, process):
    with request.param(tiered=True, process=process) as started:
        started.create_topic("t", remote_storage_enable=True)
        started.fill("t", ["a", "b"])
        started.archive("t")
        yield started
    assert not os.path.exists(started.store_address.removeprefix("file://"))


def test_helpers_read_both_tiers(brokers, caplog, process):
    producer = Producer({"bootstrap.servers": brokers.bootstrap_servers, "transactional.id": "x"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("t", "aborted")
    producer.flush()
    with pytest.raises(ValueError, match="open transaction"):
        brokers.archive("t")
    producer.abort_transaction()
    brokers.archive("t")
    brokers.fill("t", ["c"])
    assert process or brokers._nodes.leader(TopicPartition("t", 0))[1].log.log_start_offset == 4
    brokers.assert_topic("t", ["a", "b", "c"])
    brokers.assert_topic("t", ["a", "b", "aborted", "c"], isolation="read_uncommitted")
    assert not [each for each in caplog.get_records("setup") if "remote storage" in each.getMessage()]


def test_library_reads_the_archive_at_the_store_address(brokers):
    with kstore.LogStore.open(brokers.store_address, readonly=True) as store:
        assert [each.value for each in store.log("t", 0).read()] == [b"a", b"b"]


def test_snapshot_includes_the_archives(brokers):
    snapshot = brokers.snapshot()
    brokers.fill("t", ["c"])
    assert brokers.time.pass_retention("t") == 3
    brokers.assert_topic("t", [])
    brokers.reset()
    brokers.restore(snapshot)
    brokers.fill("t", ["d"])
    brokers.archive("t")
    brokers.assert_topic("t", ["a", "b", "d"])


def test_ordinary_brokers_and_topics_say_what_is_missing(kstore_broker):
    with pytest.raises(InvalidConfigError, match="no remote storage"):
        kstore_broker.create_topic("t", remote_storage_enable=True)
    kstore_broker.create_topic("t")
    with pytest.raises(ValueError, match=r"does not have remote\.storage\.enable"):
        kstore_broker.archive("t")
    with pytest.raises(ValueError, match="tiered=True"):
        _ = kstore_broker.store_address
