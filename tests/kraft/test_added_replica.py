"""Rule added-replica under a controller of Kafka."""

from pathlib import Path

import pytest

from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from tests.chaos.cluster import eventually
from tests.fix_broker import Client, batch
from tests.kraft.kraft_brokers import StartQuorum, errors_of, kstore_member, running
from tests.zk.zk_brokers import create_topic, partition_of, wait_for_isr

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

NOT_ENOUGH_REPLICAS = 19


def test_only_replica_takes_writes_unless_an_added_one_is_eligible(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum = start_quorum()
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2, 3))) as members:
        first, second, third = members
        create_topic(members, "logs", [[1]], min_insync_replicas="2")
        second.stop()
        third.stop()
        request = AlterPartitionReassignmentsRequest
        topic = request.ReassignableTopic(name="logs", partitions=[request.ReassignablePartition(replicas=[2, 3])])
        with Client(first.port) as client:
            client.ask(request(topics=[topic], timeout_ms=30_000), 0)
            eventually(lambda: partition_of([first], "logs").replicas, wanted=lambda replicas: len(replicas) == 3)
            assert client.produce("logs", batch(b"alone"), acks=-1).error_code == 0

            second.start()
            wait_for_isr([first], "logs", {1, 2})
            second.stop()
            wait_for_isr([first], "logs", {1})
            assert client.produce("logs", batch(b"refused"), acks=-1).error_code == NOT_ENOUGH_REPLICAS
        assert errors_of(*members) == []
