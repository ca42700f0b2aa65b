"""The logs that a broker still has because it was away when its replicas were removed (rule leftover-log).

A topic that is missing in ZooKeeper may have been deleted, but ZooKeeper may also have been restored from a backup. So
such a log is at most set aside. It is deleted only when the controller announces the deletion of its topic id.
"""

import logging
from asyncio.tasks import sleep
from collections.abc import Container, Mapping
from typing import TYPE_CHECKING

from kstore.cluster.controller.broker_requests import DELETED
from kstore.cluster.zk.znodes import TopicAssignment
from kstore.errors import SessionLostError
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import NO_LEADER, ZERO_UUID, TopicPartition
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.metadata.lost_logs import NAMED
from kstore.server.time_slices import TimeSlices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

RETRY_S = 0.5


def set_aside_at_startup(
    context: CoreContext, names: Container[str], assignments: Mapping[str, TopicAssignment]
) -> None:
    """Sets the logs of deleted topics aside if this broker was drained. `names` also has the damaged topics."""
    leftovers = sorted(
        key
        for key, stored in context.replicas.logs.logs.items()
        if key.topic not in names
        or (key.topic in assignments and _has_other_id(stored, assignments[key.topic].topic_id))
    )
    if not leftovers:
        return
    in_use = {broker for topic in assignments.values() for replicas in topic.partitions.values() for broker in replicas}
    if in_use and context.node_id not in in_use:
        for key in leftovers:
            _set_aside(context, key)
    else:
        line = "logs are kept but not served, because ZooKeeper does not have their topics, count=%d: %s"
        log.warning(line, len(leftovers), ", ".join(map(str, leftovers[:NAMED])))


async def make_way(context: CoreContext, broker: ClusterBroker, request: LeaderAndIsrRequest) -> None:
    """Sets aside the logs of earlier topics that have the names of this request's replicas."""
    logs = context.replicas.logs
    wanted = {
        key: topic.topic_id
        for topic in request.topic_states
        for state in topic.partition_states
        if state.is_new or (state.leader != NO_LEADER and context.node_id not in state.isr)
        if _has_other_id(logs.get(key := TopicPartition(topic.topic_name, state.partition_index)), topic.topic_id)
    }
    if not wanted:
        return
    old_logs = {key: logs.get(key) for key in wanted}
    # A delayed request may itself belong to the earlier topic, so ZooKeeper decides.
    current = await _read_topic_ids(broker, sorted({key.topic for key in wanted}))
    slices = TimeSlices()
    for key, topic_id in wanted.items():
        if current.get(key.topic) == topic_id and logs.get(key) is old_logs[key]:
            _set_aside(context, key)
            await slices.give_way()


def delete_with_topics(context: CoreContext, request: UpdateMetadataRequest) -> None:
    """Deletes the leftovers of topics that are being deleted, because only their replicas get a StopReplica request."""
    replicas = context.replicas
    for topic in request.topic_states:
        for state in topic.partition_states:
            if state.leader == DELETED and context.node_id not in state.replicas:
                stored = replicas.logs.get(key := TopicPartition(topic.topic_name, state.partition_index))
                if stored is not None and stored.topic_id == topic.topic_id != ZERO_UUID:
                    context.effects.deliver(replicas.delete(key, now_ms=context.clock.now_ms()))


async def _read_topic_ids(broker: ClusterBroker, names: list[str]) -> dict[str, bytes | None]:
    while not broker.is_stopping:
        try:
            await broker.configs.sync()
            return {name: topic.topic_id for name, topic in (await broker.cluster_znodes.assignments(names)).items()}
        except SessionLostError:
            await sleep(RETRY_S)
    return {}


def _has_other_id(stored: PartitionLog | None, topic_id: bytes | None) -> bool:
    return (
        stored is not None and topic_id not in (None, ZERO_UUID) and stored.topic_id not in (None, ZERO_UUID, topic_id)
    )


def _set_aside(context: CoreContext, key: TopicPartition) -> None:
    context.effects.deliver(context.replicas.stop(key))
    context.replicas.logs.set_aside(key, "its topic no longer exists", now_ms=context.clock.now_ms())
