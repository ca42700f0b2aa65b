from abc import abstractmethod
from collections.abc import Buffer

from kstore._native.log.log import LogAppendInfo
from kstore.errors import KafkaError
from kstore.log.partition.append import CheckedBatch
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.replica.effects import Effect
from kstore.replica.leader import Leader
from kstore.server.remote.archive import Archive

class ArchiveCore:
    start_offset: int
    start_epoch: int
    holds_clients: bool
    checks_appends: bool

    # The steps that `Archive` adds:
    @abstractmethod
    def check_append(self, producer_id: int) -> None:
        """Raises KafkaStorageError if the batch has to wait for the manifest. -1 stands for any producer."""

class PartitionCore:
    archive: Archive | None
    full_replicas: frozenset[int] | None
    @property
    def start_offset(self) -> int: ...
    def append_as_leader(
        self,
        buffer: Buffer,
        position: int,
        size: int,
        *,
        required_acks: int,
        now_ms: int,
        wait: bool = True,
        checked: CheckedBatch | None = None,
        origin: str = ...,
    ) -> tuple[LogAppendInfo, tuple[Effect, ...]]: ...
    def on_flush(self) -> tuple[Effect, ...]: ...
    def end_term(self) -> None: ...
    def has_committed(self, since_epoch: int, end_offset: int) -> bool: ...
    def check_epoch(self, current_leader_epoch: int) -> None: ...
    def check_can_read(self, current_leader_epoch: int, *, leader_only: bool) -> None: ...
    def require_leader(self, current_leader_epoch: int) -> Leader: ...
    def last_fetchable_offset(self, isolation_level: int) -> int: ...
    def is_end_known(self) -> bool: ...
    def epoch_end_offset(self, epoch: int, current_leader_epoch: int, replica_id: int = -1) -> EpochEndOffset: ...
    def diverging_epoch(self, fetch_offset: int, last_fetched_epoch: int) -> EpochEndOffset | None: ...

    # The steps that `Partition` in `partition.py` adds:

    @abstractmethod
    def restart_log_for(self, error: KafkaError, leader_start_offset: int, now_ms: int) -> bool:
        """True if the append that has raised `error` can be repeated."""

    @abstractmethod
    def require_space(self, leader: Leader) -> None:
        """Raises KafkaStorageError if a full disk, here or on a follower, allows no records of producers."""
