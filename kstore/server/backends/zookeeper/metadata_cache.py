"""Applies the controller's UpdateMetadata requests to the image of a cluster member.

Kafka: ZkMetadataCache.updateMetadata. These requests have no configurations, so the image keeps its own.
"""

from kstore.cluster.controller.broker_requests import DELETED
from kstore.cluster.image import PROTOCOLS, BrokerEndpoint, BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.model import ZERO_UUID
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest


def with_update(image: ClusterImage, request: UpdateMetadataRequest) -> ClusterImage:
    """The image after an UpdateMetadata request.

    The request has all live brokers, but only the partitions that changed.
    """
    topics = dict(image.topics)
    for state in request.topic_states:
        known = topics.get(state.topic_name)
        topic_id = state.topic_id if state.topic_id != ZERO_UUID or known is None else known.id
        partitions = {} if known is None or known.id != topic_id else dict(known.partitions)
        for each in state.partition_states:
            if each.leader == DELETED:
                partitions.pop(each.partition_index, None)
            else:
                partitions[each.partition_index] = _partition(each)
        if partitions:
            ordered = {index: partitions[index] for index in sorted(partitions)}
            topics[state.topic_name] = TopicImage(state.topic_name, topic_id, ordered)
        else:
            topics.pop(state.topic_name, None)
    return image._replace(
        topics=topics,
        topic_names={topic.id: name for name, topic in topics.items() if topic.id != ZERO_UUID},
        brokers={broker.id: _broker(broker) for broker in request.live_brokers},
        controller_id=request.controller_id,
    )


def _partition(state: UpdateMetadataRequest.UpdateMetadataPartitionState) -> PartitionImage:
    return PartitionImage(
        replicas=tuple(state.replicas),
        isr=tuple(state.isr),
        leader=state.leader,
        leader_epoch=state.leader_epoch,
        partition_epoch=state.zk_version,
        controller_epoch=state.controller_epoch,
        offline_replicas=tuple(state.offline_replicas),
    )


def _broker(broker: UpdateMetadataRequest.UpdateMetadataBroker) -> BrokerImage:
    endpoints = tuple(
        BrokerEndpoint(each.listener, each.host, each.port, PROTOCOLS.get(each.security_protocol, "PLAINTEXT"))
        for each in broker.endpoints
    )
    return BrokerImage(broker.id, endpoints, broker.rack)
