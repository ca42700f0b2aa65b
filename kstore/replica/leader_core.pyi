from abc import abstractmethod
from collections.abc import Mapping

from kstore.model import TopicPartition
from kstore.replica.effects import Effect
from kstore.replica.isr import IsrState

NEVER_MS: int
NO_BROKER_EPOCH: int
HANDOVER_MS: int
FAILED_LEADER_MS: int

class HighWatermarkAdvanced:
    def __init__(self, topic_partition: TopicPartition, high_watermark: int) -> None: ...
    @property
    def topic_partition(self) -> TopicPartition: ...
    @property
    def high_watermark(self) -> int: ...

class FollowerTraffic:
    @property
    def bytes_out(self) -> int: ...

class ReplicaState:
    end_offset: int
    broker_epoch: int
    log_start_offset: int
    end_at_last_fetch: int
    last_fetch_ms: int
    previous_fetch_ms: int
    last_caught_up_ms: int
    def __init__(self, replica_id: int, last_term: ReplicaState | None = None) -> None: ...
    def start_epoch(self, *, end_offset: int, is_in_sync: bool, is_new_leader: bool, monotonic_ms: int) -> None: ...
    def is_caught_up(self, leader_end: int, lag_ms: int, monotonic_ms: int) -> bool: ...

class LeaderCore:
    replicas: tuple[int, ...]
    followers: Mapping[int, ReplicaState]
    isr_state: IsrState
    elected_monotonic_ms: int
    replaces_failed_leader: bool
    def previous_leader_may_hold_batches(self, is_transactional: bool) -> bool: ...
    def advance_high_watermark(self) -> tuple[Effect, ...]: ...
    def exclude_from_min_isr(self, copying: frozenset[int]) -> None: ...
    def min_isr(self) -> int: ...
    def has_min_isr(self) -> bool: ...
    def check_replica(
        self, replica_id: int, broker_epoch: int = -1, *, current_leader_epoch: int = -1
    ) -> ReplicaState: ...
    def on_follower_fetch(
        self,
        replica_id: int,
        offset: int,
        *,
        log_start_offset: int,
        leader_end: int,
        broker_epoch: int,
        monotonic_ms: int,
    ) -> tuple[Effect, ...]: ...

    # The steps that `Leader` in `leader.py` adds:

    @abstractmethod
    def _maybe_expand_isr(self, replica_id: int) -> tuple[Effect, ...]:
        """Proposes to add a follower that has caught up (rule isr-expansion)."""
