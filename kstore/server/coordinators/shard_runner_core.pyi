from abc import abstractmethod
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from kstore.coordinator.writes import ProducerEpoch, Record
from kstore.coordinator.writes_core import Write
from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.server.coordinators.shard_runner import Decision

def send_responses(decision: Decision) -> int: ...

class ShardRunnerCore:
    topic_partition: TopicPartition
    leader_epoch: int
    is_gone: bool

    def decide(self, call: Callable[[Any, int], Decision]) -> None: ...
    def _apply(self, decision: Decision) -> int: ...
    def _batch(self, producer: ProducerEpoch | None, records: Iterable[Record], compression: int) -> bytearray: ...
    def _on_late_append(self) -> None: ...
    def _set_clock(self) -> int: ...
    def _set_timer(self) -> int: ...

    # The steps that `ShardRunner` in `shard_runner.py` adds:

    @abstractmethod
    def write_markers(self, markers: Sequence[Any]) -> None:
        """Takes the `markers` of a decision. Only the decisions of a transaction shard have them."""

    @abstractmethod
    def _share(self, write: Write) -> bool:
        """Adds the write to the shared batch. False if it has to be appended on its own."""

    @abstractmethod
    def _append_shared(self) -> None:
        """Appends the shared batch, if there is one."""

    @abstractmethod
    def _transaction_of(self, write: Write) -> object:
        """A value that changes when a transaction of the write's producer begins or ends in this log."""

    @abstractmethod
    def _check(self, write: Write, transaction: object) -> None:
        """Raises KafkaError if the write must not be appended, or if `_transaction_of` is no longer `transaction`."""

    @abstractmethod
    def _on_failed_write(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision:
        """Reports the failure to the shard."""

    @abstractmethod
    def _restart_timer(self, deadline_ms: int) -> None:
        """Replaces `_timer`, and sets `_timer_ms`."""
