from collections.abc import Callable, Mapping
from typing import TypeVar

from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.replica.partition import Partition

_Row = TypeVar("_Row")

def repeated_partitions(topics: list[ListOffsetsRequest.ListOffsetsTopic]) -> set[tuple[str, int]]: ...
def find_ends(
    of_topic: Mapping[int, Partition] | None,
    partitions: list[ListOffsetsRequest.ListOffsetsPartition],
    isolation_level: int,
    has_epochs: bool,
    row_type: Callable[[int, int, int], _Row],
) -> tuple[list[_Row | None], list[int]]: ...
