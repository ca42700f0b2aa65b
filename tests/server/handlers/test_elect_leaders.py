"""ElectLeaders on a broker of its own; those of a cluster are in tests/zk/test_elections.py."""

import pytest

from kstore.model import TopicPartition
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest

NONE, UNKNOWN_PARTITION, INVALID_REQUEST = 0, 3, 42
NO_PREFERRED_LEADER, NO_ELIGIBLE_LEADER, NOT_NEEDED = 80, 83, 84
PREFERRED, UNCLEAN = 0, 1


def elect(client, partitions, *, kind=PREFERRED, version=2):
    """The code of the answer, and that of each partition; `partitions` maps topics to indexes."""
    wanted = None
    if partitions is not None:
        wanted = [ElectLeadersRequest.TopicPartitions(topic=name, partitions=each) for name, each in partitions.items()]
    answer = client.ask(ElectLeadersRequest(election_type=kind, topic_partitions=wanted), version)
    results = {
        (topic.topic, each.partition_id): each.error_code
        for topic in answer.replica_election_results
        for each in topic.partition_result
    }
    return answer.error_code, results


@pytest.mark.parametrize(
    ("kind", "version"), [(PREFERRED, 0), (PREFERRED, 1), (PREFERRED, 2), (UNCLEAN, 1), (UNCLEAN, 2)]
)
def test_the_only_broker_leads_already(client, kind, version):
    name = f"led.{version}.{kind}"
    client.create_topic(name, 2)
    assert elect(client, {name: [0, 1, 7], "missing": [0]}, kind=kind, version=version) == (
        NONE,
        {
            (name, 0): NOT_NEEDED,
            (name, 1): NOT_NEEDED,
            (name, 7): UNKNOWN_PARTITION,
            ("missing", 0): UNKNOWN_PARTITION,
        },
    )


def test_an_unknown_kind_of_election_is_refused(client):
    client.create_topic("kinds")
    assert elect(client, {"kinds": [0]}, kind=2) == (INVALID_REQUEST, {("kinds", 0): INVALID_REQUEST})


@pytest.mark.parametrize(("kind", "code"), [(PREFERRED, NO_PREFERRED_LEADER), (UNCLEAN, NO_ELIGIBLE_LEADER)])
def test_an_offline_partition_has_no_leader_to_elect(start_broker, kind, code):
    """An election for all partitions reports only the partitions without a leader."""
    broker = start_broker()
    client = broker.connect()
    client.create_topic("t", 2)
    gone = TopicPartition("t", 1)
    broker.call(lambda app: app.context.effects.deliver(app.context.replicas.take_offline([gone], "for the test")))
    assert elect(client, None, kind=kind) == (NONE, {("t", 1): code})
