"""WriteTxnMarkers

API 27, versions 0-2
KIP-98, KIP-1228 the version of the transaction (2)
Kafka: KafkaApis.handleWriteTxnMarkersRequest, WriteTxnMarkersRequest.json

Transaction coordinators of other brokers send it, and `kafka-transactions.sh abort`.
"""

from functools import partial
from itertools import chain
from typing import NamedTuple

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.errors import NONE
from kstore.model import TopicPartition
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import ALTER_CLUSTER, CLUSTER_ACTION
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond
from kstore.server.transactions.marker_appends import MarkerAppends, MarkerErrors


class PartitionResult(NamedTuple):
    partition_index: int
    error_code: int


class TopicResult(NamedTuple):
    name: str
    partitions: list[PartitionResult]


class ProducerResult(NamedTuple):
    producer_id: int
    topics: list[TopicResult]


def handle(context: Context, request: Request) -> object:
    asked = WriteTxnMarkersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    # Also accept Alter on the cluster, because administrators abort hanging transactions with this request (KIP-1037).
    is_admin = context.authorizer.allows(request, ALTER_CLUSTER)
    denial = None if is_admin else context.authorizer.denial(request, CLUSTER_ACTION)
    markers = RequestedMarkers(context, request, asked)
    refusal = denial or context.transactions.marker_connections.refusal(request.client_id)
    return markers.response(refusal.code) if refusal else markers.start()


class RequestedMarkers:
    """The markers of one request. The response is sent when all are committed or refused."""

    def __init__(self, context: Context, request: Request, asked: WriteTxnMarkersRequest) -> None:
        self._context = context
        self._request = request
        self._markers = [
            (
                Marker(
                    ProducerEpoch(marker.producer_id, marker.producer_epoch),
                    marker.coordinator_epoch,
                    marker.transaction_result,
                    marker.transaction_version,
                ),
                PartitionSet.of_topics(marker.topics, "partition_indexes"),
            )
            for marker in asked.markers
        ]
        self._codes: dict[int, dict[TopicPartition, int]] = {}  # producer id -> the errors of its partitions
        self._outstanding = sum(len(partitions) for _, partitions in self._markers)
        self._is_started = False

    def start(self) -> object:
        context = self._context
        for marker, partitions in self._markers:
            on_results = partial(self._on_results, marker.producer.id)
            MarkerAppends(context, context.groups, marker, partitions, on_results).start()
        self._is_started = True
        return PENDING if self._outstanding else self.response(NONE)

    def _on_results(self, producer_id: int, marked: PartitionSet, errors: MarkerErrors) -> None:
        if errors:
            self._codes.setdefault(producer_id, {}).update((key, error.code) for key, error in errors.items())
        self._outstanding -= len(marked) + len(errors)
        if self._is_started and not self._outstanding:
            self._request.complete(self.response(NONE))

    def response(self, code: int) -> bytes:
        """Partitions without an error of their own get `code`. Several markers of one producer share an entry, as in
        Kafka."""
        of_producers: dict[int, list[PartitionSet]] = {}
        for marker, partitions in self._markers:
            of_producers.setdefault(marker.producer.id, []).append(partitions)
        results = []
        for producer_id, parts in of_producers.items():
            partitions = parts[0] if len(parts) == 1 else PartitionSet(chain.from_iterable(parts))
            topics = partitions.results(TopicResult, PartitionResult, code, self._codes.get(producer_id))
            results.append(ProducerResult(producer_id, topics))
        markers = as_structs(WriteTxnMarkersResponse.WritableTxnMarkerResult, results)
        return respond(self._request, WriteTxnMarkersResponse(markers=markers))
