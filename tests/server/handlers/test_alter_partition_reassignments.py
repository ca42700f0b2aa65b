"""Reassignments on a single broker. Kafka's tool sends them before it moves replicas between log directories."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from kstore.cluster.image import PartitionImage
from kstore.model import TopicPartition
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kstore.server.handlers.alter_partition_reassignments import refuse_other_counts
from tests.fix_broker import Broker
from tests.zk.admin_requests import reassign, reassigned, reassignments

NONE, UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, NO_REASSIGNMENT_IN_PROGRESS = 0, 3, 39, 85


def test_single_broker_refuses_reassignments_to_other_brokers(broker: Broker) -> None:
    """A single broker must accept a reassignment to itself, because kafka-reassign-partitions.sh sends one."""
    broker.connect().create_topic("orders", partitions=4)
    here = broker.app.context.node_id
    wishes = {0: [here], 1: [here + 1], 2: [], 3: None, 9: [here]}
    assert reassigned(reassign(broker.port, "orders", wishes)) == {
        0: NONE,
        1: INVALID_REPLICA_ASSIGNMENT,
        2: INVALID_REPLICA_ASSIGNMENT,
        3: NO_REASSIGNMENT_IN_PROGRESS,
        9: UNKNOWN_TOPIC_OR_PARTITION,
    }
    assert reassigned(reassign(broker.port, "unknown", {0: [here]})) == {0: UNKNOWN_TOPIC_OR_PARTITION}
    assert reassignments(broker.port) == {}


def test_another_number_of_replicas_can_be_refused() -> None:
    """KIP-860: kafka-reassign-partitions.sh --disallow-replication-factor-change."""
    still = PartitionImage(replicas=(1, 2), isr=(1, 2), leader=1, leader_epoch=0, partition_epoch=0)
    moved = still._replace(replicas=(1, 2, 3), adding_replicas=(3,), removing_replicas=(1,))
    partitions = {0: still, 1: still._replace(replicas=moved.replicas)}  # as in UpdateMetadata
    image = SimpleNamespace(partition=lambda key: partitions.get(key.partition))
    reassignments = AsyncMock(return_value={TopicPartition("orders", 1): moved})
    backend = SimpleNamespace(live_brokers=dict.fromkeys((1, 2, 3)), reassignments=reassignments)
    context: Any = SimpleNamespace(backend=backend, topics=SimpleNamespace(image=image))

    def refused(index: int, *replicas: int) -> bool:
        key = TopicPartition("orders", index)
        return key in asyncio.run(refuse_other_counts(context, {key: replicas}))

    assert [refused(index, 2, 3) for index in (0, 1)] == [False, False]
    assert [refused(index, 1, 2, 3) for index in (0, 1)] == [True, True]
    assert refused(0, 3)
    # An invalid assignment is refused by another check, not by this one.
    assert not any((refused(0), refused(0, 1, 1, 2), refused(0, 7), refused(9, 1)))


def test_the_answer_repeats_whether_the_number_may_change(broker: Broker) -> None:
    client = broker.connect()
    client.create_topic("counted")
    part = AlterPartitionReassignmentsRequest.ReassignablePartition(
        partition_index=0, replicas=[broker.app.context.node_id]
    )
    topic = AlterPartitionReassignmentsRequest.ReassignableTopic(name="counted", partitions=[part])
    answer = client.ask(AlterPartitionReassignmentsRequest(allow_replication_factor_change=False, topics=[topic]), 1)
    assert (answer.error_code, answer.allow_replication_factor_change) == (NONE, False)
    assert answer.responses[0].partitions[0].error_code == NONE
