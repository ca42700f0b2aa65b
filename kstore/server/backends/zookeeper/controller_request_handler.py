"""Applies the controller's LeaderAndIsr and UpdateMetadata requests to this broker.

Requests of an earlier controller, or for another registration than this broker's, change nothing (rule stale-requests;
ReplicaManager.becomeLeaderOrFollower, ZkBrokerEpochManager).
"""

import logging
from collections.abc import Callable, Iterable, Set
from typing import TYPE_CHECKING

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage, PartitionImage
from kstore.cluster.topic_names import validate_topic_name
from kstore.errors import (
    NONE,
    InvalidTopicError,
    KafkaStorageError,
    StaleBrokerEpochError,
    StaleControllerEpochError,
)
from kstore.model import NO_LEADER, ZERO_UUID, TopicPartition, uuid_to_text
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from kstore.protocol.messages.stop_replica import StopReplicaRequest
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.backends.zookeeper.leftover_logs import delete_with_topics
from kstore.server.backends.zookeeper.metadata_cache import with_update
from kstore.server.replication.roles import later_epoch_in_log, on_previous_leader_failed, take_role

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)


class ControllerRequestHandler:
    def __init__(self, context: CoreContext, broker: ClusterBroker) -> None:
        self._context = context
        self._broker = broker
        self._controller_epoch = 0
        self.on_topics_deleted: Callable[[list[str]], None] = lambda _names: None
        # Also called for brokers that no longer lead any partition.
        self.on_brokers_failed: Callable[[Set[int]], None] = lambda _ids: None
        # Partitions whose replicas are being reassigned.
        self.reassigning: set[TopicPartition] = set()

    def check_sender(self, request: LeaderAndIsrRequest | StopReplicaRequest | UpdateMetadataRequest) -> None:
        """Refuses a request with an old controller epoch, or with another broker epoch.

        Raises StaleControllerEpochError, StaleBrokerEpochError (rule stale-requests).
        """
        if request.controller_epoch < self._controller_epoch:
            raise StaleControllerEpochError(
                f"controller {request.controller_id} has epoch {request.controller_epoch}, but there is one with"
                f" epoch {self._controller_epoch}"
            )
        broker_epoch = self._broker.broker_epoch
        if request.broker_epoch not in (-1, broker_epoch):
            raise StaleBrokerEpochError(
                f"the request has broker epoch {request.broker_epoch}, now it is {broker_epoch}"
            )
        self._controller_epoch = request.controller_epoch

    # --- LeaderAndIsr ---

    def confirm_registration(self, request: LeaderAndIsrRequest) -> None:
        """Marks the current registration as confirmed if this LeaderAndIsr is for it.

        The broker then leads exactly the partitions that the controller has assigned to it.
        """
        if self._broker.is_registered and request.broker_epoch in (-1, self._broker.broker_epoch):
            self._broker.is_confirmed = True

    def has_unknown_partition(self, topic: str, indexes: Iterable[int]) -> bool:
        """True if this broker has no replica of one of the partitions yet."""
        return any((topic, index) not in self._context.replicas.partitions for index in indexes)

    def apply_leader_and_isr(
        self, key: TopicPartition, topic_id: bytes, state: LeaderAndIsrRequest.LeaderAndIsrPartitionState
    ) -> int:
        """Becomes leader or follower of one partition, and returns the error code. Raises KafkaError."""
        context = self._context
        replicas = context.replicas
        held = replicas.partitions.get(key)
        if held is None:
            # Validate the topic name, because it becomes part of a path, and any client may have written this request
            # or the topic's znode.
            validate_topic_name(key.topic)
            if key.partition < 0:
                raise InvalidTopicError(f"there is no partition {key}")
            if self._knows_later_epoch(key, topic_id, state.leader_epoch):
                return StaleControllerEpochError.code
            if self._has_later_log(key, topic_id, state.leader_epoch):
                return StaleControllerEpochError.code
        if held is not None and state.leader_epoch <= held.leader_epoch:
            if state.leader_epoch == held.leader_epoch and held.log.topic_id is None and topic_id != ZERO_UUID:
                held.log.assign_topic_id(topic_id)
                return NONE
            return StaleControllerEpochError.code
        decided = PartitionImage(
            tuple(state.replicas),
            tuple(state.isr),
            state.leader,
            state.leader_epoch,
            state.partition_epoch,
            adding_replicas=tuple(state.adding_replicas),
        )
        take_role(context, self._broker.image, key, topic_id, decided, is_new=state.is_new)
        is_changing = state.adding_replicas or state.removing_replicas
        (self.reassigning.add if is_changing else self.reassigning.discard)(key)
        return KafkaStorageError.code if key in replicas.offline else NONE

    def _knows_later_epoch(self, key: TopicPartition, topic_id: bytes, leader_epoch: int) -> bool:
        """True if a replica that was removed here exists elsewhere in a later epoch. A delayed request must not bring
        it back."""
        topic = self._broker.image.topics.get(key.topic)
        known = None if topic is None or topic.id != topic_id else topic.partitions.get(key.partition)
        return known is not None and leader_epoch < known.leader_epoch

    def _has_later_log(self, key: TopicPartition, topic_id: bytes, leader_epoch: int) -> bool:
        latest = later_epoch_in_log(self._context, key, topic_id, leader_epoch)
        if latest is None:
            return False
        log.error(
            "%s: not served, ZooKeeper is older than the log, leader_epoch=%d epoch_in_log=%d; after a restore from a"
            " backup, stop all brokers and run `kstore cluster after-restore`",
            key,
            leader_epoch,
            latest,
        )
        return True

    # --- UpdateMetadata ---

    def apply_update_metadata(self, request: UpdateMetadataRequest) -> None:
        broker, context = self._broker, self._context
        before = broker.image
        image = broker.image = with_update(before, request)
        if image.controller_id != before.controller_id:
            broker.on_controller_changed(image.controller_id)
        alive = context.replicas.alive
        assert alive is not None
        alive.clear()
        alive.update(image.brokers)
        if failed := before.brokers.keys() - image.brokers.keys():
            self.on_brokers_failed(failed)
            # A failed follower that was about to join an ISR no longer holds back the high watermark.
            for partition in list(context.replicas.partitions.values()):
                if partition.leader is not None:
                    context.effects.deliver(partition.leader.advance_high_watermark())
                    # The controller sends the election before the brokers that are left.
                    if (state := before.partition(partition.topic_partition)) and state.leader in failed:
                        on_previous_leader_failed(context, partition.topic_partition)
        # A broker that restarts before the controller has noticed its failure never leaves the image. It only loses
        # its partitions.
        if deposed := _deposed_leaders(before, image, request) - failed:
            self.on_brokers_failed(deposed)
        self._stop_removed_replicas(request)
        delete_with_topics(context, request)
        deleted = [name for name in before.topics if name not in image.topics]
        if deleted:
            removed = {(TOPIC_RESOURCE, name) for name in deleted}
            configs = {key: found for key, found in image.configs.items() if key not in removed}
            broker.image = image._replace(configs=configs)
        if gone := deleted + _replaced_topics(before, image, request):
            self.on_topics_deleted(gone)

    def _stop_removed_replicas(self, request: UpdateMetadataRequest) -> None:
        """Stops replicas that this broker no longer has. If its session had expired when a replica was removed, it got
        no StopReplica, and would continue as the leader for clients with old metadata."""
        context = self._context
        replicas = context.replicas
        for topic in request.topic_states:
            stopped = []
            for state in topic.partition_states:
                key = TopicPartition(topic.topic_name, state.partition_index)
                held = replicas.partitions.get(key)
                if held is None:
                    continue
                is_replaced = held.log.topic_id not in (None, ZERO_UUID, topic.topic_id) and topic.topic_id != ZERO_UUID
                if is_replaced or (state.leader_epoch > held.leader_epoch and context.node_id not in state.replicas):
                    stopped.append(key.partition)
                    context.effects.deliver(replicas.stop(key))
            if stopped:
                # A line for each of thousands of partitions would hold up the loop.
                line = "topic %s: replicas stopped, they were reassigned or have an old id, topic_id=%s partitions=%s"
                log.info(line, topic.topic_name, uuid_to_text(topic.topic_id), stopped)


def _replaced_topics(before: ClusterImage, after: ClusterImage, request: UpdateMetadataRequest) -> list[str]:
    """The topics that were deleted and created again while this broker got no requests."""
    names = (topic.topic_name for topic in request.topic_states)
    known = [name for name in names if name in before.topics and name in after.topics]
    return [name for name in known if before.topics[name].id not in (ZERO_UUID, after.topics[name].id)]


def _deposed_leaders(before: ClusterImage, after: ClusterImage, request: UpdateMetadataRequest) -> set[int]:
    """The brokers that have lost their last leadership with this UpdateMetadata request."""
    replaced = {
        earlier.leader
        for topic in request.topic_states
        if topic.topic_name in before.topics
        for state in topic.partition_states
        if (earlier := before.topics[topic.topic_name].partitions.get(state.partition_index))
        and earlier.leader not in (NO_LEADER, state.leader)
    }
    return {broker_id for broker_id in replaced if not any(after.led_by(broker_id))}
