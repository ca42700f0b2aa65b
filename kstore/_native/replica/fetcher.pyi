"""fetcher.pyx has the documentation."""

from kstore._native.codec.follower_fetch import FetchedPartition, FollowerFetchRequest, FollowerFetchResponse
from kstore.model import TopicPartition
from kstore.replica.effects import Effect
from kstore.replica.partition import Partition

LOG_START_CHECK_MS: int
DISK_WAIT_MS: int

class FetchSession:
    def ask_again(self, key: TopicPartition) -> None: ...
    def on_error(self, error_code: int = -1) -> None: ...

class PartitionFetchState:
    leader_epoch: int
    offset: int
    delayed_until_ms: int
    lag: int
    needs_bounds: bool
    leader_start: int
    bounds_asked_ms: int
    reports_start: bool
    kept: FetchedPartition | None
    def __init__(self, leader_epoch: int, offset: int) -> None: ...

class FetcherCore:
    @property
    def has_long_wait(self) -> bool: ...
    @property
    def has_other_work(self) -> bool: ...
    def fetch_request(self, *, broker_epoch: int, monotonic_ms: int) -> FollowerFetchRequest | None: ...
    def on_fetch_response(
        self, response: FollowerFetchResponse, *, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]: ...
    def apply(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]: ...
