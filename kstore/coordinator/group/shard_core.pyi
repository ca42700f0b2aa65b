from abc import abstractmethod

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.decision_context import DecisionContext, ShardState
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.group.results import Decision
from kstore.coordinator.writes import Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import KafkaError

class GroupShardCore:
    state: ShardState
    is_loaded: bool
    failure: KafkaError | None
    wall_offset_ms: int
    def __init__(self, partition: int, state: ShardState) -> None: ...
    @property
    def partition(self) -> int: ...
    @property
    def next_deadline_ms(self) -> int | None: ...
    def commit_offsets(self, ticket: Ticket, request: CommitRequest, monotonic_ms: int) -> Decision: ...
    def on_committed(self, write: Write, *, base_offset: int, monotonic_ms: int) -> Decision: ...
    def on_append_failed(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision: ...
    def _decision(self, context: DecisionContext) -> Decision: ...
    def _check_group_id(self, group_id: str | None, may_be_empty: bool = False) -> int: ...
    def _check_loaded(self) -> int: ...

    # The steps that `GroupShard` in `shard.py` adds:

    @abstractmethod
    def _create_group(self, group_id: str, context: DecisionContext) -> ClassicGroup:
        """Adds an empty group to the state."""
