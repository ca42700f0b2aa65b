"""Writes the markers of ended transactions to the leaders of all partitions, and repeats what fails
(TransactionMarkerChannelManager.scala)."""

import logging
from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.coordinator.transaction.metadata import LAST_EPOCH_OF_PRODUCERS, NO_PARTITIONS
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.coordinator.transaction.transaction import Markers
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.errors import (
    BrokerUnreachableError,
    InvalidProducerEpochError,
    SessionLostError,
    TransactionCoordinatorFencedError,
    UnknownServerError,
)
from kstore.errors.names import error_name
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kstore.server.coordinators.markers import epochs_ahead
from kstore.server.coordinators.shard_runner import ShardRunner
from kstore.server.transactions.marker_appends import MarkerAppends, MarkerErrors

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator
    from kstore.server.other_brokers import OtherBrokers

log = logging.getLogger(__name__)
repeated = RateLimitedLogger(log)

RETRY_S = 0.1
RETRY_AFTER_EXCEPTION_S = 10.0
# From this metadata.version on (Kafka 4.2) all brokers have version 2 of WriteTxnMarkers, with which they check the
# producer epoch of a marker more strictly (KIP-1228).
MARKERS_2_FROM = 28
# Partitions that get their markers in one step, so that other clients do not wait for thousands of them.
PARTITIONS_AT_ONCE = 50
LONGEST_TURN_MS = 10
PARTITIONS_PER_REQUEST = 200

# Errors that mean that the producer or the coordinator was replaced. Its successor writes the markers.
FENCED = frozenset({InvalidProducerEpochError.code, TransactionCoordinatorFencedError.code})


class EndedTransaction(NamedTuple):
    """A transaction that needs markers in `partitions`. `runner` runs the shard that has decided on its end."""

    runner: ShardRunner[TransactionShard]
    markers: Markers
    partitions: PartitionSet

    @property
    def marker(self) -> Marker:
        markers = self.markers
        return Marker(markers.producer, self.runner.leader_epoch, markers.is_commit, markers.version)

    def only(self, partitions: PartitionSet) -> EndedTransaction:
        return EndedTransaction(self.runner, self.markers, partitions)


