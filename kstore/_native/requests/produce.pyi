from abc import abstractmethod
from collections.abc import Container
from typing import Any

from typing_extensions import Buffer

from kstore._native.codec.produce_fetch import ProducePayload, ProduceResult
from kstore._native.network.connection import Request
from kstore.errors import KafkaError, KstoreError
from kstore.log.partition.append import CheckedBatch
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.context import Context
from kstore.server.handlers.produce import SlowAppend
from kstore.server.responses.leader_hints import NodeEndpoint
from kstore.server.transactions.verification import Verification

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
    congested_dir: LogDir | None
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

    # The steps that `ProduceOperation` in `server/handlers/produce.py` adds:

    @abstractmethod
    def deny_unknown_id(self, topic_id: bytes) -> str:
        """Adds the topic to `denials`, under the name that it returns."""

    @abstractmethod
    def refuse(self, topic: str, index: int, position: int, size: int, error: KafkaError) -> ProduceResult:
        """The result of a batch that is refused before its append."""

    @abstractmethod
    def check_order(self, partition: Partition, position: int, size: int) -> None:
        """Raises KafkaError if the batch would overtake a refused one (rule refused-batch-first)."""

    @abstractmethod
    def on_refusal(
        self, topic: str, index: int, partition: Partition | None, position: int, size: int, error: KafkaError
    ) -> ProduceResult:
        """The result of a batch whose append has failed."""

    @abstractmethod
    def refuse_all(self) -> object:
        """The response to a request that may append nothing."""

    @abstractmethod
    def wait_for_addition(self) -> bool:
        """Adds the partitions to the transaction. True if the request waits for that."""

    @abstractmethod
    def verify_transaction(self, partition: Partition, position: int, size: int) -> Verification | None:
        """Checks that the partition belongs to the producer's transaction (rule transaction-verification)."""

    @abstractmethod
    def defer(
        self,
        partition: Partition,
        results: list[ProduceResult],
        position: int,
        size: int,
        reason: KstoreError | Verification,
    ) -> SlowAppend:
        """Notes an append that has to wait, for `append_later`."""

    @abstractmethod
    def append_later(self, slow: list[SlowAppend]) -> object:
        """Makes the deferred appends when they can be made, and responds then."""

    @abstractmethod
    def hold_back(self) -> None:
        """Makes the next request of the connection wait for `congested_dir`, if there is one."""

    @abstractmethod
    def flush_first(self) -> object:
        """Flushes the appended records, as `flush.messages` asks, and responds then."""

    @abstractmethod
    def fail(self, error: Exception) -> None:
        """Ends a waiting request after an unexpected error."""

    @abstractmethod
    def fail_partitions(self, errors: dict[TopicPartition, KafkaError]) -> None:
        """Sets these errors in the results that had none."""

    @abstractmethod
    def add_leader_hints(self) -> list[NodeEndpoint]:
        """Names the current leaders of the partitions that this broker does not lead. Returns their endpoints."""
