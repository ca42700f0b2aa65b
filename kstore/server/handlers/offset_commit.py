"""OffsetCommit

API 8, versions 0-10
KIP-211 no retention time any more (5), KIP-320 leader epochs (6), KIP-345 static members (7), KIP-848 topic ids (10)
Kafka: KafkaApis.handleOffsetCommitRequest, OffsetCommitRequest.json

Version 0, which kept offsets in ZooKeeper, is a commit without a member here, as version 1 is without one.
"""

from kstore._native.network.connection import Request
from kstore.coordinator.group.requests import CommitRequest, OffsetToCommit
from kstore.coordinator.group.results import ErrorCodes
from kstore.errors import KafkaError, UnknownTopicIdError, UnknownTopicOrPartitionError
from kstore.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kstore.server.access.actions import READ_GROUP, READ_TOPIC
from kstore.server.context import Context
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond

MEMBER_EPOCH_FROM = 9
IDS_FROM = 10

TopicResult = OffsetCommitResponse.OffsetCommitResponseTopic
PartitionResult = OffsetCommitResponse.OffsetCommitResponsePartition


def handle(context: Context, request: Request) -> object:
    asked = OffsetCommitRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= IDS_FROM:
        for topic in asked.topics:
            topic.name = context.topics.name_of(topic.topic_id)  # type: ignore[assignment]  # None for an unknown id
    names = [topic.name for topic in asked.topics]
    if denial := context.authorizer.denial(request, READ_GROUP, asked.group_id):
        denials = dict.fromkeys(names, denial)
    else:
        denials = context.authorizer.denials(request, READ_TOPIC, (name for name in names if name is not None))
    checked = CheckedOffsets(context, asked, denials)
    if not checked.offsets:
        return respond(request, checked.response([]))
    pending = PendingResponse(request, checked.response)
    commit = CommitRequest(
        asked.group_id,
        asked.member_id,
        asked.group_instance_id,
        asked.generation_id_or_member_epoch,
        checked.offsets,
        asked.retention_time_ms,
        supports_member_epoch=request.api_version >= MEMBER_EPOCH_FROM,
    )
    context.groups.decide(
        asked.group_id, pending, lambda shard, monotonic_ms: shard.commit_offsets(pending, commit, monotonic_ms)
    )
    return pending.response_or_pending()


class CheckedOffsets:
    """The `offsets` of a request that the coordinator gets. The other partitions are denied or unknown."""

    __slots__ = ("_open", "_topics", "offsets")

    def __init__(self, context: Context, asked: OffsetCommitRequest, denials: dict[str, KafkaError]) -> None:
        self.offsets: list[OffsetToCommit] = []
        self._open: list[PartitionResult] = []  # one for each of the offsets
        self._topics: list[TopicResult] = []
        existing = context.topics.image.topics
        for topic in asked.topics:
            name, results = topic.name, []
            known = None if name in denials else existing.get(name)
            for each in topic.partitions:
                index = each.partition_index
                results.append(result := PartitionResult(partition_index=index))
                if known is None or index not in known.partitions:
                    result.error_code = skipped_code(name, denials)
                    continue
                offset, leader_epoch = each.committed_offset, each.committed_leader_epoch
                self.offsets.append(
                    OffsetToCommit(name, index, offset, leader_epoch, each.committed_metadata, known.id)
                )
                self._open.append(result)
            self._topics.append(TopicResult(name=name or "", topic_id=topic.topic_id, partitions=results))

    def response(self, outcome: ErrorCodes | KafkaError) -> OffsetCommitResponse:
        """`outcome` has the error codes of the offsets, or is the error of all."""
        for number, result in enumerate(self._open):
            result.error_code = outcome[number] if isinstance(outcome, list) else outcome.code
        return OffsetCommitResponse(topics=self._topics)


def skipped_code(topic: str | None, denials: dict[str, KafkaError]) -> int:
    """The error code of a partition about which the group was not asked. A topic without a name had an unknown id."""
    if topic in denials:
        return denials[topic].code
    return UnknownTopicIdError.code if topic is None else UnknownTopicOrPartitionError.code
