from abc import abstractmethod
from collections.abc import Iterable
from contextlib import AbstractContextManager
from enum import IntFlag

from kstore._native.codec.follower_fetch import FetchedPartition, FollowerFetchRequest, FollowerFetchResponse
from kstore.errors import KafkaError
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.model import TopicPartition
from kstore.replica.backlog import Backlog
from kstore.replica.partition import Partition
from kstore.replica.suspicions import Suspicion

LOG_START_CHECK_MS: int
DISK_WAIT_MS: int

class Need(IntFlag):
    BOUNDS = ...
    ANSWER = ...
    SYNC = ...
    FLUSH = ...
    PAUSE = ...
    STORE = ...

class FollowerSession:
    def ask_again(self, key: TopicPartition) -> None: ...
    def on_error(self, error_code: int = -1) -> None: ...

class PartitionFetchState:
    leader_epoch: int
    offset: int
    delayed_until_ms: int
    lag: int
    leader_start: int
    bounds_asked_ms: int
    reports_start: bool
    backlog: Backlog | None
    is_copying: bool
    requested: object | None
    kept: FetchedPartition | None
    suspicion: Suspicion | None
    cleared_offset: int
    last_truncation: tuple[EpochEndOffset, int] | None
    @property
    def topic_partition(self) -> TopicPartition: ...
    @property
    def needs(self) -> int: ...
    @property
    def is_changed(self) -> bool: ...
    def __init__(self, topic_partition: TopicPartition, leader_epoch: int, offset: int) -> None: ...

class FetcherCore:
    @property
    def has_long_wait(self) -> bool: ...
    @property
    def has_added_partitions(self) -> bool: ...
    def check_invariants(self) -> None: ...
    def require(self, state: PartitionFetchState, need: Need) -> None: ...
    def satisfy(self, state: PartitionFetchState, need: Need) -> None: ...
    def waiting_for(self, need: Need, *, take: bool = False) -> list[PartitionFetchState]: ...
    def partitions_of(self, states: Iterable[PartitionFetchState]) -> list[Partition]: ...
    def take(self, need: Need) -> list[Partition]: ...
    def take_unflushed(self) -> dict[Partition, int]: ...
    def end_hold(self, partition: Partition) -> PartitionFetchState | None: ...
    def on_flushed(self, partition: Partition, error: KafkaError | None, monotonic_ms: int) -> int: ...
    def take_disk_work(self, need: Need) -> list[Partition]: ...
    def hold(self, partitions: list[Partition]) -> list[Partition]: ...
    def has_other_work(self) -> bool: ...
    def mark_changed(self, state: PartitionFetchState) -> None: ...
    def drop_state(self, topic_partition: TopicPartition) -> None: ...
    def fetch_request(self, *, broker_epoch: int, monotonic_ms: int) -> FollowerFetchRequest | None: ...
    def on_fetch_response(
        self, response: FollowerFetchResponse, *, now_ms: int, monotonic_ms: int
    ) -> list[Partition]: ...
    def apply(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int, monotonic_ms: int
    ) -> bool: ...

    # The steps that `Fetcher` in `fetcher.py` adds:

    @abstractmethod
    def stays_behind(self, partition: Partition, state: PartitionFetchState) -> bool:
        """True if this replica, whose disk is full, copies no records now."""

    @abstractmethod
    def loan_for_copy(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition
    ) -> AbstractContextManager[object] | None:
        """The loan with which a full disk takes these records, or None if they are to be left out."""

    @abstractmethod
    def on_full_disk(self, state: PartitionFetchState, monotonic_ms: int) -> None:
        """Asks for the leader's log start now and then, for a replica that stays behind."""

    @abstractmethod
    def is_throttled(self, partition: Partition, lag: int, monotonic_ms: int) -> bool:
        """True if the quota for reassigned replicas holds this partition back."""

    @abstractmethod
    def on_congestion(self, partition: Partition, state: PartitionFetchState, size: int) -> None:
        """Counts an append to a disk that is too slow."""

    @abstractmethod
    def count_for_throttle(self, partition: Partition, lag: int, size: int, monotonic_ms: int) -> None:
        """Counts fetched bytes for that quota."""

    @abstractmethod
    def on_flush_error(
        self, partition: Partition, state: PartitionFetchState, error: KafkaError, monotonic_ms: int
    ) -> None:
        """The flush of a partition has failed."""

    @abstractmethod
    def on_fetch_error(self, error_code: int, monotonic_ms: int) -> None:
        """Handles the error of a whole response."""

    @abstractmethod
    def on_partition_error(
        self, partition: Partition, state: PartitionFetchState, error_code: int, monotonic_ms: int
    ) -> None:
        """Handles the error of one partition in a response."""

    @abstractmethod
    def on_odd_batch(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, monotonic_ms: int
    ) -> int:
        """Returns how many bytes may be appended of records that begin with an odd batch."""

    @abstractmethod
    def on_useless_records(self, partition: Partition, state: PartitionFetchState, monotonic_ms: int) -> None:
        """Handles records whose first batch is torn, or of a later epoch than the request."""

    @abstractmethod
    def on_append_error(
        self,
        partition: Partition,
        state: PartitionFetchState,
        data: FetchedPartition,
        error: Exception,
        monotonic_ms: int,
    ) -> None:
        """Handles records that the log has refused."""

    @abstractmethod
    def truncate(self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int) -> None:
        """Truncates a log that has diverged from the leader's (rule truncate-on-fetch)."""

    @abstractmethod
    def restart_at(self, partition: Partition, state: PartitionFetchState, offset: int, now_ms: int) -> None:
        """Empties a log that the leader cannot compare with its own (rule no-unchecked-records)."""

    @abstractmethod
    def before_copy(self, partition: Partition, data: FetchedPartition, now_ms: int) -> None:
        """Prepares an empty log or an unfinished copy for the response, or raises (rule one-source)."""

    @abstractmethod
    def after_copy(self, partition: Partition, state: PartitionFetchState) -> None:
        """Updates `is_copying`, and has a copy flushed that has reached its end."""
