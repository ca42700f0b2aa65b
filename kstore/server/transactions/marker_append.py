"""Appends the marker that ends a transaction in a partition of this broker."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cluster.topic_names import GROUPS_TOPIC
from kstore.coordinator.transaction.metadata import EPOCH_PER_TRANSACTION
from kstore.coordinator.writes import Marker
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    InvalidProducerEpochError,
    KafkaError,
    NotCoordinatorError,
    NotLeaderOrFollowerError,
)
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, TIMEOUT_MS, CoordinatorAppend, marker_batch

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator

Done = Callable[[KafkaError | None], None]


def append_marker(
    context: "CoreContext", groups: "GroupCoordinator", key: TopicPartition, marker: Marker, done: Done
) -> None:
    """Appends a transaction marker. Calls `done` when the marker is committed, or with the error."""

    def check() -> None:
        if has_later_transaction(context, key, marker):
            raise InvalidProducerEpochError(f"{key}: a late marker with the epoch of an open transaction")

    if key.topic == GROUPS_TOPIC:
        try:
            check()
        except InvalidProducerEpochError as error:
            done(error)
            return
        # Let the group coordinator write this marker, because it also commits or drops the offsets.
        groups.end_transaction(key.partition, marker, GroupCoordinatorResponse(done))
        return
    append = CoordinatorAppend(context, ALL_REPLICAS, TIMEOUT_MS, on_done=lambda: done(append.error))
    append.start(key, marker_batch(marker, context.clock.now_ms()), check=check)
    if append.is_done:
        done(append.error)


def has_later_transaction(context: "CoreContext", key: TopicPartition, marker: Marker) -> bool:
    """True if the producer has already begun the transaction after this marker.

    Since version 2 a marker has a higher epoch than the records of its transaction. If a transaction with the same
    epoch is open, it is the next one, and the marker is a repeated one.
    """
    if marker.transaction_version < EPOCH_PER_TRANSACTION:
        return False
    partition = context.replicas.partitions.get(key)
    return partition is not None and partition.log.producer_state.has_open_transaction(*marker.producer)


class GroupCoordinatorResponse:
    """The response of the group coordinator. If it is not ready, another broker may be, so the marker is repeated."""

    def __init__(self, done: Done) -> None:
        self._done = done

    def complete(self, result: object) -> None:
        if isinstance(result, (CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError)):
            result = NotLeaderOrFollowerError(str(result))
        self._done(result if isinstance(result, KafkaError) else None)
