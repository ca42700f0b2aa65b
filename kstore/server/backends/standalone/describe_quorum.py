"""DescribeQuorum

API 55, versions 0-2
KIP-595, KIP-836 when a replica fetched (1), KIP-853 directories and nodes (2)
Kafka: KafkaRaftClient.handleDescribeQuorumRequest, DescribeQuorumRequest.json

A broker on its own is the only voter of its metadata log, and leads it.
"""

from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION, MetadataLog
from kstore.errors import UnknownTopicOrPartitionError
from kstore.model import ZERO_UUID
from kstore.protocol.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.backends.standalone.backend import metadata_of
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond

NODES_FROM = 2


def handle(context: Context, request: Request) -> object:
    asked = DescribeQuorumRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, DESCRIBE_CLUSTER):
        return respond(request, DescribeQuorumResponse(error_code=denial.code, error_message=str(denial)))
    metadata = metadata_of(context)
    is_found = False
    topics = []
    for topic in asked.topics:
        partitions = []
        for index in dict.fromkeys(each.partition_index for each in topic.partitions):
            if (topic.topic_name, index) == METADATA_PARTITION:
                is_found = True
                partitions.append(describe(context, metadata, request.api_version))
            else:
                partitions.append(unknown(index))
        topics.append(DescribeQuorumResponse.TopicData(topic_name=topic.topic_name, partitions=partitions))
    nodes = [this_node(context, request)] if is_found and request.api_version >= NODES_FROM else []
    return respond(request, DescribeQuorumResponse(topics=topics, nodes=nodes))


def describe(context: Context, metadata: MetadataLog, version: int) -> DescribeQuorumResponse.PartitionData:
    now_ms = context.clock.now_ms()
    end = metadata.image.offset + 1
    voter = DescribeQuorumResponse.ReplicaState(
        replica_id=context.node_id,
        replica_directory_id=metadata.directory_id if version >= NODES_FROM else ZERO_UUID,
        log_end_offset=end,
        last_fetch_timestamp=now_ms,
        last_caught_up_timestamp=now_ms,
    )
    return DescribeQuorumResponse.PartitionData(
        partition_index=METADATA_PARTITION.partition,
        leader_id=context.node_id,
        leader_epoch=metadata.epoch,
        high_watermark=end,
        current_voters=[voter],
    )


def unknown(index: int) -> DescribeQuorumResponse.PartitionData:
    return DescribeQuorumResponse.PartitionData(
        partition_index=index,
        error_code=UnknownTopicOrPartitionError.code,
        error_message="only the metadata log has a quorum",
    )


def this_node(context: Context, request: Request) -> DescribeQuorumResponse.Node:
    """Describes this node with the endpoint that the client uses, because it has no controller endpoint."""
    listener = request.connection.listener_name
    endpoint = context.advertised[listener]
    return DescribeQuorumResponse.Node(
        node_id=context.node_id,
        listeners=[DescribeQuorumResponse.Listener(name=listener, host=endpoint.host, port=endpoint.port)],
    )
