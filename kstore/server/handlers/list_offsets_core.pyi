from abc import abstractmethod
from collections.abc import Callable, Mapping
from typing import Any

from kstore._native.codec.wire import Program
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.replica.partition import Partition
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Request
from kstore.server.context import Context

LEADER_EPOCH_FROM: int

class ListOffsetsCore:
    @property
    def context(self) -> Context: ...
    def __init__(
        self, context: Context, *, may_describe: Grants, end_type: type, topic_type: type, response_type: type
    ) -> None: ...
    def __call__(self, context: Context, request: Request) -> object: ...
    def ends_of(
        self, request: Request, asked: ListOffsetsRequest, topic: ListOffsetsRequest.ListOffsetsTopic
    ) -> tuple[list[Any], list[int]]: ...

    # The steps that `ListOffsetsHandler` in `list_offsets.py` adds:

    @abstractmethod
    def compile(self, version: int) -> tuple[Program, Program]:
        """Returns the programs of the request and of the response. Called once for each version."""

    @abstractmethod
    def search(
        self, request: Request, asked: ListOffsetsRequest, results: list[Any], repeated: set[tuple[str, int]]
    ) -> object:
        """Returns the response or PENDING. `results` has those of the first topics, which are complete."""

def repeated_partitions(topics: list[ListOffsetsRequest.ListOffsetsTopic]) -> set[tuple[str, int]]: ...
def find_ends[Row](
    of_topic: Mapping[int, Partition] | None,
    partitions: list[ListOffsetsRequest.ListOffsetsPartition],
    isolation_level: int,
    has_epochs: bool,
    row_type: Callable[[int, int, int], Row],
) -> tuple[list[Row | None], list[int]]: ...
