"""Ends the sessions of the members that Kafka has left in a streams group, so that its id becomes free.

kstore serves no heartbeats of these members. The group itself and its offsets stay, as in Kafka
(GroupMetadataManager.streamsGroupFenceMember).
"""

import logging

from kstore.coordinator.group.decision_context import STREAMS_SESSIONS, DecisionContext, ShardWrite
from kstore.coordinator.group.newer_groups import NewerGroup
from kstore.coordinator.group.records import newer_key
from kstore.errors import KafkaError

logger = logging.getLogger(__name__)


def on_loaded(group: NewerGroup, context: DecisionContext) -> None:
    if group.streams_member_keys():
        context.state.stopped_streams_groups += 1
        logger.error(
            "streams group %r has members, and kstore does not serve it: its application stops, and needs"
            " group.protocol=classic",
            group.group_id,
        )
    start_sessions(group, context)


def start_sessions(group: NewerGroup, context: DecisionContext) -> None:
    if group.streams_member_keys():
        deadline_ms = context.monotonic_ms + context.config.streams_session_timeout_ms
        context.timers.set((STREAMS_SESSIONS, group.group_id), deadline_ms)


def on_session_timeout(group_id: str, context: DecisionContext) -> None:
    group = context.state.newer_groups.get(group_id)
    if group is not None:
        context.write(MemberRemoval(group))


class MemberRemoval(ShardWrite):
    """The id stays reserved until the tombstones are committed. After a failure they are written again."""

    __slots__ = ("group", "keys")

    def __init__(self, group: NewerGroup) -> None:
        self.group = group
        self.keys = group.streams_member_keys()
        super().__init__([(newer_key(key), None) for key in self.keys])

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        logger.info("streams group %r: removed all members: session timeout", self.group.group_id)
        self.group.keys.difference_update(self.keys)
        if not self.group.keys:
            del context.state.newer_groups[self.group.group_id]

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        start_sessions(self.group, context)
