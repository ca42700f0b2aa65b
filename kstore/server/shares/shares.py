"""The share coordinator, and the way to the other roles of share groups.

Most brokers have no share group, so each role is imported and created with its first request.
"""

from functools import cached_property
from typing import TYPE_CHECKING

from kstore.cluster.image import SHARE_VERSION
from kstore.errors import UnsupportedVersionError
from kstore.model import SHARE_GROUPS_TOPIC, TopicPartition
from kstore.server.connections.connection import Connection
from kstore.server.coordinators.coordinator import Coordinator
from kstore.server.coordinators.internal_topic import InternalTopic

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator
    from kstore.server.shares.group_states import GroupStates
    from kstore.server.shares.sessions import Sessions
    from kstore.server.shares.state_client import StateClient
    from kstore.server.shares.state_runner import StateRunner

TOPIC = InternalTopic(
    SHARE_GROUPS_TOPIC,
    partition_count=lambda config: config.share_coordinator_state_topic_num_partitions,
    replication_factor=lambda config: config.share_coordinator_state_topic_replication_factor,
    replication_factor_key="share.coordinator.state.topic.replication.factor",
    configs=lambda config: {
        "cleanup.policy": "delete",
        "compression.type": "producer",
        "min.insync.replicas": str(config.share_coordinator_state_topic_min_isr),
        "retention.bytes": "-1",
        "retention.ms": "-1",
        "segment.bytes": str(config.share_coordinator_state_topic_segment_bytes),
    },
)


class Shares(Coordinator["StateRunner"]):
    def __init__(self, context: CoreContext, groups: GroupCoordinator) -> None:
        super().__init__(context, TOPIC, self._new_state_runner)
        self._groups = groups
        self.started_sessions: Sessions | None = None

    def _new_state_runner(self, topic_partition: TopicPartition, leader_epoch: int) -> StateRunner:
        from kstore.server.shares.state_runner import StateRunner

        return StateRunner(self._context, topic_partition, leader_epoch)

    @cached_property
    def client(self) -> StateClient:
        from kstore.server.shares.state_client import StateClient

        return StateClient(self._context, self, self._context.other_brokers)

    @cached_property
    def sessions(self) -> Sessions:
        from kstore.server.shares.sessions import Sessions
        from kstore.server.shares.silent_members import SilentMembers

        self.started_sessions = Sessions(self._context, self.client)
        SilentMembers(self.started_sessions, self._groups).check_later()
        return self.started_sessions

    @cached_property
    def group_states(self) -> GroupStates:
        from kstore.server.shares.group_states import GroupStates

        return GroupStates(self._context, self._groups, self.client)

    def check_enabled(self) -> None:
        if not self._context.backend.share_version:
            raise UnsupportedVersionError(f"share groups are off: the cluster needs the feature {SHARE_VERSION}=1")

    def has_locks_on(self, connection: Connection) -> bool:
        """Such a connection is not idle: its worker is doing a job, which a close would give to another one."""
        return self.started_sessions is not None and self.started_sessions.has_locks_on(connection)

    def on_connection_closed(self, connection: Connection) -> None:
        if self.started_sessions is not None:
            self.started_sessions.on_connection_closed(connection)

    def stop(self) -> None:
        if self.started_sessions is not None:
            self.client.finish_burst()
        super().stop()
        if self.started_sessions is not None:
            self.started_sessions.stop()
