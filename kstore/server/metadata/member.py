"""This broker's place in a cluster, as far as replication and transactions need it."""

from collections.abc import Collection
from typing import Protocol

from kstore.cluster.image import BrokerEndpoint, ClusterImage
from kstore.model import TopicPartition
from kstore.protocol.schema import Message, RequestMessage

# A stop waits this long for a controller. That covers an election, and leaves time to flush within Docker's 10 s.
NO_CONTROLLER_S = 6


class Member(Protocol):
    @property
    def image(self) -> ClusterImage: ...
    @property
    def broker_epoch(self) -> int: ...
    @property
    def is_stopping(self) -> bool: ...

    def endpoint_of(self, broker_id: int) -> BrokerEndpoint:
        """The address of a broker. Raises BrokerUnreachableError if it is not known to be alive."""

    async def ask_controller[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, *, timeout_ms: int
    ) -> ResponseType:
        """Sends a request to the controller and returns its response. Raises BrokerUnreachableError."""

    async def outdate_snapshots(self) -> None:
        """Returns when the cluster would refuse an earlier copy of this broker's directories (rule newest-copy)."""

    async def deleted_partitions(self, partitions: Collection[TopicPartition]) -> set[TopicPartition]:
        """The partitions that do not exist any more. The image may be too old to tell. Raises SessionLostError."""
