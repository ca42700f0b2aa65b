"""The first FindCoordinator requests of a cluster."""

from kstore.errors import CoordinatorNotAvailableError
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from tests.sim.scripted import Cluster, run


def find(cluster: Cluster) -> set[int]:
    return {each.error_code for each in cluster.ask(cluster.broker_names, FindCoordinatorRequest(key="group"), 2)}


def test_no_broker_refuses_a_coordinator_while_the_topic_is_created() -> None:
    def story(cluster: Cluster) -> None:
        assert find(cluster) == {0}

    run(story)


def test_request_does_not_wait_for_a_topic_that_lacks_brokers() -> None:
    def story(cluster: Cluster) -> None:
        began_s = cluster.loop.now
        assert find(cluster) == {CoordinatorNotAvailableError.code}
        assert cluster.loop.now < began_s + 1

    run(story, {"offsets.topic.replication.factor": "5"})
