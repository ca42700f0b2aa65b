"""log.pyx has the documentation."""

from collections.abc import Callable

from typing_extensions import Buffer

from kstore._native.log.recent_records import RecentRecords
from kstore._native.log.segment import SegmentCore
from kstore._native.storage.file_records import FileSlice
from kstore.log.partition.append import CheckedBatch
from kstore.log.segment.transaction_index import AbortedTxn

LOG_END: str
HIGH_WATERMARK: str
TXN_COMMITTED: str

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
    @property
    def first_unstable_position(self) -> LogPosition: ...
    @property
    def last_stable_offset(self) -> int: ...
    @property
    def must_flush(self) -> bool: ...
    def maybe_increment_high_watermark(self, offset: int) -> bool: ...
    def update_high_watermark(self, offset: int) -> int: ...
    def reset_positions(self) -> None: ...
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
