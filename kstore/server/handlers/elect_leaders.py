"""ElectLeaders

API 43, versions 0-2
KIP-183 preferred leaders, KIP-460 unclean ones (1)
Kafka: KafkaApis.handleElectLeaders, KafkaController.processReplicaLeaderElection,
ReplicationControlManager.electLeaders, ElectLeadersRequest.json
"""

from functools import cache

from kstore.cluster.controller.controller_decisions import PREFERRED, UNCLEAN
from kstore.errors import (
    NONE,
    ElectionNotNeededError,
    InvalidRequestError,
    KafkaError,
    UnknownTopicOrPartitionError,
)
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import client_message, worded
from kstore.model import TopicPartition
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = ElectLeadersRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, elect(context, request, asked))


async def elect(context: Context, request: Request, asked: ElectLeadersRequest) -> ElectLeadersResponse:
    keys = None
    if asked.topic_partitions is not None:
        keys = [TopicPartition(topic.topic, index) for topic in asked.topic_partitions for index in topic.partitions]
    results: dict[TopicPartition, KafkaError | None] = {}
    error_code = NONE
    try:
        context.authorizer.require(request, ALTER_CLUSTER)
        if asked.election_type not in (PREFERRED, UNCLEAN):
            raise InvalidRequestError(f"elections are preferred (0) or unclean (1), not {asked.election_type}")
        results = dict(await context.backend.elect_leaders(asked.election_type, keys))
    except KafkaError as error:
        # Give each partition the error, because Kafka's clients read it there. Version 0 has no other error field.
        results = dict.fromkeys(keys or (), drop_frames(error))
        error_code = error.code if request.api_version >= 1 else NONE
    if keys is None:
        # For a request about all partitions, the response has only the partitions that needed an election.
        results = {key: error for key, error in results.items() if not isinstance(error, ElectionNotNeededError)}
    by_topic: dict[str, list[ElectLeadersResponse.PartitionResult]] = {}
    message_of = cache(client_message)  # Many partitions may share one error.
    for key, refusal in results.items():
        if isinstance(refusal, UnknownTopicOrPartitionError):
            has_topic = key.topic in context.topics.image.topics
            worded(refusal, f"No such partition as {key}" if has_topic else f"No such topic as {key.topic}")
        by_topic.setdefault(key.topic, []).append(
            ElectLeadersResponse.PartitionResult(
                partition_id=key.partition,
                error_code=NONE if refusal is None else refusal.code,
                error_message=None if refusal is None else message_of(refusal),
            )
        )
    return ElectLeadersResponse(
        error_code=error_code,
        replica_election_results=[
            ElectLeadersResponse.ReplicaElectionResult(topic=name, partition_result=found)
            for name, found in by_topic.items()
        ],
    )
