from abc import abstractmethod

from kstore._native.codec.produce_fetch import FetchPayload, FetchResult
from kstore._native.log.log import FetchData
from kstore._native.storage.file_records import FileSlice
from kstore.errors import KafkaError, OffsetOutOfRangeError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.replica.partition import Partition
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.fetch import CopyReads, ReplicaSelector, TailReads
from kstore.server.responses.leader_hints import NodeEndpoint
from kstore.server.waiting.fetch_session_core import FetchPartition

class FetchHandlerCore:
    def __init__(self, context: Context, *, may_read: Grants, may_follow: Grants, cluster_name: str) -> None: ...
    @property
    def context(self) -> Context: ...
    def __call__(self, context: Context, request: Request) -> object: ...

    # The steps that `FetchHandler` in `fetch.py` adds:

    @abstractmethod
    def refuse_unless_broker(self, request: Request, payload: FetchPayload) -> object:
        """The response to a fetch that names a replica but comes from no broker, else None."""

    @abstractmethod
    def authorize(self, request: Request, wanted: FetchPartition) -> None:
        """Raises the error for a client that has no Read on the topic, unless it needs none."""

    @abstractmethod
    def missing_error(self, wanted: FetchPartition) -> KafkaError:
        """The error for a partition that is not on this broker."""

    @abstractmethod
    def error_result(self, wanted: FetchPartition, error: KafkaError) -> FetchResult:
        """The result of a partition that could not be read."""

    @abstractmethod
    def refuse_if_replaced(self, partition: Partition, error: OffsetOutOfRangeError) -> None:
        """Raises NotLeaderOrFollowerError in place of `error` if another broker may be the leader."""

    @abstractmethod
    def add_leader_hints(
        self, request: Request, failures: list[tuple[str | None, list[FetchResult]]]
    ) -> list[NodeEndpoint]:
        """Names the current leaders in the results that were sent to a wrong one. Returns their endpoints."""

    @abstractmethod
    def fail(self, request: Request, error: Exception) -> None:
        """Ends a waiting request after an unexpected error."""

    @abstractmethod
    def respond_when_cached(self, fetch: Fetch, max_wait_ms: int) -> object:
        """Lets a thread read the missing data into the page cache. Returns PENDING."""

    @abstractmethod
    def archived_result(
        self,
        request: Request,
        partition: Partition,
        wanted: FetchPartition,
        max_bytes: int,
        min_one_batch: bool,
        lists_aborted: bool,
    ) -> FetchResult:
        """The result for a consumer whose offset may be in remote storage."""

    @abstractmethod
    def intact_records(
        self, log: PartitionLog, data: FetchData, end_offset: int, is_cut: bool, is_first: bool, wait: bool
    ) -> FileSlice | bytes:
        """The part of a read that a consumer may get, if its records are not fresh."""

    @abstractmethod
    def has_archived_result(self, request: Request, partition: Partition, wanted: FetchPartition) -> bool:
        """True if such a consumer need not wait any longer."""

    @abstractmethod
    def confirmed_offset(self, request: Request, partition: Partition, wanted: FetchPartition) -> int:
        """The high watermark for a diverged consumer that names a log start, as another broker's cleaner does."""

    @abstractmethod
    def is_log_end_query(self, request: Request, partitions: list[FetchPartition]) -> bool:
        """True if the controller asks for the last epochs of logs, which has no quota."""

    @abstractmethod
    def is_throttled(self, partition: Partition, replica_id: int) -> bool:
        """True if the quota for reassigned replicas holds this follower back."""

    @abstractmethod
    def count_for_throttle(self, partition: Partition, replica_id: int, size: int) -> None:
        """Counts sent bytes for that quota."""

    @abstractmethod
    def selector_for(self, request: Request, payload: FetchPayload) -> ReplicaSelector | CopyReads | TailReads | None:
        """The selector of a replica for a consumer that names its rack, if there is one."""

class Fetch:
    @property
    def request(self) -> Request: ...
    @property
    def uncached(self) -> list[Warmup | None] | None: ...
    def read(self, wait: bool) -> None: ...
    def respond_or_wait(self, max_wait_ms: int) -> object: ...
    def end(self) -> None: ...
