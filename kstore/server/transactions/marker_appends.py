"""Appends the marker that ends a transaction to partitions of this broker, including those of groups."""

from collections.abc import Callable
from typing import TYPE_CHECKING, override

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Marker
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    KafkaError,
    NotCoordinatorError,
    NotLeaderOrFollowerError,
)
from kstore.model import GROUPS_TOPIC, TopicPartition
from kstore.server.coordinators.markers import MarkerAppendsCore

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator

type MarkerErrors = dict[TopicPartition, KafkaError]


class MarkerAppends(MarkerAppendsCore):
    __slots__ = ("_groups",)

    groups_topic = GROUPS_TOPIC

    def __init__(
        self,
        context: CoreContext,
        groups: GroupCoordinator,
        marker: Marker,
        partitions: PartitionSet,
        on_results: Callable[[PartitionSet, MarkerErrors], object],
    ) -> None:
        super().__init__(context, marker, partitions, on_results)
        self._groups = groups

    @override
    def append_in_group(self, key: TopicPartition) -> None:
        """The group coordinator writes this marker, because it also commits or drops the offsets."""
        self._groups.end_transaction(key.partition, self.marker, GroupCoordinatorResponse(self, key))


class GroupCoordinatorResponse:
    """The response of the group coordinator. If it is not ready, another broker may be, so the marker is repeated."""

    def __init__(self, appends: MarkerAppends, key: TopicPartition) -> None:
        self._appends = appends
        self._key = key

    def complete(self, result: object) -> None:
        if isinstance(result, (CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError)):
            result = NotLeaderOrFollowerError(str(result))
        self._appends.complete(self._key, result if isinstance(result, KafkaError) else None)
