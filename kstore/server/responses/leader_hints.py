"""The current leader of a partition, in responses with NOT_LEADER_OR_FOLLOWER: clients save a Metadata request
(KIP-951).

Kafka: KafkaApis.getCurrentLeader. If this broker has a replica, its leader comes from LeaderAndIsr, which is newer than
the image.
"""

from collections.abc import Iterable

from kstore._native.codec.produce_fetch import FetchResult, ProduceResult
from kstore.errors import FencedLeaderEpochError, KafkaError, NotLeaderOrFollowerError
from kstore.server.connections.connection import Request
from kstore.server.context import Context

PRODUCE_FROM = 10
FETCH_FROM = 16

NOBODY = (-1, -1)

# (broker, host, port, rack)
NodeEndpoint = tuple[int, str, int, str | None]


class LeaderHints:
    """Collects the leader hints of one response. `endpoints` has the addresses of these leaders for its client."""

    def __init__(self, context: Context, request: Request) -> None:
        self._context = context
        self._listener = request.connection.listener_name
        self.endpoints: dict[int, NodeEndpoint] = {}

    def of(self, topic: str | None, index: int) -> tuple[int, int] | None:
        """(leader id, leader epoch) of a partition, or None if unknown. Adds the leader to `endpoints`."""
        leader, epoch = self._leader_of(topic or "", index)
        broker = self._context.topics.image.brokers.get(leader)
        endpoint = None if broker is None else broker.endpoint_of(self._listener)
        if broker is not None and endpoint is not None:
            self.endpoints[leader] = (leader, endpoint.host, endpoint.port, broker.rack)
        return None if (leader, epoch) == NOBODY else (leader, epoch)

    def _leader_of(self, topic: str, index: int) -> tuple[int, int]:
        held = self._context.replicas.partitions.get((topic, index))
        if held is not None:
            return held.leader_id, held.leader_epoch
        known = self._context.topics.image.topics.get(topic)
        partition = None if known is None else known.partitions.get(index)
        return NOBODY if partition is None else (partition.leader, partition.leader_epoch)


def is_hinted(error: KafkaError | int) -> bool:
    """True if the client can use a leader hint with this error. Producers never get FENCED_LEADER_EPOCH."""
    code = error if isinstance(error, int) else error.code
    return code in (NotLeaderOrFollowerError.code, FencedLeaderEpochError.code)


def hint_leaders(
    context: Context, request: Request, topics: Iterable[tuple[str | None, Iterable[FetchResult | ProduceResult]]]
) -> list[NodeEndpoint]:
    """Names the current leader in each result that was sent to a wrong one. Returns the endpoints of these leaders."""
    hints = LeaderHints(context, request)
    for topic, results in topics:
        for result in results:
            if is_hinted(result.error_code):
                result.current_leader = hints.of(topic, result.partition)
    return list(hints.endpoints.values())
