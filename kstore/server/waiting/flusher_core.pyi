from abc import abstractmethod
from collections.abc import Callable, Sequence

from kstore.errors import KafkaError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.partition.partition_log import PartitionLog
from kstore.replica.partition import Partition
from kstore.server.durations import Durations

class FlushRequest: ...

class FlusherCore:
    durations: Durations

    def is_syncing(self, log: PartitionLog) -> bool: ...
    def flush_all(
        self,
        end_offsets: dict[Partition, int],
        on_done: Callable[[dict[Partition, KafkaError]], object],
        *,
        on_each: Callable[[Partition, KafkaError | None], object] | None = None,
        is_direct: bool = False,
    ) -> None: ...
    def begin_syncs(self, logs: Sequence[LogState]) -> list[tuple[PartitionLog, FlushJob]]: ...
    def on_flushed(self, jobs: list[tuple[PartitionLog, FlushJob]], failure: BaseException | None) -> int: ...
    def _continue(self, waiters: list[tuple[FlushRequest, Partition]], ended: list[FlushRequest]) -> int: ...

    # The steps that `Flusher` in `flusher.py` adds:

    @abstractmethod
    def _exception_of(self, failure: BaseException) -> Exception:
        """The failure of a disk thread as an ordinary exception."""

    @abstractmethod
    def _kafka_error(self, log: PartitionLog, error: Exception) -> KafkaError:
        """The error of a failed flush for the client."""
