"""produce.pyx has the documentation."""

from collections.abc import Container
from typing import Any

from typing_extensions import Buffer

from kstore._native.codec.produce_fetch import ProducePayload, ProduceResult
from kstore._native.network.connection import Request
from kstore.errors import KafkaError
from kstore.log.partition.append import CheckedBatch
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.context import Context

ADDITION_FROM: int

def is_transactional(buffer: bytearray, position: int, size: int) -> bool: ...
def check_compression(buffer: bytearray, position: int, size: int, version: int) -> None: ...

class ProduceHandler:
    context: Context
    def __init__(
        self, context: Context, *, operation_type: type[ProduceCore], internal_topics: Container[str]
    ) -> None: ...
    def __call__(self, context: Context, request: Request) -> object: ...
    def has_lost_session(self, acks: int) -> bool: ...

class ProduceCore:
    handler: ProduceHandler
    request: Request
    payload: ProducePayload
    denials: dict[str, KafkaError] | None
    buffer: bytearray | Any
    addition_error: KafkaError | None
    topics: list[tuple[str, list[ProduceResult]]]
    has_failed: bool
    uncommitted: dict[TopicPartition, object]
    unflushed: dict[Partition, int] | None
    def append_all(self) -> list[Any]: ...
    def append(
        self,
        partition: Partition,
        buffer: Buffer,
        position: int,
        size: int,
        now_ms: int,
        checked: CheckedBatch | None = None,
    ) -> ProduceResult: ...
    def respond_or_wait(self, has_waited: bool) -> object: ...
