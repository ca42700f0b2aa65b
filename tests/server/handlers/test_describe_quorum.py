"""DescribeQuorum and UnregisterBroker: a broker on its own is its own controller."""

import pytest

from kstore.protocol.messages.describe_quorum import DescribeQuorumRequest
from kstore.protocol.messages.unregister_broker import UnregisterBrokerRequest

NONE, UNKNOWN_PARTITION, INVALID_REQUEST, NOT_REGISTERED = 0, 3, 42, 102


def quorum(client, topic, index, version=2):
    part = DescribeQuorumRequest.PartitionData(partition_index=index)
    topics = [DescribeQuorumRequest.TopicData(topic_name=topic, partitions=[part])]
    answer = client.ask(DescribeQuorumRequest(topics=topics), version)
    return answer, answer.topics[0].partitions[0]


@pytest.mark.parametrize("version", range(3))
def test_the_broker_is_the_only_voter(broker, client, version):
    own = broker.app.context.node_id
    answer, partition = quorum(client, "__cluster_metadata", 0, version)
    assert (answer.error_code, partition.error_code, partition.leader_id) == (NONE, NONE, own)
    (voter,) = partition.current_voters
    assert (voter.replica_id, voter.log_end_offset) == (own, partition.high_watermark)
    assert partition.observers == []
    ports = [listener.port for node in answer.nodes for listener in node.listeners]
    assert ports == ([broker.port] if version >= 2 else [])


def test_the_metadata_log_grows_with_every_change(client):
    _, before = quorum(client, "__cluster_metadata", 0)
    client.create_topic("one-more")
    _, after = quorum(client, "__cluster_metadata", 0)
    assert after.high_watermark > before.high_watermark
    assert after.leader_epoch == before.leader_epoch


@pytest.mark.parametrize(("topic", "index"), [("__cluster_metadata", 1), ("orders", 0)])
def test_no_other_partition_has_a_quorum(client, topic, index):
    answer, partition = quorum(client, topic, index)
    assert (answer.error_code, partition.error_code, answer.nodes) == (NONE, UNKNOWN_PARTITION, [])


def test_a_running_broker_cannot_be_unregistered(broker, client):
    own = broker.app.context.node_id
    assert client.ask(UnregisterBrokerRequest(broker_id=own), 0).error_code == INVALID_REQUEST
    assert client.ask(UnregisterBrokerRequest(broker_id=own + 1), 0).error_code == NOT_REGISTERED
