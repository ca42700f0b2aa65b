"""The end of a log is found with few requests, however many leader epochs it lags behind."""

import asyncio
from typing import Any

import pytest

from kstore.cluster.controller.log_comparison import NO_EPOCHS, NO_RECORDS, LogEnd, LogEndQuery
from kstore.errors import NONE, BrokerUnreachableError, OffsetOutOfRangeError
from kstore.model import EARLIEST_TIMESTAMP, TopicPartition
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsResponse
from kstore.server.backends.zookeeper.controller.log_end_query import find_log_ends, query_log_ends

KEY = TopicPartition("orders", 0)
ID = bytes(15) + b"\x07"


class Replica:
    """A broker with one log. `epochs` maps each leader epoch of the log to its end offset."""

    def __init__(self, epochs: dict[int, int], *, start: int = 0, end: int = 0) -> None:
        self.epochs = epochs
        self.start, self.end = start, max([end, *epochs.values()])
        self.asked = 0

    async def ask(self, request: Any, version: int, *, timeout_ms: int) -> Any:
        self.asked += 1
        if isinstance(request, FetchRequest):
            return self.fetched(request)
        ((topic),) = request.topics
        ((part),) = topic.partitions
        offset = self.start if part.timestamp == EARLIEST_TIMESTAMP else self.end
        answer = ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=0, error_code=NONE, offset=offset)
        return ListOffsetsResponse(
            topics=[ListOffsetsResponse.ListOffsetsTopicResponse(name=topic.name, partitions=[answer])]
        )

    def close(self) -> None:
        pass

    def fetched(self, request: Any) -> Any:
        ((topic),) = request.topics
        ((part),) = topic.partitions
        answer = FetchResponse.PartitionData(partition_index=part.partition)
        known = [epoch for epoch in self.epochs if epoch <= part.last_fetched_epoch]
        if not self.epochs or part.last_fetched_epoch > max(self.epochs):
            answer.error_code = OffsetOutOfRangeError.code
        else:
            epoch = max(known) if known else part.last_fetched_epoch
            answer.diverging_epoch = FetchResponse.EpochEndOffset(epoch=epoch, end_offset=self.epochs.get(epoch, 0))
        topics = [FetchResponse.FetchableTopicResponse(topic_id=topic.topic_id, partitions=[answer])]
        return FetchResponse(responses=topics)


def end_of(replica: Replica, leader_epoch: int) -> LogEnd | None:
    found: dict[TopicPartition, LogEnd] = {}
    wanted = {KEY: LogEndQuery(ID, leader_epoch, frozenset({1}))}
    asyncio.run(find_log_ends(replica, wanted, found.__setitem__, timeout_ms=1000))  # type: ignore[arg-type]
    return found.get(KEY)


@pytest.mark.parametrize("behind", [1, 2, 3, 40, 999, 1000])
def test_latest_epoch_is_found_in_few_requests(behind: int) -> None:
    latest = 1000 - behind
    replica = Replica({0: 5, latest // 2: 20, latest: 70})
    assert end_of(replica, 1000) == LogEnd(latest, 70)
    assert replica.asked <= 2 + 2 * behind.bit_length()


def test_recent_epoch_is_found_in_two_requests() -> None:
    replica = Replica({3: 10, 9: 30})
    assert end_of(replica, 10) == LogEnd(9, 30)
    assert replica.asked == 2


def test_empty_log_has_no_records_at_any_start() -> None:
    assert end_of(Replica({}), 5) == LogEnd(NO_RECORDS, 0)
    assert end_of(Replica({}, start=500, end=500), 5) == LogEnd(NO_RECORDS, 500)


def test_records_without_epochs_are_reported() -> None:
    assert end_of(Replica({}, start=3, end=500), 5) == LogEnd(NO_EPOCHS, 500)


def ends_of(replicas: dict[int, Replica]) -> dict[int, LogEnd]:
    queries = {KEY: LogEndQuery(ID, 6, frozenset(replicas))}
    return asyncio.run(query_log_ends(queries, replicas, lambda _id, replica, _name: replica, timeout_ms=1000))[KEY]


def test_log_with_a_later_epoch_tells_whether_it_continues_the_others() -> None:
    ends = ends_of({1: Replica({1: 5, 2: 10}), 2: Replica({1: 5, 2: 10, 5: 20}), 3: Replica({1: 7, 4: 30})})
    assert ends == {1: LogEnd(2, 10), 2: LogEnd(5, 20, {2: 10}), 3: LogEnd(4, 30)}
    assert [ends[each].extends(ends[1]) for each in (2, 3)] == [True, False]


def test_replica_that_stops_between_the_two_questions_has_not_reported() -> None:
    class Stopping(Replica):
        def fetched(self, request: Any) -> Any:
            if self.asked > 2:
                raise BrokerUnreachableError("the connection was closed")
            return super().fetched(request)

    assert ends_of({1: Replica({2: 10}), 2: Stopping({2: 10, 5: 20})}) == {1: LogEnd(2, 10)}
