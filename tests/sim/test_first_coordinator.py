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


def lose_creations(cluster: Cluster, seconds: float) -> None:
    """For this time, the requests of broker 2 for new topics do not reach the controller."""
    topics, end_s = cluster.broker("b2").app.context.topics, cluster.loop.now + seconds
    create_elsewhere = topics.create_elsewhere

    async def create_or_lose(*arguments: object) -> None:
        if cluster.loop.now >= end_s:
            await create_elsewhere(*arguments)

    topics.create_elsewhere = create_or_lose


def test_waiting_request_asks_the_controller_again() -> None:
    def story(cluster: Cluster) -> None:
        lose_creations(cluster, 1.5)
        (response,) = cluster.ask(["b2"], FindCoordinatorRequest(key="group"), 2)
        assert response is not None
        assert response.error_code == 0

    run(story)


def test_waiting_request_does_not_delay_a_shutdown() -> None:
    def story(cluster: Cluster) -> None:
        lose_creations(cluster, 60)
        assert cluster.ask(["b2"], FindCoordinatorRequest(key="group"), 2) == [None], "the client gives up first"
        broker, began_s = cluster.broker("b2"), cluster.loop.now
        broker.stop()
        cluster.until(lambda: not broker.is_alive)
        assert cluster.loop.now < began_s + 2

    run(story)
