"""Asks brokers where the logs of their replicas end, whether they lead or not.

ListOffsets with the replica id of a debugging consumer gives the end offset of any replica, but with the current leader
epoch, not with that of its last record (Partition.fetchOffsetForTimestamp). Fetch requests find that epoch, because any
replica answers them too. The response has the end offset of a given epoch, or an error if the log ends in an earlier
one (Partition.readRecords, rule divergence-check). So the epoch is searched, beginning with the latest ones.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from kstore.client.broker_client import BrokerClient, NewClient
from kstore.cluster.controller.last_replica_standing import NO_EPOCHS, NO_RECORDS, LogEnd, LogEndQuery
from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    InvalidRequestError,
    OffsetOutOfRangeError,
    TopicAuthorizationError,
)
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, READ_UNCOMMITTED, TopicPartition
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.replica.partition import DEBUGGING_CONSUMER
from kstore.replica.peer_questions import end_of_epoch

log = logging.getLogger(__name__)

FETCH_VERSION = 17
LIST_OFFSETS_VERSION = 9

LogEnds = dict[TopicPartition, dict[int, LogEnd]]


class LogEndReplies(NamedTuple):
    """`ends` are the replies to `queries`, and `brokers` the registrations at that time."""

    queries: Mapping[TopicPartition, LogEndQuery]
    brokers: Mapping[int, BrokerImage]
    ends: LogEnds

    def from_registered(self, now: Mapping[int, BrokerImage]) -> LogEnds:
        """The replies of brokers that have the same registration now."""
        same = {id for id, broker in self.brokers.items() if id in now and now[id].epoch == broker.epoch}
        return {key: {id: end for id, end in ends.items() if id in same} for key, ends in self.ends.items()}


class EpochSearch:
    """Finds the latest epoch of a log. It is at least `low`, or unknown while that is -1, and lower than `high`.

    Most logs end in one of the latest epochs, so the steps down from `high` grow until an epoch is found. Between both,
    the search is binary.
    """

    __slots__ = ("_step", "end", "high", "low")

    def __init__(self, high: int) -> None:
        self.low, self.high = -1, high
        self.end: LogEnd | None = None
        self._step = 1

    @property
    def is_complete(self) -> bool:
        return self.high - self.low <= 1

    def next_epoch(self) -> int:
        return (self.low + self.high) // 2 if self.end is not None else max(0, self.high - self._step)

    def on_found(self, end: LogEnd) -> None:
        self.low, self.end = self.next_epoch(), end

    def on_too_late(self) -> None:
        self.high = self.next_epoch()
        self._step *= 2


async def query_log_ends(
    queries: Mapping[TopicPartition, LogEndQuery],
    endpoints: Mapping[int, BrokerEndpoint],
    new_client: NewClient,
    *,
    timeout_ms: int,
) -> LogEnds:
    """Partition -> broker id -> log end, from the brokers that reply in time."""
    ends: LogEnds = {}

    async def query_broker(broker_id: int, endpoint: BrokerEndpoint) -> None:
        own = {key: query for key, query in queries.items() if broker_id in query.replicas}
        if not own:
            return

        def on_end(key: TopicPartition, end: LogEnd) -> None:
            ends.setdefault(key, {})[broker_id] = end

        client = new_client(broker_id, endpoint, "controller-comparing")
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await find_log_ends(client, own, on_end, timeout_ms=timeout_ms)
        except (BrokerUnreachableError, InvalidRequestError, TimeoutError) as error:
            log.info("broker %d has not reported its log ends: %s", broker_id, error or "timeout")
        finally:
            client.close()

    await asyncio.gather(*(query_broker(broker_id, endpoint) for broker_id, endpoint in endpoints.items()))
    return ends


async def find_log_ends(
    client: BrokerClient,
    queries: Mapping[TopicPartition, LogEndQuery],
    on_end: Callable[[TopicPartition, LogEnd], None],
    *,
    timeout_ms: int,
) -> None:
    """Calls `on_end` for each partition whose log end the broker reports."""
    latest = await _list_offsets(client, queries, LATEST_TIMESTAMP, timeout_ms=timeout_ms)
    searches = {key: EpochSearch(queries[key].leader_epoch) for key in latest}
    keys = {(query.topic_id, key.partition): key for key, query in queries.items()}
    while epochs := {key: search.next_epoch() for key, search in searches.items() if not search.is_complete}:
        response = await client.ask(_fetch_request(queries, epochs), FETCH_VERSION, timeout_ms=timeout_ms)
        answered = set()
        for topic_id, part in ((topic.topic_id, part) for topic in response.responses for part in topic.partitions):
            key = keys.get((topic_id, part.partition_index))
            if key not in epochs:
                continue
            if part.error_code == OffsetOutOfRangeError.code:
                searches[key].on_too_late()
            elif part.error_code == NONE and part.diverging_epoch.epoch >= 0:
                searches[key].on_found(LogEnd(part.diverging_epoch.epoch, part.diverging_epoch.end_offset))
            else:
                continue
            answered.add(key)
        for key in epochs.keys() - answered:
            del searches[key]
        for key in answered:
            search = searches[key]
            if search.is_complete and search.end is not None:
                # A log with a gap reports the gap as the latest offset. It counts as empty.
                on_end(key, search.end if search.end.offset <= latest[key] else LogEnd(NO_RECORDS, 0))
    without_epochs = [key for key, search in searches.items() if search.end is None]
    if without_epochs:
        earliest = await _list_offsets(client, without_epochs, EARLIEST_TIMESTAMP, timeout_ms=timeout_ms)
        for key, start in earliest.items():
            on_end(key, LogEnd(NO_RECORDS if start == latest[key] else NO_EPOCHS, latest[key]))


async def _list_offsets(
    client: BrokerClient, keys: Iterable[TopicPartition], timestamp: int, *, timeout_ms: int
) -> dict[TopicPartition, int]:
    topics: dict[str, list[ListOffsetsRequest.ListOffsetsPartition]] = {}
    for name, index in keys:
        topics.setdefault(name, []).append(
            ListOffsetsRequest.ListOffsetsPartition(partition_index=index, timestamp=timestamp)
        )
    request = ListOffsetsRequest(
        replica_id=DEBUGGING_CONSUMER,
        isolation_level=READ_UNCOMMITTED,
        topics=[ListOffsetsRequest.ListOffsetsTopic(name=name, partitions=parts) for name, parts in topics.items()],
    )
    response = await client.ask(request, LIST_OFFSETS_VERSION, timeout_ms=timeout_ms)
    if any(part.error_code == TopicAuthorizationError.code for topic in response.topics for part in topic.partitions):
        log.error("logs not compared, error=TOPIC_AUTHORIZATION_FAILED: beside Kafka, brokers need Read on all topics")
    return {
        TopicPartition(topic.name, part.partition_index): part.offset
        for topic in response.topics
        for part in topic.partitions
        if part.error_code == NONE
    }


def _fetch_request(queries: Mapping[TopicPartition, LogEndQuery], epochs: Mapping[TopicPartition, int]) -> FetchRequest:
    topics: dict[bytes, list[FetchRequest.FetchPartition]] = {}
    for key, epoch in epochs.items():
        topics.setdefault(queries[key].topic_id, []).append(end_of_epoch(key.partition, epoch))
    return FetchRequest(
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=1,
        topics=[FetchRequest.FetchTopic(topic_id=topic_id, partitions=parts) for topic_id, parts in topics.items()],
    )
