"""A producer that wants one thing: the next acknowledgement (acks=all), with a back-off of 10 ms.

As Kafka's own producer it asks each leader once for all partitions that wait, and for metadata whenever a leader is not
there or is none any more; unlike a client for users it does nothing else, so that what is measured is the cluster.
"""

import time
from typing import Any

from benchmarks.side_by_side.cluster import Cluster
from kstore.cli.clients.broker_connection import BrokerConnection
from kstore.cli.clients.pool import METADATA_VERSIONS
from kstore.cli.terminal.errors import CommandError
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.produce import ProduceRequest
from tests.judge.wire_client import batch

BACK_OFF_S = 0.010
PRODUCE_VERSION = 9
TIMEOUT_S = 30.0
GONE = (OSError, CommandError)


class Prober:
    """`away` is a broker that is not asked any more."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._addresses = {number: ("127.0.0.1", broker.port) for number, broker in cluster.brokers.items()}
        self._topic = topic
        self._links: dict[int, BrokerConnection] = {}
        self._leaders: dict[int, int] = {}
        self._records = batch([(int(time.time() * 1000), None, b"x" * 100)])
        self.away: int | None = None

    def first_acks(self, partitions: list[int]) -> dict[int, float]:
        """When each partition acknowledged a record for the first time from now on."""
        waiting, acks = set(partitions), dict[int, float]()
        deadline = time.monotonic() + TIMEOUT_S
        while waiting and time.monotonic() < deadline:
            self._look()
            by_leader: dict[int, list[int]] = {}
            for partition in sorted(waiting):
                by_leader.setdefault(self._leaders.get(partition, -1), []).append(partition)
            for leader, asked in by_leader.items():
                done = self._produce(leader, asked)
                acks.update(dict.fromkeys(done, time.monotonic()))
                waiting.difference_update(done)
            if waiting:
                time.sleep(BACK_OFF_S)
        if waiting:
            raise RuntimeError(
                f"partitions {sorted(waiting)[:5]} of {self._topic} acknowledge nothing for {TIMEOUT_S:g} s"
            )
        return acks

    def _look(self) -> None:
        """Metadata, of the first broker that answers."""
        wanted = [MetadataRequest.MetadataRequestTopic(name=self._topic)]
        request = MetadataRequest(topics=wanted, allow_auto_topic_creation=False)
        for number in self._addresses:
            if number == self.away:
                continue
            try:
                (topic,) = self._link(number).send(request, METADATA_VERSIONS[-1]).topics
            except GONE:
                self._forget(number)
                continue
            self._leaders = {each.partition_index: each.leader_id for each in topic.partitions}
            return

    def _produce(self, leader: int, partitions: list[int]) -> list[int]:
        """Produces to the partitions of one leader, and returns the partitions that acknowledged."""
        if leader < 0 or leader == self.away:
            return []
        data = [ProduceRequest.PartitionProduceData(index=index, records=self._records) for index in partitions]
        topics = [ProduceRequest.TopicProduceData(name=self._topic, partition_data=data)]
        request = ProduceRequest(acks=-1, timeout_ms=int(TIMEOUT_S * 1000), topic_data=topics)
        try:
            answer: Any = self._link(leader).send(request, PRODUCE_VERSION)
        except GONE:
            self._forget(leader)
            return []
        return [each.index for topic in answer.responses for each in topic.partition_responses if each.error_code == 0]

    def _link(self, number: int) -> BrokerConnection:
        if number not in self._links:
            self._links[number] = BrokerConnection(self._addresses[number], TIMEOUT_S)
        return self._links[number]

    def _forget(self, number: int) -> None:
        link = self._links.pop(number, None)
        if link is not None:
            link.close()

    def close(self) -> None:
        for number in list(self._links):
            self._forget(number)
