"""The changes that commands and the console make to topics and groups. All functions raise CommandError."""

import random
import time
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from kstore._native.batches.builder import BatchBuilder
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import (
    NO_SUCH_GROUP,
    PermanentError,
    TimedOutError,
    raise_if_refused,
    raise_if_topic_refused,
    reason,
    refusal,
)
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.offsets import read_bounds, starts_without_end
from kstore.cli.inspection.records import find_place
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.habits import with_topic_key_hint
from kstore.cli.terminal.places import ByTopic, Key, RequestedOffset, by_topic, require, require_first_offsets
from kstore.embedded.partitioner import partition_of
from kstore.errors import TopicAlreadyExistsError
from kstore.errors.names import ERROR_CODES, error_codes
from kstore.model import JsonObject
from kstore.protocol.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest
from kstore.protocol.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kstore.protocol.messages.delete_groups import DeleteGroupsRequest
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.protocol.messages.offset_delete import OffsetDeleteRequest
from kstore.protocol.messages.produce import ProduceRequest

SHARE_OFFSETS_VERSIONS = DELETE_OFFSETS_VERSIONS = range(1)
PRODUCE_VERSIONS = range(3, 9)
CREATE_VERSIONS = range(2, 6)
DELETE_VERSIONS = range(2)
DELETE_TOPICS_VERSIONS = range(1, 6)
ADD_PARTITIONS_VERSIONS = range(4)
DELETE_GROUPS_VERSIONS = range(3)
COMMIT_VERSIONS = range(2, 8)
ALL_REPLICAS = -1
# In DeleteRecords it stands for the end of the committed records.
HIGH_WATERMARK = -1
HAS_MEMBERS = error_codes("UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS", "STALE_MEMBER_EPOCH")


class TopicExistsError(CommandError):
    pass


class NewTopic(NamedTuple):
    """-1 is the broker's default."""

    name: str
    partitions: int
    replicas: int
    configs: Mapping[str, str]


def produce(
    survey: Survey,
    topic: str,
    partition: int | None,
    key: bytes | None,
    value: bytes | None,
    headers: Sequence[tuple[str, bytes]],
) -> JsonObject:
    """A key gets the same partition as from Java's producer."""
    if partition is None:
        count = len(survey.chosen(topic, []))
        partition = random.randrange(count) if key is None else partition_of(key, count)
    builder = BatchBuilder()
    builder.append(round(1000 * time.time()), key, value, headers)
    offset = append_batch(survey, (topic, partition), bytes(builder.build()))
    return {"topic": topic, "partition": partition, "offset": offset}


def append_batch(survey: Survey, key: Key, batch: bytes) -> int:
    """Returns the offset of its first record."""
    topic, partition = key
    leader = survey.partitions[survey.chosen(topic, [partition])[0]].leader
    if leader is None:
        raise CommandError(f"{topic}-{partition} has no leader")
    kind = ProduceRequest
    data = [kind.PartitionProduceData(index=partition, records=batch)]
    request = kind(
        acks=ALL_REPLICAS,
        timeout_ms=survey.pool.timeout_ms,
        topic_data=[kind.TopicProduceData(name=topic, partition_data=data)],
    )
    response = survey.pool.ask(survey.brokers[leader], request, PRODUCE_VERSIONS, may_repeat=False)
    (result,) = response.responses[0].partition_responses
    raise_if_refused(result)
    return result.base_offset


def create_topics(
    pool: Pool, topics: Sequence[NewTopic], *, validate_only: bool = False
) -> Sequence[CreateTopicsResponse.CreatableTopicResult]:
    """The results may have errors."""
    if not topics:
        return []
    kind = CreateTopicsRequest
    asked = [
        kind.CreatableTopic(
            name=each.name,
            num_partitions=each.partitions,
            replication_factor=each.replicas,
            configs=[kind.CreatableTopicConfig(name=key, value=value) for key, value in each.configs.items()],
        )
        for each in topics
    ]
    request = kind(topics=asked, timeout_ms=pool.timeout_ms, validate_only=validate_only)
    return pool.ask_controller(request, CREATE_VERSIONS, codes=lambda found: [found.topics[0].error_code]).topics


