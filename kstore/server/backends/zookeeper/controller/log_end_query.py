"""Asks brokers where the logs of their replicas end, whether they lead or not.

ListOffsets with the replica id of a debugging consumer gives the end offset of any replica, but with the current leader
epoch, not with that of its last record (Partition.fetchOffsetForTimestamp). Fetch requests find that epoch, because any
replica answers them too. The response has the end offset of a given epoch, or an error if the log ends in an earlier
one (Partition.readRecords, rule divergence-check). So the epoch is searched, beginning with the latest ones.

If the replicas end in different epochs, the same request then tells whether one log continues another.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from kstore.client.broker_client import BrokerClient, NewClient
from kstore.cluster.controller.log_comparison import NO_EPOCHS, NO_RECORDS, LogEnd, LogEndQuery
from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    InvalidRequestError,
    OffsetOutOfRangeError,
    TopicAuthorizationError,
)
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, READ_UNCOMMITTED, TopicPartition
from kstore.protocol.messages.fetch import FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.replica.partition import DEBUGGING_CONSUMER
from kstore.replica.peer_questions import end_of_epoch, fetch_request, results_in

log = logging.getLogger(__name__)

FETCH_VERSION = 17
LIST_OFFSETS_VERSION = 9

type LogEnds = dict[TopicPartition, dict[int, LogEnd]]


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
    incomplete: set[tuple[TopicPartition, int]] = set()

    async def ask_ends(broker_id: int, client: BrokerClient) -> None:
        def on_end(key: TopicPartition, end: LogEnd) -> None:
            ends.setdefault(key, {})[broker_id] = end

        if own := {key: query for key, query in queries.items() if broker_id in query.replicas}:
            await find_log_ends(client, own, on_end, timeout_ms=timeout_ms)

    async def ask_earlier_ends(broker_id: int, client: BrokerClient) -> None:
        """A log end counts again only when its earlier ends are known."""
        wanted = {key: epochs for key, found in ends.items() if (epochs := _earlier_epochs(found, broker_id))}
        incomplete.update((key, broker_id) for key in wanted)
        for key, earlier_ends in (await _find_epoch_ends(client, queries, wanted, timeout_ms=timeout_ms)).items():
            ends[key][broker_id] = ends[key][broker_id]._replace(earlier_ends=earlier_ends)
            incomplete.remove((key, broker_id))

    async def ask(step: Callable[[int, BrokerClient], Awaitable[None]], broker_id: int) -> None:
        client = new_client(broker_id, endpoints[broker_id], "controller-comparing")
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await step(broker_id, client)
        except (BrokerUnreachableError, InvalidRequestError, TimeoutError) as error:
            log.info("broker %d has not reported its log ends: %s", broker_id, error or "timeout")
        finally:
            client.close()

    for step in (ask_ends, ask_earlier_ends):
        await asyncio.gather(*(ask(step, broker_id) for broker_id in endpoints))
    for key, broker_id in incomplete:
        del ends[key][broker_id]
    return ends


def _earlier_epochs(ends: Mapping[int, LogEnd], broker_id: int) -> list[int]:
    """The last epochs of the other logs that this broker's log may continue."""
    own = ends.get(broker_id, LogEnd(NO_RECORDS, 0))
    return sorted({end.epoch for end in ends.values() if 0 <= end.epoch < own.epoch and end.offset < own.offset})


async def _find_epoch_ends(
    client: BrokerClient,
    queries: Mapping[TopicPartition, LogEndQuery],
    wanted: Mapping[TopicPartition, Collection[int]],
    *,
    timeout_ms: int,
) -> dict[TopicPartition, dict[int, int]]:
    """Returns the end offsets of those wanted epochs that each log has. A partition with an error is left out."""
    found: dict[TopicPartition, dict[int, int]] = {key: {} for key in wanted}
    remaining = {key: list(epochs) for key, epochs in wanted.items()}
    while epochs := {key: remaining[key].pop() for key in found if remaining[key]}:
        parts = await _ask_epoch_ends(client, queries, epochs, timeout_ms=timeout_ms)
        for key, epoch in epochs.items():
            if key not in parts or parts[key].error_code != NONE:
                del found[key]
            elif parts[key].diverging_epoch.epoch == epoch:
                found[key][epoch] = parts[key].diverging_epoch.end_offset
    return found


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
    while epochs := {key: search.next_epoch() for key, search in searches.items() if not search.is_complete}:
        answered = set()
        for key, part in (await _ask_epoch_ends(client, queries, epochs, timeout_ms=timeout_ms)).items():
            if part.error_code == OffsetOutOfRangeError.code:
                searches[key].on_too_late()
            elif part.error_code == NONE and part.diverging_epoch.epoch >= 0:
                end, start_offset = part.diverging_epoch, max(0, part.log_start_offset)
                searches[key].on_found(LogEnd(end.epoch, end.end_offset, start_offset=start_offset))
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


async def _ask_epoch_ends(
    client: BrokerClient,
    queries: Mapping[TopicPartition, LogEndQuery],
    epochs: Mapping[TopicPartition, int],
    *,
    timeout_ms: int,
) -> dict[TopicPartition, FetchResponse.PartitionData]:
    topic_ids = {key: queries[key].topic_id for key in epochs}
    request = fetch_request({key: end_of_epoch(key.partition, epoch) for key, epoch in epochs.items()}, topic_ids)
    return results_in(await client.ask(request, FETCH_VERSION, timeout_ms=timeout_ms), topic_ids)
