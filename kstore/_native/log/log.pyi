from abc import abstractmethod
from collections.abc import Buffer, Callable
from typing import Any

from kstore._native.batches.batch import RecordBatch
from kstore._native.log.flush import Scope
from kstore._native.log.producers import CompletedTxn
from kstore._native.log.recent_records import RecentRecords
from kstore._native.log.segment import SegmentCore
from kstore._native.storage.file_records import FileRecords, FileSlice
from kstore.errors import KafkaError, NotCachedError
from kstore.log.partition.append import CheckedBatch
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.segment.cold_ends import ColdEnds
from kstore.log.segment.segment import Segment
from kstore.log.segment.transaction_index import AbortedTxn

LOG_END: str
HIGH_WATERMARK: str
TXN_COMMITTED: str

def effective_min_isr(configured: int, replica_count: int) -> int: ...
def set_change_hook(hook: Callable[[LogCore], object] | None) -> None: ...

class LogAppendInfo:
    first_offset: int
    last_offset: int
    log_append_time: int
    log_start_offset: int
    size_in_bytes: int
    max_timestamp: int
    record_count: int
    is_duplicate: bool
    last_leader_epoch: int

class FetchData:
    offset: int
    records: FileSlice | bytes
    size: int
    segment_base_offset: int
    position: int
    first_entry_incomplete: bool
    aborted_transactions: list[AbortedTxn] | None
    is_old_segment: bool

class LogPosition:
    def set(self, offset: int, segment: SegmentCore | None, position: int) -> None: ...

class LogCore:
    synced_offset: int
    journal_start_offset: int
    journal_end_offset: int
    aborted_end_offset: int
    durable_segment: Segment | None
    durable_position: int
    def mark_durable(self, end_offset: int, segment: SegmentCore, position: int) -> None: ...
    @property
    def durable_offset(self) -> int: ...
    @property
    def settled_offset(self) -> int: ...
    @property
    def first_unstable_position(self) -> LogPosition: ...
    @property
    def last_stable_offset(self) -> int: ...
    @property
    def must_flush(self) -> bool: ...
    def note_change(self) -> None: ...
    def maybe_increment_high_watermark(self, offset: int) -> bool: ...
    def update_high_watermark(self, offset: int) -> int: ...
    def _update_first_unstable_offset(self) -> None: ...
    def reset_positions(self) -> None: ...
    @property
    def cold_file(self) -> FileRecords | ColdEnds | None: ...
    def check_end(self, now_ms: int) -> int: ...
    def check_append(self, batch: bytes | bytearray, now_ms: int) -> None: ...
    def note_cold_indexes(self, is_for_abort: bool = False) -> bool: ...
    def on_end_warmed(self) -> None: ...
    def append_as_leader(
        self,
        records: Buffer,
        position: int,
        size: int,
        *,
        leader_epoch: int,
        now_ms: int,
        origin: str = ...,
        previous_leader_may_hold_batches: bool = False,
        wait: bool = True,
        checked: CheckedBatch | None = None,
    ) -> LogAppendInfo: ...
    def append_as_follower(
        self, records: Buffer, position: int = 0, size: int = -1, *, leader_epoch: int, now_ms: int, wait: bool = True
    ) -> LogAppendInfo: ...
    def read(
        self,
        fetch_offset: int,
        max_bytes: int,
        upper_bound: str = ...,
        min_one_message: bool = True,
        wait: bool = True,
        recent: RecentRecords | None = None,
    ) -> FetchData: ...

    # The steps that `PartitionLog` in `log/partition/partition_log.py` adds. Each names the module of
    # that package that has its code.

    @abstractmethod
    def prepare_append(self, leader_epoch: int, first_offset: int, wait: bool = True) -> None:
        """Records the epoch of the next batch, and waits for the files that must be durable first (`flush.py`)."""

    @abstractmethod
    def roll_for(self, size: int, first_offset: int, now_ms: int) -> Segment:
        """Rolls to a new segment for `size` bytes (`rolling.py`)."""

    @abstractmethod
    def wrong_offset_error(self, batch: RecordBatch, next_offset: int, *, is_first: bool) -> KafkaError:
        """The error for a follower's batch that does not continue the log (`damage.py`)."""

    @abstractmethod
    def find_cold_ends(self, is_for_abort: bool = False) -> ColdEnds | None:
        """The files to read before a roll or an abort marker, or None if they are cached (`log_state.py`)."""

    @abstractmethod
    def index_abort(self, segment: Segment, completed: CompletedTxn) -> None:
        """Adds an aborted transaction to the transaction index (`log_state.py`)."""

    @abstractmethod
    def aborted_in(self, data: FetchData, wait: bool) -> list[AbortedTxn]:
        """The aborted transactions that a consumer needs for these records (`log_reader.py`)."""

    @abstractmethod
    def attach_read_warmup(self, error: NotCachedError, offset: int, *arguments: Any) -> None:
        """Tells `error` how a thread can bring this read into the page cache (`log_reader.py`)."""

    @abstractmethod
    def on_failed_read(self, offset: int, error: KafkaError) -> KafkaError:
        """Asks for a check of the segment, and returns the error for the reader (`damage.py`)."""

    @abstractmethod
    def check_gap(self, segment: Any, offset: int, found: Any, wait: bool) -> None:
        """Raises if damage may be the reason why a read finds no batch with `offset` (`damage.py`)."""

    @abstractmethod
    def _add_segments(self, job: FlushJob, *, closing: bool, is_awaited: bool) -> None:
        """Adds the files that are not durable to a flush. `flush.pyx` calls it (`flush.py`)."""

    @abstractmethod
    def _snapshot_at_end(self) -> int:
        """Writes a producer snapshot at the log end. `flush.pyx` calls it (`flush.py`)."""

    @abstractmethod
    def _begin_partial_flush(self, scope: Scope) -> FlushJob | None:
        """The job for a scope that leaves the recovery point as it is. `flush.pyx` calls it (`flush.py`)."""

    @abstractmethod
    def epoch_end_offset(self, leader_epoch: int) -> EpochEndOffset:
        """The largest epoch not above `leader_epoch`, and its end. `partition_core.pyx` calls it (`log_state.py`)."""

    @abstractmethod
    def maybe_increment_log_start_offset(self, offset: int) -> bool:
        """Raises the log start. `partition_core.pyx` calls it (`log_state.py`)."""
