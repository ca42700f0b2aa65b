from collections.abc import Buffer, Iterable, Sequence
from typing import final

from kstore._native.batches.record import Record

type Headers = Sequence[tuple[str | Buffer, Buffer | None]]

@final
class BatchBuilder:
    def __init__(
        self,
        *,
        base_offset: int = 0,
        compression: int = 0,
        level: int | None = None,
        timestamp_type: int = 0,
        log_append_time: int = -1,
        producer_id: int = -1,
        producer_epoch: int = -1,
        base_sequence: int = -1,
        partition_leader_epoch: int = -1,
        is_transactional: bool = False,
        is_control: bool = False,
        delete_horizon_ms: int | None = None,
    ) -> None: ...
    def append(self, timestamp: int, key: Buffer | None, value: Buffer | None, headers: Headers = ()) -> None: ...
    def append_with_offset(
        self, offset: int, timestamp: int, key: Buffer | None, value: Buffer | None, headers: Headers = ()
    ) -> None: ...
    def extend_pairs(self, timestamp: int, pairs: Iterable[tuple[bytes, bytes | None]]) -> None: ...
    def extend(self, records: Iterable[Record | tuple[object, ...]]) -> None: ...
    def override_last_offset(self, last_offset: int) -> None: ...
    @property
    def count(self) -> int: ...
    @property
    def estimated_size(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    @property
    def max_timestamp(self) -> int: ...
    def build(self) -> bytearray: ...

def finish_packed(batch: bytearray, compression: int) -> bytearray: ...
def empty_batch(
    *,
    base_offset: int,
    last_offset: int,
    timestamp: int = -1,
    timestamp_type: int = 0,
    producer_id: int = -1,
    producer_epoch: int = -1,
    base_sequence: int = -1,
    partition_leader_epoch: int = -1,
    is_transactional: bool = False,
    is_control: bool = False,
) -> bytearray: ...
def control_batch(
    control_type: int,
    *,
    base_offset: int = 0,
    timestamp: int,
    producer_id: int,
    producer_epoch: int,
    coordinator_epoch: int = 0,
    partition_leader_epoch: int = -1,
) -> bytearray: ...
