"""WriteTxnMarkers

API 27, versions 0-2
KIP-98, KIP-1228 the version of the transaction (2)
Kafka: KafkaApis.handleWriteTxnMarkersRequest, WriteTxnMarkersRequest.json

Transaction coordinators of other brokers send it, and `kafka-transactions.sh abort`.
"""

from kstore._native.network.connection import PENDING, Request
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.errors import NONE, KafkaError
from kstore.model import TopicPartition
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kstore.server.access.actions import ALTER_CLUSTER, CLUSTER_ACTION
from kstore.server.context import Context
from kstore.server.responses.respond import respond
from kstore.server.transactions.marker_append import append_marker


def handle(context: Context, request: Request) -> object:
    asked = WriteTxnMarkersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    # Also accept Alter on the cluster, because administrators abort hanging transactions with this request (KIP-1037).
    is_admin = context.authorizer.allows(request, ALTER_CLUSTER)
    denial = None if is_admin else context.authorizer.denial(request, CLUSTER_ACTION)
    appends = MarkerAppends(context, request, asked)
    refusal = denial or context.transactions.marker_connections.refusal(request.client_id)
    return appends.refuse(refusal) if refusal else appends.start()


class MarkerAppends:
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
                [TopicPartition(topic.name, index) for topic in marker.topics for index in topic.partition_indexes],
            )
            for marker in asked.markers
        ]
        # Producer id -> error codes. Several markers of one producer share an entry, as in Kafka.
        self._codes: dict[int, dict[TopicPartition, int]] = {}
        self._outstanding = 0
        self._is_started = False

    def start(self) -> object:
        for marker, partitions in self._markers:
            codes = self._codes.setdefault(marker.producer.id, {})
            for key in dict.fromkeys(partitions):
                self._outstanding += 1
                self._append(key, marker, codes)
        self._is_started = True
        return PENDING if self._outstanding else self._response()

    def refuse(self, error: KafkaError) -> bytes:
        for marker, partitions in self._markers:
            self._codes.setdefault(marker.producer.id, {}).update(dict.fromkeys(partitions, error.code))
        return self._response()

    def _append(self, key: TopicPartition, marker: Marker, codes: dict[TopicPartition, int]) -> None:
        def done(error: KafkaError | None) -> None:
            codes[key] = NONE if error is None else error.code
            self._outstanding -= 1
            if self._is_started and not self._outstanding:
                self._request.complete(self._response())

        append_marker(self._context, self._context.groups, key, marker, done)

    def _response(self) -> bytes:
        results = []
        for producer_id, codes in self._codes.items():
            topics: dict[str, list[WriteTxnMarkersResponse.WritableTxnMarkerPartitionResult]] = {}
            for (topic, index), code in codes.items():
                topics.setdefault(topic, []).append(
                    WriteTxnMarkersResponse.WritableTxnMarkerPartitionResult(partition_index=index, error_code=code)
                )
            results.append(
                WriteTxnMarkersResponse.WritableTxnMarkerResult(
                    producer_id=producer_id,
                    topics=[
                        WriteTxnMarkersResponse.WritableTxnMarkerTopicResult(name=name, partitions=partitions)
                        for name, partitions in topics.items()
                    ],
                )
            )
        return respond(self._request, WriteTxnMarkersResponse(markers=results))
