from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from kstore.coordinator.group.rows import CommitResult, FetchedTopic, FetchedTopicById
from kstore.coordinator.group.topics import Topic, Topics
from kstore.coordinator.writes_core import Write

type Entry = tuple[str, int, OffsetAndMetadata]

class AskedPartition(Protocol):
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    committed_metadata: str | None

class OffsetToCommit:
    topic: str
    partition: int
    offset: int
    leader_epoch: int
    metadata: str | None
    topic_id: bytes
    def __init__(
        self,
        topic: str,
        partition: int,
        offset: int,
        leader_epoch: int = -1,
        metadata: str | None = None,
        topic_id: bytes = ...,
    ) -> None: ...

class OffsetAndMetadata:
    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int
    log_offset: int
    topic_id: bytes
    def __init__(
        self,
        offset: int,
        leader_epoch: int,
        metadata: str,
        commit_timestamp_ms: int,
        expire_timestamp_ms: int = -1,
        log_offset: int = -1,
        topic_id: bytes = ...,
    ) -> None: ...

def offsets_to_commit(
    topic: str, topic_id: bytes, asked: Sequence[AskedPartition], existing: Container[int]
) -> list[OffsetToCommit]: ...
def commit_results(
    asked: Sequence[AskedPartition], existing: Container[int], codes: Iterator[int], skipped_code: int
) -> list[CommitResult]: ...
def new_entries(
    offsets: Iterable[OffsetToCommit],
    commit_timestamp_ms: int,
    expire_timestamp_ms: int,
    max_metadata_length: int,
) -> tuple[list[Entry], list[int]]: ...
def with_topic_ids(found: list[FetchedTopic], topics: Mapping[str, Topic]) -> list[FetchedTopicById]: ...

class GroupOffsetsCore:
    @property
    def committed(self) -> dict[str, dict[int, OffsetAndMetadata]]: ...
    @property
    def pending(self) -> dict[Write, list[Entry]]: ...
    @property
    def transactional(self) -> dict[int, dict[tuple[str, int], OffsetAndMetadata]]: ...
    def put(self, topic: str, partition: int, committed: OffsetAndMetadata) -> None: ...
    def put_transactional(self, producer_id: int, topic: str, partition: int, offset: OffsetAndMetadata) -> None: ...
    def put_written(self, entries: list[Entry], log_offset: int, producer_id: int | None) -> None: ...
    def end_transaction(self, producer_id: int, *, commit: bool) -> None: ...
    def valid(self, existing: Topics) -> dict[str, dict[int, OffsetAndMetadata]]: ...
    def fetch_all(self, existing: Topics, unstable: Collection[tuple[str, int]]) -> list[FetchedTopic]: ...
    def fetch(
        self, topics: Iterable[tuple[str, Iterable[int]]], existing: Topics, unstable: Collection[tuple[str, int]]
    ) -> list[FetchedTopic]: ...
