"""A consumer that reads a tiered topic from a follower."""

from kstore.protocol.messages.fetch import FetchRequest
from kstore.replica.read_replica import RACK_AWARE_SELECTOR
from tests.sim.clients import FETCH_VERSION
from tests.sim.tiered.scripted import TieredCluster


def test_follower_sends_a_consumer_of_released_records_to_the_leader() -> None:
    def steps(cluster: TieredCluster) -> None:
        def fetch(host: str, offset: int) -> tuple[int, int, bool]:
            part = FetchRequest.FetchPartition(fetch_offset=offset, partition_max_bytes=1 << 20)
            topics = [FetchRequest.FetchTopic(topic=cluster.key.topic, partitions=[part])]
            request = FetchRequest(replica_id=-1, max_wait_ms=2000, min_bytes=1, topics=topics, rack_id="b")
            result = cluster.ask([host], request, FETCH_VERSION)[0].responses[0].partitions[0]
            return result.error_code, result.preferred_read_replica, bool(result.records)

        cluster.begin([2, 3])
        cluster.fill(30)
        cluster.settle()
        assert fetch("b3", 0) == (0, 2, False)
        assert fetch("b2", 0) == fetch("b3", 29) == (0, -1, True)

    outcome = TieredCluster(steps, {"replica.selector.class": RACK_AWARE_SELECTOR}).run()
    assert outcome.violation is None, "\n".join(outcome.story)
