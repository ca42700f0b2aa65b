"""OffsetCommit

API 8, versions 0-10
KIP-211 no retention time any more (5), KIP-320 leader epochs (6), KIP-345 static members (7), KIP-848 topic ids (10)
Kafka: KafkaApis.handleOffsetCommitRequest, OffsetCommitRequest.json

Version 0, which kept offsets in ZooKeeper, is a commit without a member here, as version 1 is without one.
"""

from collections.abc import Container, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, NamedTuple

from kstore.coordinator.group.offsets_core import OffsetToCommit, commit_results, offsets_to_commit
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.group.results import ErrorCodes
from kstore.coordinator.group.rows import CommitResult
from kstore.errors import KafkaError, UnknownTopicIdError, UnknownTopicOrPartitionError
from kstore.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import READ_GROUP, READ_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond

if TYPE_CHECKING:
    from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest

    AskedTopic = OffsetCommitRequest.OffsetCommitRequestTopic | TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic

MEMBER_EPOCH_FROM = 9
IDS_FROM = 10


class TopicResult(NamedTuple):
    name: str
    topic_id: bytes
    partitions: list[CommitResult]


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
    checked = CheckedOffsets(context, asked.topics, denials)
    if not checked.offsets:
        return respond(request, answer(checked, []))
    pending = PendingResponse(request, lambda outcome: answer(checked, outcome))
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

    __slots__ = ("_denials", "_topics", "offsets")

    def __init__(self, context: Context, topics: Sequence[AskedTopic], denials: dict[str, KafkaError]) -> None:
        self.offsets: list[OffsetToCommit] = []
        self._denials = denials
        # Each topic of the request, with the partitions that may get an offset.
        self._topics: list[tuple[AskedTopic, Container[int]]] = []
        existing = context.topics.image.topics
        for topic in topics:
            known = None if topic.name in denials else existing.get(topic.name)
            self._topics.append((topic, () if known is None else known.partitions))
            if known is not None:
                self.offsets += offsets_to_commit(known.name, known.id, topic.partitions, known.partitions)

    def results(self, outcome: ErrorCodes | KafkaError) -> list[TopicResult]:
        """`outcome` has the error codes of the offsets, or is the error of all."""
        codes = iter(outcome) if isinstance(outcome, list) else repeat(outcome.code)
        return [
            TopicResult(
                topic.name or "",
                topic.topic_id,
                commit_results(topic.partitions, existing, codes, skipped_code(topic.name, self._denials)),
            )
            for topic, existing in self._topics
        ]


def answer(checked: CheckedOffsets, outcome: ErrorCodes | KafkaError) -> OffsetCommitResponse:
    topics = as_structs(OffsetCommitResponse.OffsetCommitResponseTopic, checked.results(outcome))
    return OffsetCommitResponse(topics=topics)


def skipped_code(topic: str | None, denials: dict[str, KafkaError]) -> int:
    """The error code of a partition about which the group was not asked. A topic without a name had an unknown id."""
    if topic in denials:
        return denials[topic].code
    return UnknownTopicIdError.code if topic is None else UnknownTopicOrPartitionError.code