def create_topic(
    pool: Pool, name: str, partitions: int, replicas: int, configs: Mapping[str, str], *, validate_only: bool = False
) -> None:
    """-1 is the broker's default."""
    (result,) = create_topics(pool, [NewTopic(name, partitions, replicas, configs)], validate_only=validate_only)
    if result.error_code:
        error = (
            TopicExistsError if result.error_code == TopicAlreadyExistsError.code else type(refusal(result.error_code))
        )
        raise error(with_topic_key_hint(reason(result.error_code, result.error_message), configs))


def add_partitions(pool: Pool, topic: str, count: int) -> None:
    """`count` is the new total."""
    asked = CreatePartitionsRequest.CreatePartitionsTopic(name=topic, count=count, assignments=None)
    request = CreatePartitionsRequest(topics=[asked], timeout_ms=pool.timeout_ms)
    response = pool.ask_controller(request, ADD_PARTITIONS_VERSIONS, codes=lambda found: [found.results[0].error_code])
    raise_if_topic_refused(topic, response.results[0])


def delete_topics(pool: Pool, topics: Sequence[str]) -> Sequence[DeleteTopicsResponse.DeletableTopicResult]:
    """The results may have errors."""
    request = DeleteTopicsRequest(topic_names=list(topics), timeout_ms=pool.timeout_ms)
    return pool.ask_controller(
        request, DELETE_TOPICS_VERSIONS, codes=lambda found: [found.responses[0].error_code]
    ).responses


def offsets_before(
    survey: Survey, keys: Collection[Key], until: RequestedOffset, *, needs_ends: bool = True
) -> dict[Key, range]:
    """The offsets of each partition before a position. Fails if a partition has no leader, or ends before an offset.

    Without `needs_ends`, the range stops at HIGH_WATERMARK if a leader does not know its end. Its followers may lack
    the space to confirm that end until records are deleted.
    """
    bounds = read_bounds(survey, keys)
    unknown = {} if needs_ends else starts_without_end(survey, [key for key in keys if key not in bounds])
    require([key for key in keys if key not in unknown], bounds)
    require_first_offsets(bounds)
    for (topic, number), each in bounds.items():
        if until.kind == "offset" and until.number > each.end_offset:
            raise CommandError(f"nothing was deleted, because {topic}-{number} ends at offset {each.end_offset}")
    ends = find_place(survey, bounds, until)
    return {
        key: range(unknown[key], HIGH_WATERMARK) if key in unknown else range(bounds[key].first_offset, ends[key])
        for key in keys
    }


def delete_records(survey: Survey, offsets: Mapping[Key, range]) -> int:
    """Deletes the beginnings of partitions, and returns the number of their offsets."""
    keys = list(offsets)

    def request_for(topics: ByTopic) -> DeleteRecordsRequest:
        kind = DeleteRecordsRequest
        asked = [
            kind.DeleteRecordsTopic(
                name=name,
                partitions=[
                    kind.DeleteRecordsPartition(partition_index=each, offset=offsets[name, each].stop)
                    for each in numbers
                ],
            )
            for name, numbers in topics.items()
        ]
        return kind(topics=asked, timeout_ms=survey.pool.timeout_ms)

    codes = {
        (topic.name, each.partition_index): each.error_code
        for response in survey.ask_leaders(keys, request_for, DELETE_VERSIONS)
        for topic in response.topics
        for each in topic.partitions
    }
    failed = [key for key in keys if codes.get(key) != 0]
    if not failed and (unfinished := [key for key in keys if offsets[key].stop == HIGH_WATERMARK]):
        topic, number = unfinished[0]
        raise CommandError(
            f"{topic}-{number} may still have its newest records, because its leader does not know its end yet. All"
            " older records were deleted; repeat the command in a moment"
        )
    if not failed:
        return sum(map(len, offsets.values()))
    (topic, number), code = failed[0], codes.get(failed[0])
    if code == ERROR_CODES["POLICY_VIOLATION"]:
        raise CommandError(only_compacted_text(topic))
    cause = "its leader has not responded" if code is None else reason(code, None)
    if code == ERROR_CODES["KAFKA_STORAGE_ERROR"]:
        cause += " (its disk or remote storage has failed, and the deletion may still take effect)"
    kind = TimedOutError if code is None else type(refusal(code))
    raise kind(f"{topic}-{number}: {cause}; {len(keys) - len(failed)} of {len(keys)} partitions were emptied")


