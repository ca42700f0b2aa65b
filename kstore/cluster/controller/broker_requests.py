"""Requests of the controller to the brokers after a change: LeaderAndIsr, UpdateMetadata and StopReplica.

Their versions are not negotiated: inter.broker.protocol.version 3.9 fixes them. Kafka: ControllerBrokerRequestBatch in
ControllerChannelManager.scala.
"""

from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple

from kstore.cluster.image import PROTOCOL_IDS, BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.common.steps import Steps
from kstore.model import TopicPartition
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest, LeaderAndIsrResponse
from kstore.protocol.messages.stop_replica import StopReplicaRequest, StopReplicaResponse
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest, UpdateMetadataResponse
from kstore.protocol.schema import RequestMessage

LEADER_AND_ISR_VERSION = 7
UPDATE_METADATA_VERSION = 8
STOP_REPLICA_VERSION = 4

# Leader and leader epoch of a topic that is being deleted (LeaderAndIsr.LeaderDuringDelete, EpochDuringDelete).
DELETED = -2

type ControllerResponse = LeaderAndIsrResponse | StopReplicaResponse | UpdateMetadataResponse


class BrokerRequest(NamedTuple):
    broker_id: int
    message: RequestMessage[ControllerResponse]
    version: int


class BrokerRequestBatch:
    """Collects the changes for each broker, so that each gets at most one request of each type."""

    def __init__(
        self,
        image: ClusterImage,
        *,
        controller_id: int,
        controller_epoch: int,
        offline_directories: Mapping[int, Container[TopicPartition]],
    ) -> None:
        self._image = image
        self._offline_directories = offline_directories
        self._controller_id = controller_id
        self._controller_epoch = controller_epoch
        # Broker id -> partition -> flag: `is_new` for LeaderAndIsr, none for UpdateMetadata, `delete` for StopReplica.
        self._leader_and_isr: dict[int, dict[TopicPartition, bool]] = {}
        self._metadata: dict[int, dict[TopicPartition, None]] = {}
        self._stop: dict[int, dict[TopicPartition, bool]] = {}
        # The requests of all brokers share the state of a partition.
        self._leader_states: dict[tuple[TopicPartition, bool], LeaderAndIsrRequest.LeaderAndIsrPartitionState] = {}
        self._metadata_states: dict[TopicPartition, UpdateMetadataRequest.UpdateMetadataPartitionState] = {}

    def leader_and_isr(self, broker_ids: Iterable[int], key: TopicPartition, *, is_new: bool = False) -> None:
        for broker_id in broker_ids:
            self._leader_and_isr.setdefault(broker_id, {})[key] = is_new

    def update_metadata(self, broker_ids: Iterable[int], keys: Iterable[TopicPartition]) -> None:
        """Adds partitions to the UpdateMetadata of these brokers.

        Without partitions, the request still has the list of live brokers.
        """
        partitions = dict.fromkeys(keys)
        for broker_id in broker_ids:
            self._metadata.setdefault(broker_id, {}).update(partitions)

    def stop_replica(self, broker_ids: Iterable[int], key: TopicPartition, *, delete: bool) -> None:
        for broker_id in broker_ids:
            self._stop.setdefault(broker_id, {})[key] = delete

    def prepare(self) -> Steps[None]:
        """Makes the partition states ahead of a `build` without deleted topics. That is most of its work."""
        for key, is_new in {each: None for keys in self._leader_and_isr.values() for each in keys.items()}:
            self._leader_states[key, is_new] = self._leader_state(key, is_new=is_new)
            yield
        for key in {key: None for keys in self._metadata.values() for key in keys}:
            partition = self._image.topics[key.topic].partitions[key.partition]
            self._metadata_states[key] = self._partition_metadata(key, partition, is_deleted=False)
            yield

    def build(
        self, *, deleted: Mapping[str, TopicImage] | None = None, metadata_first: bool = False
    ) -> list[BrokerRequest]:
        """The requests to live brokers: LeaderAndIsr, UpdateMetadata, then StopReplica.

        A broker that has just started needs its metadata first, because it cannot follow a leader whose address it does
        not know. Kafka's transaction coordinator needs it too, because it writes no markers to unknown partitions. A
        running broker knows all partitions from earlier requests. `deleted` topics are sent as deleted.
        """
        deleted = deleted or {}
        leader_and_isr: list[BrokerRequest] = []
        metadata: list[BrokerRequest] = []
        stops: list[BrokerRequest] = []
        for broker in self._image.brokers.values():
            if broker.id in self._leader_and_isr:
                keys = self._leader_and_isr[broker.id]
                leader_and_isr.append(
                    BrokerRequest(broker.id, self._leader_and_isr_request(broker, keys), LEADER_AND_ISR_VERSION)
                )
            if broker.id in self._metadata:
                request = self._update_metadata_request(broker, self._metadata[broker.id], deleted)
                metadata.append(BrokerRequest(broker.id, request, UPDATE_METADATA_VERSION))
            if broker.id in self._stop:
                stop = self._stop_replica_request(broker, self._stop[broker.id], deleted)
                stops.append(BrokerRequest(broker.id, stop, STOP_REPLICA_VERSION))
        return [*metadata, *leader_and_isr, *stops] if metadata_first else [*leader_and_isr, *metadata, *stops]

    def _leader_and_isr_request(self, broker: BrokerImage, keys: Mapping[TopicPartition, bool]) -> LeaderAndIsrRequest:
        topics: dict[str, list[LeaderAndIsrRequest.LeaderAndIsrPartitionState]] = {}
        for key, is_new in keys.items():
            state = self._leader_states.get((key, is_new))
            if state is None:
                state = self._leader_states[key, is_new] = self._leader_state(key, is_new=is_new)
            topics.setdefault(key.topic, []).append(state)
        return LeaderAndIsrRequest(
            broker_epoch=broker.epoch,
            topic_states=[
                LeaderAndIsrRequest.LeaderAndIsrTopicState(
                    topic_name=name, topic_id=self._image.topics[name].id, partition_states=states
                )
                for name, states in topics.items()
            ],
            controller_id=self._controller_id,
            controller_epoch=self._controller_epoch,
        )

    def _leader_state(self, key: TopicPartition, *, is_new: bool) -> LeaderAndIsrRequest.LeaderAndIsrPartitionState:
        partition = self._image.topics[key.topic].partitions[key.partition]
        return LeaderAndIsrRequest.LeaderAndIsrPartitionState(
            partition_index=key.partition,
            controller_epoch=partition.controller_epoch,
            leader=partition.leader,
            leader_epoch=partition.leader_epoch,
            isr=list(partition.isr),
            partition_epoch=partition.partition_epoch,
            replicas=list(partition.replicas),
            adding_replicas=list(partition.adding_replicas),
            removing_replicas=list(partition.removing_replicas),
            is_new=is_new,
            leader_recovery_state=partition.leader_recovery_state,
        )

    def _update_metadata_request(
        self, broker: BrokerImage, keys: Iterable[TopicPartition], deleted: Mapping[str, TopicImage]
    ) -> UpdateMetadataRequest:
        topics: dict[str, list[UpdateMetadataRequest.UpdateMetadataPartitionState]] = {}
        for key in keys:
            state = self._metadata_states.get(key)
            if state is None:
                topic = deleted.get(key.topic) or self._image.topics[key.topic]
                state = self._partition_metadata(key, topic.partitions[key.partition], is_deleted=key.topic in deleted)
                self._metadata_states[key] = state
            topics.setdefault(key.topic, []).append(state)
        return UpdateMetadataRequest(
            broker_epoch=broker.epoch,
            topic_states=[
                UpdateMetadataRequest.UpdateMetadataTopicState(
                    topic_name=name,
                    topic_id=(deleted.get(name) or self._image.topics[name]).id,
                    partition_states=states,
                )
                for name, states in topics.items()
            ],
            live_brokers=[_live_broker(other) for other in self._image.brokers.values()],
            controller_id=self._controller_id,
            controller_epoch=self._controller_epoch,
        )

    def _partition_metadata(
        self, key: TopicPartition, partition: PartitionImage, *, is_deleted: bool
    ) -> UpdateMetadataRequest.UpdateMetadataPartitionState:
        return UpdateMetadataRequest.UpdateMetadataPartitionState(
            partition_index=key.partition,
            controller_epoch=partition.controller_epoch,
            leader=DELETED if is_deleted else partition.leader,
            leader_epoch=DELETED if is_deleted else partition.leader_epoch,
            isr=list(partition.isr),
            zk_version=partition.partition_epoch,
            replicas=list(partition.replicas),
            offline_replicas=[
                replica
                for replica in partition.replicas
                if replica not in self._image.brokers or key in self._offline_directories.get(replica, ())
            ],
        )

    def _stop_replica_request(
        self, broker: BrokerImage, keys: Mapping[TopicPartition, bool], deleted: Mapping[str, TopicImage]
    ) -> StopReplicaRequest:
        topics: dict[str, list[StopReplicaRequest.StopReplicaPartitionState]] = {}
        for key, delete in keys.items():
            epoch = DELETED
            if key.topic not in deleted:
                epoch = self._image.topics[key.topic].partitions[key.partition].leader_epoch
            topics.setdefault(key.topic, []).append(
                StopReplicaRequest.StopReplicaPartitionState(
                    partition_index=key.partition, leader_epoch=epoch, delete_partition=delete
                )
            )
        return StopReplicaRequest(
            broker_epoch=broker.epoch,
            topic_states=[
                StopReplicaRequest.StopReplicaTopicState(topic_name=name, partition_states=states)
                for name, states in topics.items()
            ],
            controller_id=self._controller_id,
            controller_epoch=self._controller_epoch,
        )


def _live_broker(broker: BrokerImage) -> UpdateMetadataRequest.UpdateMetadataBroker:
    return UpdateMetadataRequest.UpdateMetadataBroker(
        id=broker.id,
        endpoints=[
            UpdateMetadataRequest.UpdateMetadataEndpoint(
                port=endpoint.port,
                host=endpoint.host,
                listener=endpoint.listener,
                security_protocol=PROTOCOL_IDS[endpoint.protocol],
            )
            for endpoint in broker.endpoints
        ],
        rack=broker.rack,
    )
