"""The most frequent request of a producer: each batch is ordinary, and this broker has the only replica."""

from collections.abc import Callable, Container, Mapping
from typing import Any

from kstore._native.codec.produce_fetch import ProducePayload
from kstore._native.hot_fields import PartitionFields, TopicTrafficFields
from kstore._native.network.connection import Request
from kstore._native.requests.turn_changes import TurnChanges
from kstore.clock import Clock

class OrdinaryProduces:
    """Handles Produce requests as the general path in `handlers/produce.py` does, without its cost."""

    def __init__(
        self,
        *,
        partitions: Mapping[tuple[str, int], PartitionFields],
        traffic: Mapping[str, TopicTrafficFields],
        deliver: TurnChanges,
        closed_topics: Container[str],
        clock: Clock,
        is_in_cluster: bool,
        is_in_transaction: Callable[[Any, str, int, int], bool],
        is_allowed: Callable[[Request, ProducePayload], bool] | None,
        respond_otherwise: Callable[[Request, ProducePayload, dict[int, tuple[Any, ...]]], object],
    ) -> None:
        """Creates the handler. `is_in_transaction(partition, transactional_id, producer_id, epoch)` is true if the
        partition is known to belong to the transaction of the producer.

        `is_allowed(request, payload)` asks the authorizer about the whole request. It is None if there is none.

        `respond_otherwise(request, payload, appended)` is the general path. `appended` has the results of batches
        that are in the log already, by the position of the batch in the request.
        """

    @property
    def respond_otherwise(self) -> Callable[[Request, ProducePayload, dict[int, tuple[Any, ...]]], object]: ...
    def __call__(self, context: object, request: Request) -> object: ...
