from abc import abstractmethod
from collections.abc import Callable
from typing import ClassVar

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Marker
from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.core_context import CoreContext

def marker_batch(marker: Marker, now_ms: int) -> bytearray: ...
def epochs_ahead(
    local: dict[tuple[str, int], Partition], partitions: PartitionSet, marker: Marker
) -> dict[TopicPartition, int]: ...

class MarkerAppendsCore:
    marker: Marker
    def __init__(
        self,
        context: CoreContext,
        marker: Marker,
        partitions: PartitionSet,
        on_results: Callable[[PartitionSet, dict[TopicPartition, KafkaError]], object],
    ) -> None: ...
    def start(self) -> None: ...
    def complete(self, key: TopicPartition, error: KafkaError | None) -> int: ...

    # The steps that `MarkerAppends` in `server/transactions/marker_appends.py` adds:

    groups_topic: ClassVar[str]

    @abstractmethod
    def append_in_group(self, key: TopicPartition) -> None:
        """Has the marker written to a partition of `groups_topic`, and passes the outcome to `complete`."""
