from abc import abstractmethod
from collections.abc import Iterable
from typing import Any

from kstore._native.codec.produce_fetch import ProducePayload
from kstore.errors import KafkaError, KstoreError
from kstore.log.partition.append import CheckedBatch
from kstore.log.storage.log_dir import LogDir
from kstore.replica.partition import Partition
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.produce import SlowAppend
from kstore.server.handlers.produce_early_checks import EarlyChecks
from kstore.server.responses.leader_hints import NodeEndpoint
from kstore.server.transactions.addition import Addition
from kstore.server.transactions.verification import Verification

ADDITION_FROM: int

def is_transactional(buffer: bytearray, position: int, size: int) -> bool: ...
def check_compression(buffer: bytearray, position: int, size: int, version: int) -> None: ...

class ProduceHandler:
    context: Context
    def __init__(
        self,
        context: Context,
        *,
        operation_type: type[ProduceCore],
        internal_topics: Iterable[str],
        may_write: Grants,
        may_transact: Grants,
    ) -> None: ...
    def __call__(self, context: Context, request: Request) -> object: ...
    def has_lost_session(self, acks: int) -> bool: ...

class ProduceCore:
    handler: ProduceHandler
    request: Request
    payload: ProducePayload
    denials: dict[str, KafkaError] | None
    buffer: bytearray | Any
    addition: Addition | None
    congested_dir: LogDir | None
    unflushed: dict[Partition, int] | None
    @property
    def has_more_batches(self) -> bool: ...
    def flush_first(self) -> object: ...
    def plan_early_checks(self) -> EarlyChecks: ...
    def start(self) -> object: ...
    def append_all(self, refusal: KafkaError | None = None) -> list[SlowAppend] | None: ...
    def append(self, slot: int, now_ms: int, checked: CheckedBatch | None = None) -> None: ...
    def respond_or_wait(self) -> object: ...

    # The steps that `ProduceOperation` in `produce.py` adds:

    @abstractmethod
    def deny_unknown_id(self, topic_id: bytes) -> str:
        """Adds the topic to `denials`, under the name that it returns."""

    @abstractmethod
    def find_denials(self) -> dict[str, KafkaError]:
        """The errors of the topics that the client may not write to."""

    @abstractmethod
    def refuse(self, slot: int, error: KafkaError) -> object:
        """Fails a batch that is refused before its append."""

    @abstractmethod
    def check_order(self, partition: Partition, position: int, size: int) -> None:
        """Raises KafkaError if the batch would overtake a refused one (rule refused-batch-first)."""

    @abstractmethod
    def on_refusal(self, slot: int, partition: Partition | None, error: KafkaError) -> None:
        """Fails a batch whose append has failed."""

    @abstractmethod
    def refuse_all(self) -> object:
        """The response to a request that may append nothing."""

    @abstractmethod
    def start_after_checks(self) -> object:
        """Lets a thread run the early checks, and calls `start` afterwards. Returns PENDING."""

    @abstractmethod
    def wait_for_addition(self) -> bool:
        """Adds the partitions to the transaction. True if the request waits for that."""

    @abstractmethod
    def verify_transaction(self, partition: Partition, position: int, size: int) -> Verification | None:
        """Checks that the partition belongs to the producer's transaction (rule transaction-verification)."""

    @abstractmethod
    def defer(self, slot: int, partition: Partition, reason: KstoreError | Verification) -> SlowAppend:
        """Notes an append that has to wait, for `append_later`."""

    @abstractmethod
    def append_later(self, slow: list[SlowAppend]) -> object:
        """Makes the deferred appends when they can be made, and responds then."""

    @abstractmethod
    def hold_back(self) -> None:
        """Makes the next request of the connection wait for `congested_dir`, if there is one."""

    @abstractmethod
    def fail_partitions(self, errors: dict[Partition, KafkaError]) -> None:
        """Sets these errors for the batches that had none."""

    @abstractmethod
    def fail(self, error: Exception) -> None:
        """Ends a waiting request after an unexpected error."""

    @abstractmethod
    def fail_batch(self, slot: int, error: KafkaError) -> object:
        """Sets the error of a batch in the response."""

    @abstractmethod
    def add_leader_hints(self) -> list[NodeEndpoint]:
        """Names the current leaders of the partitions that this broker does not lead. Returns their endpoints."""
