"""Brings the replicas of this broker in line with an image (ReplicaManager.applyDelta).

Each step compares a replica with the latest image, so images may be skipped. Unlike under ZooKeeper, the ISR and the
replicas change without a new leader epoch, and no request says that a replica is new or removed.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Iterator

from kstore.cluster.image import ClusterImage, PartitionImage
from kstore.cluster.registrations import UNASSIGNED
from kstore.common.isolation import isolated
from kstore.errors import ConfigError
from kstore.log.dirs.manager import IsStray
from kstore.log.dirs.strays import NEW_LOG
from kstore.model import TopicPartition
from kstore.server.backends.kraft.rebooted_logs import RebootedLogs
from kstore.server.context import Context
from kstore.server.metadata.lost_logs import may_be_elected
from kstore.server.replication.roles import later_epoch_in_log, move_of, take_role, update_standing
from kstore.server.time_slices import TimeSlices

log = logging.getLogger(__name__)


def stray_check(image: ClusterImage, node_id: int) -> IsStray:
    """Finds the logs of deleted topics and of removed replicas (LogManager.isStrayKraftReplica)."""

    def is_stray(key: TopicPartition, topic_id: bytes | None) -> bool:
        state = image.partition(key)
        if state is None or node_id not in state.replicas:
            return True
        return topic_id not in (None, NEW_LOG, image.topics[key.topic].id)

    return is_stray


def stray_check_at_start(image: ClusterImage, node_id: int) -> IsStray:
    """Also finds a log without a topic id, which may be that of an earlier topic, unless it is the only replica."""
    is_removed = stray_check(image, node_id)

    def is_stray(key: TopicPartition, topic_id: bytes | None) -> bool:
        if is_removed(key, topic_id):
            return True
        return topic_id is None and not _is_only_copy(image.topics[key.topic].partitions[key.partition], node_id)

    return is_stray


def _is_only_copy(state: PartitionImage, node_id: int) -> bool:
    others = set(state.replicas) - {node_id}
    return all(each in state.adding_replicas and not may_be_elected(state, each) for each in others)


def check_strays(strays: Iterable[tuple[TopicPartition, bytes | None]], image: ClusterImage, node_id: int) -> None:
    """Raises ConfigError if a log that was not loaded may be elected after all.

    A controller that was just replaced may have sent outdated metadata to the start.
    """
    is_stray = stray_check_at_start(image, node_id)
    for key, topic_id in strays:
        if (state := image.partition(key)) and not is_stray(key, topic_id) and may_be_elected(state, node_id):
            raise ConfigError(f"{key} became a replica of this broker during startup; start the broker again")


def all_partitions(context: Context, image: ClusterImage) -> Iterator[TopicPartition]:
    """The partitions of the image, and all partitions on this broker."""
    yield from (TopicPartition(name, index) for name, topic in image.topics.items() for index in topic.partitions)
    yield from context.replicas.logs.logs
    yield from context.replicas.logs.offline
    yield from (TopicPartition(*key) for key in context.replicas.offline)


async def apply_partitions(
    context: Context,
    before: ClusterImage,
    image: ClusterImage,
    keys: Collection[TopicPartition],
    rebooted_logs: RebootedLogs,
    on_applied: Callable[[TopicPartition], None],
) -> None:
    slices, is_stray = TimeSlices(), stray_check(image, context.node_id)
    replicas = context.replicas
    own: list[tuple[TopicPartition, PartitionImage]] = []
    for key in keys:
        stored, state = replicas.logs.logs.get(key), image.partition(key)
        # An offline replica has no open log, and belongs to the topic of the previous image.
        topic_id = stored.topic_id if stored is not None else (old := before.topics.get(key.topic)) and old.id
        is_here = stored is not None or key in replicas.offline or key in replicas.logs.offline
        if is_here and is_stray(key, topic_id or None):
            log.info("%s: replica deleted", key)
            with_topic = topic_id in before.topic_names and topic_id not in image.topic_names
            context.effects.deliver(replicas.delete(key, now_ms=context.clock.now_ms(), with_topic=with_topic))
            await slices.give_way()
        if state is not None and context.node_id in state.replicas:
            own.append((key, rebooted_logs.role_in(key, state)))
        else:
            rebooted_logs.forget(key)
    if new := [key for key, _ in own if key not in replicas.logs.logs]:
        await context.disk_threads.run_in_order(replicas.logs.begin_checkpoint_removal(new), context.clock)
    # Leaders come first, because a follower that fetches from a leader that is not ready waits for its backoff.
    for key, state in sorted(own, key=lambda each: (each[1].leader != context.node_id, each[0])):
        with isolated("%s: applying the metadata", key):
            _apply(context, image, key, state)
            on_applied(key)
        await slices.give_way()


def _apply(context: Context, image: ClusterImage, key: TopicPartition, state: PartitionImage) -> None:
    held, topic_id = context.replicas.partitions.get(key), image.topics[key.topic].id
    # Within an epoch, the leader changes only for a log that has awaited its comparison.
    if held is not None and (held.leader_epoch, held.leader_id) == (state.leader_epoch, state.leader):
        update_standing(context, key, state)
        if held.leader is not None:
            if state.partition_epoch > held.leader.partition_epoch:
                context.replicas.isr_expands += len(state.isr) > len(held.leader.isr)
                context.replicas.isr_shrinks += len(state.isr) < len(held.leader.isr)
            context.effects.deliver(
                held.leader.on_metadata(
                    state.replicas, frozenset(state.isr), state.partition_epoch, move_of(context, state)
                )
            )
            # A follower may have left the ISR. Its next fetch must read even an idle partition, so that it can rejoin.
            context.effects.fetches.activate(key)
        return
    if (latest := later_epoch_in_log(context, key, topic_id, state.leader_epoch)) is not None:
        message = "%s: not served, the controllers' metadata is older than the log, leader_epoch=%d epoch_in_log=%d"
        log.error(message, key, state.leader_epoch, latest)
        return
    logs = context.replicas.logs
    # A missing log is created unless it may lie in a directory that is offline.
    live_ids = [logs.directory_ids.get(each.path) for each in logs.live_dirs]
    take_role(
        context, image, key, topic_id, state, is_new=state.directory_of(context.node_id) in (UNASSIGNED, *live_ids)
    )
