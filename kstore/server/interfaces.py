"""The interfaces through which the parts of a cluster member call each other."""

from collections.abc import Mapping
from typing import Protocol

from kstore.cluster.image import BrokerEndpoint, BrokerImage, ClusterImage
from kstore.cluster.zk.admin_znodes import AdminZnodes
from kstore.cluster.zk.configs import ConfigStore
from kstore.cluster.zk.store import ClusterStore
from kstore.protocol.schema import RequestMessage, ResponseType
from kstore.server.topics.catalog import Decision


class ClusterBroker(Protocol):
    image: ClusterImage
    store: ClusterStore
    configs: ConfigStore
    admin_znodes: AdminZnodes
    broker_epoch: int
    is_stopping: bool
    is_registered: bool
    is_confirmed: bool

    def endpoint_of(self, broker_id: int) -> BrokerEndpoint:
        """The address of a broker. Raises BrokerUnreachableError if it is not known to be alive."""

    async def ask_controller(
        self, request: RequestMessage[ResponseType], version: int, *, timeout_ms: int
    ) -> ResponseType:
        """Sends a request to the controller and returns its response. Raises BrokerUnreachableError."""

    def on_controller_changed(self, controller_id: int) -> None:
        """Fails the pending requests to earlier controllers at once."""


class TopicChanges(Protocol):
    """Changes topics, if this broker is the controller."""

    @property
    def is_active(self) -> bool: ...

    @property
    def brokers(self) -> Mapping[int, BrokerImage]:
        """The live brokers. Raises NotControllerError."""

    async def change_topics(self, decide: Decision) -> None:
        """Executes the records that `decide` returns. Raises KafkaError."""