class MarkerWriter:
    """Writes the markers of ended transactions. `others` is None on a single broker, which leads all partitions.

    Transactions that end in the same turn of the event loop get their markers after it: their producers have their
    responses first, and each other broker gets one request for all of them.
    """

    def __init__(self, context: CoreContext, groups: GroupCoordinator, others: OtherBrokers | None) -> None:
        self._context = context
        self._groups = groups
        self._other_brokers = others
        self._ended: deque[EndedTransaction] = deque()
        self._is_scheduled = False

    def write(self, runner: ShardRunner[TransactionShard], markers: Markers) -> None:
        self._write_soon(EndedTransaction(runner, markers, markers.partitions))

    def _write_soon(self, ended: EndedTransaction) -> None:
        self._schedule()
        self._ended.extend(map(ended.only, ended.partitions.split(PARTITIONS_AT_ONCE)))

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._context.loop.call_soon(self._write_next)

    def _write_next(self) -> None:
        self._is_scheduled = False
        clock, others = self._context.clock, self._other_brokers
        deadline_ms = clock.monotonic_ms() + LONGEST_TURN_MS
        by_leader: dict[int, list[EndedTransaction]] = {}
        while self._ended and clock.monotonic_ms() <= deadline_ms:
            ended = self._ended.popleft()
            if ended.runner.is_gone:
                continue
            if others is None:
                self._guard(ended, self._write_on_single_broker)
            else:
                for leader, partitions in others.by_leader(ended.partitions).items():
                    part = ended.only(partitions)
                    if leader == self._context.node_id:
                        self._guard(part, self._write_here)
                    else:
                        by_leader.setdefault(leader, []).append(part)
        if others is not None:
            self._write_to_others(others, by_leader)
        if self._ended:
            self._schedule()
        self._context.effects.end_turn()

    def _guard(self, ended: EndedTransaction, write: Callable[[EndedTransaction], None]) -> None:
        """Calls `write`.

        An unexpected error is logged and retried, so that other transactions still get their markers.
        """
        try:
            write(ended)
        except Exception:
            log.exception("the markers of %r could not be written", ended.markers.transactional_id)
            self._repeat(ended, ended.partitions, after_s=RETRY_AFTER_EXCEPTION_S)

    def _write_on_single_broker(self, ended: EndedTransaction) -> None:
        """Skips deleted partitions, and writes an abort marker to partitions that are ahead of the coordinator.

        After a power cut a single broker may have lost the last records of its coordinator, but not those of a
        partition. If the partition has a later transaction, no coordinator can end that any more. So it is aborted,
        with an epoch that fences its producer.
        """
        context, marker, partitions = self._context, ended.marker, ended.partitions
        if deleted := partitions.missing_in(context.topics.image.topics):
            self._on_marked(ended, deleted)
            partitions -= deleted
        if ahead := epochs_ahead(context.replicas.partitions, partitions, marker):
            partitions -= PartitionSet(ahead)
        for key, epoch in ahead.items():
            fencing = ProducerEpoch(marker.producer.id, min(epoch + 1, LAST_EPOCH_OF_PRODUCERS + 1))
            self._append(ended, marker._replace(producer=fencing, is_commit=False), PartitionSet([key]))
        self._append(ended, marker, partitions)

    def _write_to_others(self, others: OtherBrokers, by_leader: dict[int, list[EndedTransaction]]) -> None:
        for leader, parts in by_leader.items():
            if leader == NO_LEADER:
                self._context.start_task(self._skip_deleted(others, parts))
                continue
            for request in split_by_size(parts):
                self._context.start_task(self._send(others, leader, request))

    def _write_here(self, ended: EndedTransaction) -> None:
        self._append(ended, ended.marker, ended.partitions)

    def _append(self, ended: EndedTransaction, marker: Marker, partitions: PartitionSet) -> None:
        def on_results(marked: PartitionSet, errors: MarkerErrors) -> None:
            self._on_result(ended, marked, {key: error.code for key, error in errors.items()})

        MarkerAppends(self._context, self._groups, marker, partitions, on_results).start()

    async def _send(self, others: OtherBrokers, leader: int, parts: list[EndedTransaction]) -> None:
        request = WriteTxnMarkersRequest(markers=[encode_marker(each) for each in parts])
        try:
            version = 2 if self._context.topics.image.metadata_version >= MARKERS_2_FROM else 1
            response = await others.ask(leader, request, version)
        except BrokerUnreachableError as error:
            for each in parts:
                self._log_repeated(each, f"broker {leader}", str(error))
                self._repeat(each, each.partitions)
            return
        topics: dict[int, list[WriteTxnMarkersResponse.WritableTxnMarkerTopicResult]] = {}
        for result in response.markers:
            topics.setdefault(result.producer_id, []).extend(result.topics)
        results = {producer_id: PartitionSet.of_results(each) for producer_id, each in topics.items()}

        def report(ended: EndedTransaction) -> None:
            marked, codes = results.get(ended.markers.producer.id, (NO_PARTITIONS, {}))
            failed = ended.partitions - marked
            missing = UnknownServerError.code
            self._on_result(ended, ended.partitions - failed, {key: codes.get(key, missing) for key in failed})

        for each in parts:
            self._guard(each, report)
        self._context.effects.end_turn()

    async def _skip_deleted(self, others: OtherBrokers, parts: list[EndedTransaction]) -> None:
        """Handles partitions without a known leader: skips the deleted ones, and retries the others, which this broker
        may not know yet."""
        deleted: set[TopicPartition] = set()
        try:
            deleted = await others.deleted({key for each in parts for key in each.partitions})
        except SessionLostError as error:
            self._log_repeated(parts[0], "ZooKeeper", str(error))
        for each in parts:
            existing = each.partitions - PartitionSet(deleted.intersection(each.partitions))
            self._on_marked(each, each.partitions - existing)
            self._repeat(each, existing)

    def _on_result(self, ended: EndedTransaction, marked: PartitionSet, codes: dict[TopicPartition, int]) -> None:
        """`codes` has the errors of the markers that have failed."""
        self._on_marked(ended, marked)
        failed = []
        for key, code in codes.items():
            if code in FENCED:
                name = ended.markers.transactional_id
                log.warning("%r cannot end its transaction in %s: %s", name, key, error_name(code))
            else:
                self._log_repeated(ended, str(key), error_name(code))
                failed.append(key)
        self._repeat(ended, PartitionSet(failed))

    def _log_repeated(self, ended: EndedTransaction, where: str, reason: str) -> None:
        name = ended.markers.transactional_id
        repeated.log(name, logging.INFO, "a marker of %r is written again, %s: %s", name, where, reason)

    def _repeat(self, ended: EndedTransaction, partitions: PartitionSet, *, after_s: float | None = None) -> None:
        """Writes the markers again after a pause, maybe to new leaders."""
        if partitions:
            pause_s = RETRY_S if after_s is None else after_s
            self._context.loop.call_later(pause_s, self._write_soon, ended.only(partitions))

    def _on_marked(self, ended: EndedTransaction, partitions: PartitionSet) -> None:
        markers = ended.markers
        if partitions and not ended.runner.is_gone:
            ended.runner.decide(
                lambda shard, now_ms: shard.on_marked(markers.transactional_id, markers.producer, partitions, now_ms)
            )


def split_by_size(parts: list[EndedTransaction]) -> Iterator[list[EndedTransaction]]:
    """Divides `parts` among requests, because the other broker handles a request in one turn."""
    request: list[EndedTransaction] = []
    size = 0
    for part in parts:
        if size + len(part.partitions) > PARTITIONS_PER_REQUEST:
            yield request
            request, size = [], 0
        request.append(part)
        size += len(part.partitions)
    yield request


def encode_marker(ended: EndedTransaction) -> WriteTxnMarkersRequest.WritableTxnMarker:
    marker = ended.marker
    return WriteTxnMarkersRequest.WritableTxnMarker(
        producer_id=marker.producer.id,
        producer_epoch=marker.producer.epoch,
        transaction_result=marker.is_commit,
        transaction_version=marker.transaction_version,
        topics=[
            WriteTxnMarkersRequest.WritableTxnMarkerTopic(name=name, partition_indexes=indexes)
            for name, indexes in ended.partitions.by_topic()
        ],
        coordinator_epoch=marker.coordinator_epoch,
    )
