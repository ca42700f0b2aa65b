"""A change of leader after which two running brokers must truncate their logs."""

import time
from collections.abc import Iterable

from benchmarks.side_by_side.cluster import IDS, PATIENCE_S, Cluster
from tests.fix_broker import Client, batch, produce_request
from tests.judge.java import wait_until

TRUNCATION = "truncating to offset"


def leader_change_seconds(cluster: Cluster, topic: str) -> float:
    """The time from the new leader's first moment until it has committed a record in each partition.

    One broker leads all partitions of the topic, and it is not the controller. The next leader is suspended while the
    two others get their last records, and while the controller elects it.
    """
    partitions, follower = cluster.partitions(topic), cluster.controller()
    (old,) = {each.leader_id for each in partitions.values()}
    (new,) = set(IDS) - {old, follower}
    cluster.reassign(topic, [[new, old, follower]] * len(partitions))
    wait_until(
        lambda: all(each.replica_nodes[0] == new for each in cluster.partitions(topic).values()),
        timeout=PATIENCE_S,
        what=f"broker {new} is preferred",
        interval=0.1,
    )
    for _ in range(2):  # The first flush of a log can differ from the later ones.
        write_to_all(cluster, old, topic, partitions, acks=-1)
    before = cluster.brokers[follower].log_text().count(TRUNCATION)
    with cluster.suspended(new):
        for _ in range(2):  # The first records may still be in the response to the suspended broker's last fetch.
            write_to_all(cluster, old, topic, partitions, acks=1)
            wait_until(
                lambda: cluster.log_bytes(follower, topic) == cluster.log_bytes(old, topic),
                timeout=PATIENCE_S,
                what=f"broker {follower} has all records",
            )
        cluster.lead_as_preferred(topic)
    began = time.monotonic()
    write_to_all(cluster, new, topic, partitions, acks=-1)
    seconds = time.monotonic() - began
    truncations = cluster.brokers[follower].log_text().count(TRUNCATION) - before
    if truncations < len(partitions):
        raise RuntimeError(f"broker {follower} has truncated only {truncations} of {len(partitions)} logs")
    return seconds


def write_to_all(cluster: Cluster, leader: int, topic: str, partitions: Iterable[int], *, acks: int) -> None:
    """Writes a record to each partition, and retries until the broker acknowledges them."""
    left = {(topic, index): batch(bytes(500)) for index in partitions}

    def are_written() -> bool:
        (response,) = client.ask(produce_request(left, acks=acks, timeout_ms=20_000), 9).responses
        for each in response.partition_responses:
            if not each.error_code:
                del left[topic, each.index]
        return not left

    with Client(cluster.brokers[leader].port) as client:
        wait_until(are_written, timeout=PATIENCE_S, what=f"broker {leader} acknowledges the records", interval=0.005)
