"""Share groups in the fixtures, with librdkafka's consumer. The cluster is one with znodes."""

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from kstore.errors import InvalidConfigError
from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.server.shares.share_clients import wait

GROUP = "the/workers.."


def take(consumer):
    found = []
    wait(lambda: found.extend(consumer.poll(0.1)) or found)
    return found


@pytest.mark.parametrize("kind", [EphemeralBroker, EphemeralCluster])
def test_record_returns_after_its_lock_and_becomes_a_dead_letter(kind, process):
    with kind(config={"errors.deadletterqueue.auto.create.topics.enable": True}, process=process) as kafka:
        kafka.fill("jobs", [b"hard"])
        letters = {"errors.deadletterqueue.topic.name": "dlq.jobs", "errors.deadletterqueue.copy.record.enable": True}
        kafka.configure_group(GROUP, {"share.auto.offset.reset": "earliest"} | letters)
        settings = {"group.id": GROUP, "share.acknowledgement.mode": "explicit"}
        with ShareConsumer({"bootstrap.servers": kafka.bootstrap_servers} | settings) as consumer:
            consumer.subscribe(["jobs"])
            [first] = take(consumer)
            assert len(kafka.wait_for_group(GROUP)) == kafka.time.expire_locks(GROUP) == 1
            consumer.acknowledge(first)
            assert all(consumer.commit_sync().values())
            [second] = take(consumer)
            assert second.delivery_count() == 2
            consumer.acknowledge(second, AcknowledgeType.REJECT)
            assert kafka.time.expire_member(GROUP)
        kafka.assert_topic("dlq.jobs", [b"hard"])
        with pytest.raises(AssertionError, match="holds a record"):
            kafka.time.expire_locks(GROUP, timeout_s=0)
        with pytest.raises(InvalidConfigError, match="'first' is not earliest"):
            kafka.configure_group(GROUP, {"share.auto.offset.reset": "first"})
