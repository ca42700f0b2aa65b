"""Reassignments on a single broker, and those that must keep the replication factor (KIP-860)."""

from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kstore.testing import EphemeralCluster
from tests.fix_broker import Broker
from tests.zk.admin_requests import reassign, reassigned, reassignments

NONE, UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, NO_REASSIGNMENT_IN_PROGRESS = 0, 3, 39, 85
INVALID_REPLICATION_FACTOR = 38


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


def test_number_of_replicas_is_kept_while_one_of_them_is_down() -> None:
    with EphemeralCluster(3) as cluster:
        cluster.create_topic("orders", replicas=3)
        controller = cluster._nodes.controller
        other, stopped = (each.id for each in cluster._nodes.all if each is not controller)
        cluster.faults.stop_broker(stopped)

        def move(*target: int, keeps_counts: bool) -> int:
            port = controller.endpoints[0].port
            return reassigned(reassign(port, "orders", {0: target}, keeps_counts=keeps_counts))[0]

        assert move(controller.id, stopped, keeps_counts=True) == INVALID_REPLICATION_FACTOR
        assert move(other, controller.id, stopped, keeps_counts=True) == NONE
        assert move(controller.id, stopped, keeps_counts=False) == NONE
