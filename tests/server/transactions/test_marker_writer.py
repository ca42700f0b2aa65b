"""Markers for partitions that other brokers lead."""

import asyncio
from types import SimpleNamespace
from typing import Any

from kstore.clock import ManualClock
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.transaction import Markers
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import BrokerUnreachableError, NotLeaderOrFollowerError
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kstore.server.transactions import marker_writer
from kstore.server.transactions.marker_writer import MarkerWriter

PARTITIONS = [TopicPartition("orders", number) for number in range(6)]


class Shard:
    """Notes which partitions have their markers. `decide` makes it its own runner."""

    is_gone = False
    leader_epoch = 5

    def __init__(self) -> None:
        self.marked: dict[str, set[int]] = {}

    def decide(self, call: Any) -> None:
        call(self, 0)

    def on_marked(self, name: str, _producer: ProducerEpoch, partitions: Any, _monotonic_ms: int) -> None:
        self.marked.setdefault(name, set()).update(each.partition for each in partitions)


class Others:
    """Partition n is led by broker 2 + n % 2. `faults` are raised or returned first."""

    def __init__(self, *faults: Any) -> None:
        self.faults = list(faults)
        self.requests: list[tuple[int, list[int]]] = []  # broker, producer ids

    def leader_of(self, key: TopicPartition) -> int:
        return 2 + key.partition % 2

    def by_leader(self, partitions: PartitionSet) -> dict[int, PartitionSet]:
        leaders = sorted(set(map(self.leader_of, partitions)))
        return {leader: PartitionSet(key for key in partitions if self.leader_of(key) == leader) for leader in leaders}

    async def ask(self, leader: int, request: WriteTxnMarkersRequest, _version: int) -> WriteTxnMarkersResponse:
        self.requests.append((leader, [each.producer_id for each in request.markers]))
        code = self.faults.pop(0) if self.faults else 0
        if isinstance(code, Exception):
            raise code
        response = WriteTxnMarkersResponse
        return WriteTxnMarkersResponse(
            markers=[
                response.WritableTxnMarkerResult(
                    producer_id=marker.producer_id,
                    topics=[
                        response.WritableTxnMarkerTopicResult(
                            name=topic.name,
                            partitions=[
                                response.WritableTxnMarkerPartitionResult(partition_index=index, error_code=code)
                                for index in topic.partition_indexes
                            ],
                        )
                        for topic in marker.topics
                    ],
                )
                for marker in request.markers
            ]
        )


def write(others: Others, *transactions: Markers) -> dict[str, set[int]]:
    """Ends the transactions in one turn. Returns the partitions with markers by transactional id."""
    shard: Any = Shard()

    async def run() -> None:
        context: Any = SimpleNamespace(
            loop=asyncio.get_running_loop(),
            node_id=1,
            topics=SimpleNamespace(image=SimpleNamespace(metadata_version=21)),
            clock=ManualClock(),
            start_task=asyncio.ensure_future,
            effects=SimpleNamespace(end_turn=lambda: None),
        )
        writer = MarkerWriter(context, SimpleNamespace(), others)  # type: ignore[arg-type]
        for each in transactions:
            writer.write(shard, each)
        assert not others.requests, "the responses to the producers come first"
        while sum(map(len, shard.marked.values())) < sum(len(each.partitions) for each in transactions):
            await asyncio.sleep(0)

    asyncio.run(asyncio.wait_for(run(), 10))
    marked: dict[str, set[int]] = shard.marked
    return marked


def markers(number: int, partitions: list[TopicPartition]) -> Markers:
    return Markers(f"t{number}", ProducerEpoch(number, 0), True, PartitionSet(partitions), 0)


def test_each_broker_gets_one_request_for_the_transactions_of_a_turn() -> None:
    others = Others()
    marked = write(others, markers(10, PARTITIONS[:3]), markers(11, PARTITIONS[2:4]), markers(12, PARTITIONS[5:]))
    assert marked == {"t10": {0, 1, 2}, "t11": {2, 3}, "t12": {5}}
    assert sorted(others.requests) == [(2, [10, 11]), (3, [10, 11, 12])]


def test_only_failed_markers_are_repeated(monkeypatch: Any) -> None:
    monkeypatch.setattr(marker_writer, "RETRY_S", 0)
    others = Others(BrokerUnreachableError("paused"), NotLeaderOrFollowerError.code)
    marked = write(others, markers(10, PARTITIONS[:1]), markers(11, PARTITIONS[:2]))
    assert marked == {"t10": {0}, "t11": {0, 1}}
    assert sorted(others.requests) == [(2, [10, 11]), (2, [10, 11]), (3, [11]), (3, [11])]


def test_unexpected_error_keeps_no_other_transaction_from_its_markers(monkeypatch: Any) -> None:
    monkeypatch.setattr(marker_writer, "RETRY_AFTER_EXCEPTION_S", 0)
    errors = [OverflowError("a number is too large")]
    on_marked = Shard.on_marked

    def fail_first(*arguments: Any) -> None:
        if errors:
            raise errors.pop()
        on_marked(*arguments)

    monkeypatch.setattr(Shard, "on_marked", fail_first)
    marked = write(Others(), markers(10, PARTITIONS[:1]), markers(11, PARTITIONS[:1]))
    assert marked == {"t10": {0}, "t11": {0}}


def test_deleted_partitions_need_no_marker() -> None:
    class Deleted(Others):
        questions = 0

        def leader_of(self, key: TopicPartition) -> int:
            return NO_LEADER

        async def deleted(self, partitions: set[TopicPartition]) -> set[TopicPartition]:
            self.questions += 1
            return partitions

    others = Deleted()
    assert write(others, markers(10, PARTITIONS), markers(11, PARTITIONS[:1])) == {"t10": set(range(6)), "t11": {0}}
    assert (others.questions, others.requests) == (1, [])


def test_requests_with_thousands_of_partitions_are_divided() -> None:
    others = Others()
    partitions = [TopicPartition("orders", 2 * number) for number in range(1000)]
    assert write(others, markers(10, partitions)) == {"t10": {each.partition for each in partitions}}
    assert len(others.requests) == 5
