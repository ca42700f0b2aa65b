"""A change of leader after which two running brokers must truncate their logs."""

import signal
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.cluster import IDS, PATIENCE_S, Cluster
from kstore.cli.admin.elections import ELECT_VERSION, KINDS
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest
from kstore.protocol.messages.metadata import MetadataRequest
from tests.fix_broker import Client, batch, produce_request
from tests.judge.java import wait_until

TRUNCATION = "truncating to offset"
# The value of all records that a change writes.
FILLER = bytes(500)

wait = partial(wait_until, timeout=PATIENCE_S)


class Change(NamedTuple):
    seconds: float  # from the new leader's first moment until it has committed a record in each partition
    truncations: int  # on the broker that was a follower throughout


def change_leader(cluster: Cluster, topic: str) -> Change:
    """Moves the leader of the first partition, and of all others that the same broker leads.

    The next leader is suspended while the two other brokers get their last records, and while it is elected. Its
    session must outlast that.
    """
    states, controller = cluster.partitions(topic), cluster.controller()
    old = states[0].leader_id
    new = min(set(IDS) - {old, controller})
    (follower,) = set(IDS) - {old, new}
    partitions = [index for index, state in states.items() if state.leader_id == old]
    prefer(cluster, topic, partitions, [new, old, follower])
    for _ in range(2):  # The first flush of a log can differ from the later ones.
        write(cluster, old, topic, partitions, acks=-1)
    truncations = partial(count_truncations, cluster, follower, topic)
    before = truncations()
    # Under KRaft, every broker forwards the election. With ZooKeeper, its response waits for the suspended broker.
    with Client(cluster.brokers[old if cluster.quorum else controller].port) as elector:
        with suspended(cluster.brokers[new]):
            for _ in range(2):  # The first records may still be in the response to its last fetch.
                write(cluster, old, topic, partitions, acks=1)
                wait_until_copied(cluster, topic, partitions, old, follower)
            elector.send(preferred_election(topic, partitions), ELECT_VERSION)
            wait_for_leader(cluster, topic, partitions, new, asked=old)
        began = time.monotonic()
        write(cluster, new, topic, partitions, acks=-1)
        return Change(time.monotonic() - began, truncations() - before)


@contextmanager
def suspended(broker: Broker) -> Iterator[None]:
    broker.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        broker.signal(signal.SIGCONT)


def prefer(cluster: Cluster, topic: str, partitions: Collection[int], replicas: list[int]) -> None:
    def is_reordered() -> bool:
        states = cluster.partitions(topic)
        return all(states[index].replica_nodes == replicas for index in partitions)

    cluster.reassign(topic, dict.fromkeys(partitions, replicas))
    wait(is_reordered, what=f"broker {replicas[0]} is preferred")


def write(cluster: Cluster, leader: int, topic: str, partitions: Iterable[int], *, acks: int) -> None:
    """Writes a record to each partition, and retries until the broker acknowledges them."""
    left = {(topic, index): batch(FILLER, timestamp=int(1000 * time.time())) for index in partitions}

    def are_written() -> bool:
        (response,) = client.ask(produce_request(left, acks=acks, timeout_ms=20_000), 9).responses
        for each in response.partition_responses:
            if not each.error_code:
                del left[topic, each.index]
        return not left

    with Client(cluster.brokers[leader].port) as client:
        wait(are_written, what=f"broker {leader} acknowledges the records", interval=0.005)


def wait_until_copied(cluster: Cluster, topic: str, partitions: Iterable[int], leader: int, follower: int) -> None:
    def size(broker_id: int, index: int) -> int:
        directory = cluster.brokers[broker_id].partition_directory(topic, index)
        return sum(path.stat().st_size for path in directory.glob("*.log"))

    wanted = {index: size(leader, index) for index in partitions}
    wait(
        lambda: all(size(follower, index) >= least for index, least in wanted.items()),
        what=f"broker {follower} has all records",
    )


def preferred_election(topic: str, partitions: Iterable[int]) -> ElectLeadersRequest:
    wanted = [ElectLeadersRequest.TopicPartitions(topic=topic, partitions=list(partitions))]
    return ElectLeadersRequest(election_type=KINDS["preferred"], topic_partitions=wanted, timeout_ms=20_000)


def wait_for_leader(cluster: Cluster, topic: str, partitions: Collection[int], leader: int, *, asked: int) -> None:
    def has_changed() -> bool:
        (found,) = client.ask(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=topic)]), 9).topics
        return {each.partition_index for each in found.partitions if each.leader_id == leader} >= set(partitions)

    with Client(cluster.brokers[asked].port) as client:
        wait(has_changed, what=f"broker {asked} knows that broker {leader} leads")


def count_truncations(cluster: Cluster, broker_id: int, topic: str) -> int:
    return sum(
        TRUNCATION in line and f"{topic}-" in line for line in cluster.brokers[broker_id].log_text().splitlines()
    )
