from abc import abstractmethod
from collections.abc import Sequence
from typing import NamedTuple

from kstore._native.codec.wire import Program
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.results import ErrorCodes
from kstore.coordinator.group.rows import CommitResult
from kstore.errors import KafkaError
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Handler, Request
from kstore.server.context import Context

type AskedTopic = OffsetCommitRequest.OffsetCommitRequestTopic | TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic

class TopicResult(NamedTuple):
    name: str
    topic_id: bytes
    partitions: list[CommitResult]

class OffsetCommitCore(Handler):
    def __init__(self, context: Context, *, may_read_group: Grants, may_read_topic: Grants) -> None: ...
    @property
    def context(self) -> Context: ...

    # The steps that `OffsetCommitHandler` in `offset_commit.py` adds:

    @abstractmethod
    def compile(self, version: int) -> tuple[Program, Program]:
        """The programs of the request and of the response."""

    @abstractmethod
    def find_denials(self, request: Request, asked: OffsetCommitRequest) -> dict[str, KafkaError]:
        """The error of each topic whose offsets the client may not commit. The denials are logged."""

class CheckedOffsets:
    def __init__(self, context: Context, topics: Sequence[AskedTopic], denials: dict[str, KafkaError]) -> None: ...
    @property
    def offsets(self) -> list[OffsetToCommit]: ...
    def results(self, outcome: ErrorCodes | KafkaError) -> list[TopicResult]: ...

def name_topics(context: Context, topics: Sequence[AskedTopic]) -> int: ...
def skipped_code(topic: str | None, denials: dict[str, KafkaError]) -> int: ...
