"""A leader that was replaced without its knowledge reports no old end offset (rule session-expiry)."""

import random

import pytest

from kstore.model import LATEST_TIMESTAMP
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from tests.sim.clients import LIST_VERSION, Client
from tests.sim.plan import Event
from tests.sim.scripted import KEY, Cluster, run

LATEST = ListOffsetsRequest.ListOffsetsPartition(partition_index=0, timestamp=LATEST_TIMESTAMP)
REQUEST = ListOffsetsRequest(
    replica_id=-1, topics=[ListOffsetsRequest.ListOffsetsTopic(name=KEY.topic, partitions=[LATEST])]
)


def end_at(cluster: Cluster, client: Client, name: str) -> int | None:
    """The end offset that a broker reports, or None if it refuses. A paused broker resumes with the request waiting."""
    task = client.process.context.run(cluster.loop.create_task, client.ask(name, REQUEST, LIST_VERSION))
    cluster.wait(0.1)
    cluster.broker(name).resume()
    cluster.until(task.done)
    result = task.result().topics[0].partitions[0]
    return None if result.error_code else result.offset


@pytest.mark.parametrize("kinds", [("pause",), ("isolate", "cut from zookeeper")])
def test_replaced_leader_refuses_to_name_its_end(kinds: tuple[str, ...]) -> None:
    def story(cluster: Cluster) -> None:
        client = Client(cluster, "watcher", random.Random(1))
        cluster.create(KEY, [2, 3, 4])
        cluster.produce()
        assert end_at(cluster, client, "b2")
        for kind in kinds:
            cluster.faults.apply(Event(cluster.loop.now, kind, "b2", 100))
        cluster.until(lambda: cluster.leads("b3", KEY))
        assert end_at(cluster, client, "b2") is None

    run(story)


def test_leader_names_its_end_while_either_zookeeper_or_a_follower_confirms_it() -> None:
    def story(cluster: Cluster) -> None:
        client = Client(cluster, "watcher", random.Random(1))
        cluster.create(KEY, [2, 3, 4])
        assert end_at(cluster, client, "b2") == 0
        cluster.faults.apply(Event(cluster.loop.now, "isolate", "b2", 7.5))
        cluster.wait(7)
        assert end_at(cluster, client, "b2") == 0
        cluster.faults.apply(Event(cluster.loop.now, "zookeeper away", "b2", 100))
        cluster.wait(20)
        assert end_at(cluster, client, "b2") == 0

    run(story)
