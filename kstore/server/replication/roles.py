"""Makes a replica the leader or a follower, as a controller has decided (ReplicaManager.scala)."""

import logging
from typing import TYPE_CHECKING

from kstore.cluster.image import ClusterImage, PartitionImage
from kstore.model import NO_LEADER, TopicPartition
from kstore.replica.move import NO_MOVE, Move
from kstore.replica.one_source import take_standing
from kstore.server.metadata.catalog import log_config, warn_if_not_durable
from kstore.server.metadata.lost_logs import may_be_elected
from kstore.server.metadata.tiered_refusals import refusal

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)


def take_role(
    context: CoreContext,
    image: ClusterImage,
    key: TopicPartition,
    topic_id: bytes,
    state: PartitionImage,
    *,
    is_new: bool,
) -> None:
    """Begins the leader epoch of `state`. `image` has the configuration. An error takes the replica offline."""
    replicas, now_ms = context.replicas, context.clock.now_ms()
    config = log_config(context.config, image.topic_config(key.topic))
    if key.partition == 0 and key not in replicas.partitions:
        warn_if_not_durable(key.topic, config, context.config)
    if (reason := refusal(context.config, image, key.topic)) is not None:
        effects = replicas.refuse(key, reason)
    elif state.leader == context.node_id:
        previous_id = held.leader_id if (held := replicas.partitions.get(key)) else NO_LEADER
        effects = replicas.become_leader(
            key,
            topic_id=topic_id,
            directory_id=None,
            config=config,
            epoch=state.leader_epoch,
            replicas=state.replicas,
            isr=frozenset(state.isr),
            is_new=is_new,
            now_ms=now_ms,
            monotonic_ms=context.clock.monotonic_ms(),
            partition_epoch=state.partition_epoch,
            move=move_of(context, state),
        )
        if previous_id not in (NO_LEADER, context.node_id) and previous_id not in image.brokers:
            on_previous_leader_failed(context, key)
    else:
        effects = replicas.become_follower(
            key,
            topic_id=topic_id,
            config=config,
            leader_id=state.leader,
            epoch=state.leader_epoch,
            is_new=is_new,
            now_ms=now_ms,
        )
    update_standing(context, key, state)
    context.effects.deliver(effects)
    if key not in replicas.offline:
        isr = list(state.isr)
        log.info("%s: new state, leader=%d leader_epoch=%d isr=%s", key, state.leader, state.leader_epoch, isr)


def on_previous_leader_failed(context: CoreContext, key: TopicPartition) -> None:
    """Tells a new leader that its predecessor may not have responded to its producers (rule producer-state)."""
    if (partition := context.replicas.partitions.get(key)) and partition.leader is not None:
        partition.leader.replaces_failed_leader = True


def move_of(context: CoreContext, state: PartitionImage) -> Move:
    # After a change of the target, a KRaft controller may still list a broker that is no longer a replica.
    adding = frozenset(state.adding_replicas).intersection(state.replicas)
    if not adding:
        return NO_MOVE
    if not context.backend.may_have_eligible_replicas:
        return Move(adding)
    return Move(adding, eligible=frozenset(state.eligible_leader_replicas + state.last_known_elr))


def update_standing(context: CoreContext, key: TopicPartition, state: PartitionImage) -> None:
    """To be called for each new state, and before the replica fetches in it (rule one-source)."""
    partition, node_id = context.replicas.partitions.get(key), context.node_id
    if partition is not None:
        partition.adding, partition.replica_count = state.adding_replicas, state.settled_replica_count
        take_standing(
            partition, is_adding=node_id in state.adding_replicas, may_be_elected=may_be_elected(state, node_id)
        )


def later_epoch_in_log(context: CoreContext, key: TopicPartition, topic_id: bytes, leader_epoch: int) -> int | None:
    """The last epoch of the log, if the controller's is earlier. Such a replica must take no role: as a follower it
    would lose the records of that epoch, and as a leader it would write an earlier epoch after them."""
    stored = context.replicas.logs.logs.get(key)
    if stored is None or stored.topic_id != topic_id or stored.leader_epoch_cache.latest_epoch <= leader_epoch:
        return None
    return stored.leader_epoch_cache.latest_epoch
