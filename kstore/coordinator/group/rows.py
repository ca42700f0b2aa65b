"""Parts of responses and records. They have the field names of their messages, so the codec takes them as rows."""

from typing import NamedTuple


class FetchedOffset(NamedTuple):
    partition_index: int
    committed_offset: int = -1
    committed_leader_epoch: int = -1
    metadata: str = ""
    error_code: int = 0


class FetchedTopic(NamedTuple):
    name: str
    partitions: list[FetchedOffset]


class FetchedTopicById(NamedTuple):
    topic_id: bytes
    partitions: list[FetchedOffset]


class DescribedMember(NamedTuple):
    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    member_metadata: bytes
    member_assignment: bytes


class OffsetKey(NamedTuple):
    group: str
    topic: str
    partition: int


class OffsetValue(NamedTuple):
    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp: int
    expire_timestamp: int
    topic_id: bytes


class CommitResult(NamedTuple):
    partition_index: int
    error_code: int
