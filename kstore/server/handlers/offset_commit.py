"""OffsetCommit

API 8, versions 0-10
KIP-211 no retention time any more (5), KIP-320 leader epochs (6), KIP-345 static members (7), KIP-848 topic ids (10)
Kafka: KafkaApis.handleOffsetCommitRequest, OffsetCommitRequest.json

Version 0, which kept offsets in ZooKeeper, is a commit without a member here, as version 1 is without one.
"""

from collections.abc import Callable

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


def handle(context: Context, request: Request) -> object:
    asked = OffsetCommitRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= IDS_FROM:
        for topic in asked.topics:
            topic.name = context.topics.name_of(topic.topic_id)  # type: ignore[assignment]  # None for an unknown id
    names = [topic.name for topic in asked.topics]
    if denial := context.authorizer.denial(request, READ_GROUP, asked.group_id):
        return respond(request, answer([], asked, [], dict.fromkeys(names, denial)))
    denials = context.authorizer.denials(request, READ_TOPIC, (name for name in names if name is not None))
    topics = context.topics.image.topics
    offsets: list[OffsetToCommit] = []
    for topic in asked.topics:
        known = topics.get(topic.name)
        if known is not None and topic.name not in denials:
            offsets += [
                OffsetToCommit(
                    topic.name,
                    partition.partition_index,
                    partition.committed_offset,
                    partition.committed_leader_epoch,
                    partition.committed_metadata,
                    known.id,
                )
                for partition in topic.partitions
                if partition.partition_index in known.partitions
            ]
    if not offsets:
        # No valid offset is left, so the coordinator is not asked.
        return respond(request, answer([], asked, offsets, denials))
    pending = PendingResponse(request, lambda result: answer(result, asked, offsets, denials))
    commit = CommitRequest(
        group_id=asked.group_id,
        member_id=asked.member_id,
        group_instance_id=asked.group_instance_id,
        generation_id=asked.generation_id_or_member_epoch,
        offsets=offsets,
        retention_time_ms=asked.retention_time_ms,
        supports_member_epoch=request.api_version >= MEMBER_EPOCH_FROM,
    )
    context.groups.decide(
        commit.group_id, pending, lambda shard, monotonic_ms: shard.commit_offsets(pending, commit, monotonic_ms)
    )
    return pending.response_or_pending()


def answer(
    result: ErrorCodes | KafkaError,
    asked: OffsetCommitRequest,
    offsets: list[OffsetToCommit],
    denials: dict[str, KafkaError],
) -> OffsetCommitResponse:
    code_of = partition_codes(result, offsets, denials)
    return OffsetCommitResponse(
        topics=[
            OffsetCommitResponse.OffsetCommitResponseTopic(
                name=topic.name or "",
                topic_id=topic.topic_id,
                partitions=[
                    OffsetCommitResponse.OffsetCommitResponsePartition(
                        partition_index=partition.partition_index,
                        error_code=code_of(topic.name, partition.partition_index),
                    )
                    for partition in topic.partitions
                ],
            )
            for topic in asked.topics
        ]
    )


def partition_codes(
    result: ErrorCodes | KafkaError, offsets: list[OffsetToCommit], denials: dict[str, KafkaError]
) -> Callable[[str | None, int], int]:
    """Returns a function from topic and partition to the error code.

    `result` has the error codes of `offsets`, or is the error of all. The other partitions are denied or unknown.
    """
    result_codes = [result.code] * len(offsets) if isinstance(result, KafkaError) else result
    codes = {(each.topic, each.partition): code for each, code in zip(offsets, result_codes, strict=True)}

    def code_of(topic: str | None, partition: int) -> int:
        code = codes.get((topic or "", partition))
        return skipped_code(topic, denials) if code is None else code

    return code_of


def skipped_code(topic: str | None, denials: dict[str, KafkaError]) -> int:
    """The error code of a partition about which the group was not asked. A topic without a name had an unknown id."""
    if topic in denials:
        return denials[topic].code
    return UnknownTopicIdError.code if topic is None else UnknownTopicOrPartitionError.code
