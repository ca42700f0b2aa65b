"""The interfaces through which the parts of a cluster member call each other."""

from collections.abc import Mapping
from typing import Protocol

from kstore.cluster.image import BrokerImage, ClusterImage
from kstore.cluster.zk.admin_znodes import AdminZnodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.configs import ConfigZnodes
from kstore.cluster.zk.session import ZkSession
from kstore.server.metadata.catalog import Decision
from kstore.server.metadata.member import Member


class ClusterBroker(Member, Protocol):
    image: ClusterImage
    session: ZkSession
    cluster_znodes: ClusterZnodes
    configs: ConfigZnodes
    admin_znodes: AdminZnodes
    broker_epoch: int
    is_stopping: bool
    is_registered: bool
    is_confirmed: bool

    def on_controller_changed(self, controller_id: int) -> None:
        """Fails the pending requests to earlier controllers at once."""

    def on_log_dir_failure(self) -> None:
        """Makes the controller ask for the offline replicas."""


class TopicChanges(Protocol):
    """Changes topics, if this broker is the controller."""

    @property
    def is_active(self) -> bool: ...

    @property
    def brokers(self) -> Mapping[int, BrokerImage]:
        """The live brokers. Raises NotControllerError."""

    async def change_topics(self, decide: Decision) -> None:
        """Executes the records that `decide` returns. Raises KafkaError."""