def only_compacted_text(topic: str) -> str:
    return f"{topic} cannot be emptied while its cleanup.policy is only compact; set compact,delete"


def commit_offsets(
    survey: Survey, group: str, offsets: Mapping[Key, int], metadata: Mapping[Key, str] | None = None
) -> None:
    """Commits without a leader epoch."""
    kind = OffsetCommitRequest
    topics = [
        kind.OffsetCommitRequestTopic(
            name=name,
            partitions=[
                kind.OffsetCommitRequestPartition(
                    partition_index=each,
                    committed_offset=offsets[name, each],
                    committed_metadata=metadata[name, each] if metadata else "",
                )
                for each in numbers
            ],
        )
        for name, numbers in by_topic(offsets).items()
    ]
    response = survey.pool.ask_coordinator(
        group,
        kind(group_id=group, topics=topics),
        COMMIT_VERSIONS,
        codes=lambda found: (each.error_code for topic in found.topics for each in topic.partitions),
    )
    for topic in response.topics:
        for each in topic.partitions:
            if each.error_code in HAS_MEMBERS:
                raise PermanentError(f"{group} has members: stop them first")
            if each.error_code:
                raise refusal(each.error_code, None, f"group {group}, {topic.name}-{each.partition_index}")


def set_start_offsets(survey: Survey, share_group: str, offsets: Mapping[Key, int]) -> None:
    request = AlterShareGroupOffsetsRequest(group_id=share_group)
    part = request.AlterShareGroupOffsetsRequestPartition
    request.topics = [
        request.AlterShareGroupOffsetsRequestTopic(
            topic_name=name,
            partitions=[part(partition_index=each, start_offset=offsets[name, each]) for each in numbers],
        )
        for name, numbers in by_topic(offsets).items()
    ]
    response = survey.pool.ask_coordinator(
        share_group, request, SHARE_OFFSETS_VERSIONS, codes=lambda found: [found.error_code]
    )
    raise_if_refused(response, *(each for topic in response.responses for each in topic.partitions))


def delete_offsets(survey: Survey, group: str, keys: Collection[Key]) -> None:
    """A group may keep running, unless it reads that topic."""
    kind = OffsetDeleteRequest
    topics = [
        kind.OffsetDeleteRequestTopic(
            name=name, partitions=[kind.OffsetDeleteRequestPartition(partition_index=each) for each in numbers]
        )
        for name, numbers in by_topic(keys).items()
    ]
    response = survey.pool.ask_coordinator(
        group, kind(group_id=group, topics=topics), DELETE_OFFSETS_VERSIONS, codes=lambda found: [found.error_code]
    )
    if response.error_code:
        raise refusal(response.error_code)
    for topic in response.topics:
        for each in topic.partitions:
            if each.error_code == ERROR_CODES["GROUP_SUBSCRIBED_TO_TOPIC"]:
                raise PermanentError(f"its members still read {topic.name}: stop them first")
            if each.error_code:
                raise refusal(each.error_code, None, f"{topic.name}-{each.partition_index}")


def delete_start_offsets(survey: Survey, share_group: str, topics: Collection[str]) -> None:
    request = DeleteShareGroupOffsetsRequest(group_id=share_group)
    request.topics = [request.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in topics]
    response = survey.pool.ask_coordinator(
        share_group, request, DELETE_OFFSETS_VERSIONS, codes=lambda found: [found.error_code]
    )
    raise_if_refused(response, *response.responses)


def delete_group(pool: Pool, group: str) -> None:
    request = DeleteGroupsRequest(groups_names=[group])
    (result,) = pool.ask_coordinator(
        group, request, DELETE_GROUPS_VERSIONS, codes=lambda found: [found.results[0].error_code]
    ).results
    if result.error_code == ERROR_CODES["NON_EMPTY_GROUP"]:
        raise PermanentError("has members: stop them first")
    if result.error_code == ERROR_CODES["GROUP_ID_NOT_FOUND"]:
        raise CommandError(NO_SUCH_GROUP)
    raise_if_refused(result)
