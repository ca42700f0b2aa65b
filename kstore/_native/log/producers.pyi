from collections.abc import Mapping

class BatchMetadata:
    def __init__(self, last_sequence: int, last_offset: int, offset_delta: int, timestamp: int) -> None: ...
    @property
    def last_sequence(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def offset_delta(self) -> int: ...
    @property
    def timestamp(self) -> int: ...
    @property
    def first_sequence(self) -> int: ...
    @property
    def first_offset(self) -> int: ...

class ProducerEntry:
    producer_id: int
    epoch: int
    coordinator_epoch: int
    last_timestamp: int
    current_txn_first_offset: int
    last_marker_offset: int
    batches: tuple[BatchMetadata, ...]
    def __init__(
        self,
        producer_id: int,
        epoch: int = -1,
        coordinator_epoch: int = -1,
        last_timestamp: int = -1,
        current_txn_first_offset: int = -1,
    ) -> None: ...
    @property
    def last_sequence(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def last_offset_delta(self) -> int: ...
    def set_epoch(self, epoch: int) -> None: ...

class OpenTxn:
    producer_id: int
    first_offset: int
    last_offset: int
    segment_base_offset: int
    position: int
    def __init__(
        self, producer_id: int, first_offset: int, segment_base_offset: int = -1, position: int = -1
    ) -> None: ...
    def without_position(self) -> OpenTxn: ...

class CompletedTxn:
    producer_id: int
    first_offset: int
    last_offset: int
    is_aborted: bool

class ProducerStateCore:
    @property
    def producers(self) -> Mapping[int, ProducerEntry]: ...
    def put(self, entry: ProducerEntry) -> None: ...
    def remove(self, producer_id: int) -> None: ...
    def remove_all(self) -> None: ...
    def has_open_transaction(self, producer_id: int, epoch: int) -> bool: ...
    def find_duplicate(
        self, producer_id: int, epoch: int, first_sequence: int, last_sequence: int
    ) -> BatchMetadata | None: ...
    def check_data(
        self, producer_id: int, epoch: int, first_sequence: int, offset: int, check_sequence: bool, transactional: bool
    ) -> None: ...
    def check_marker(self, producer_id: int, epoch: int, coordinator_epoch: int, offset: int) -> None: ...
    def append_data(
        self,
        producer_id: int,
        epoch: int,
        last_sequence: int,
        first_offset: int,
        last_offset: int,
        timestamp: int,
        now_ms: int,
        transactional: bool,
        segment_base_offset: int = -1,
        position: int = -1,
    ) -> bool: ...
    def append_marker(
        self, producer_id: int, epoch: int, coordinator_epoch: int, offset: int, now_ms: int, *, aborted: bool
    ) -> CompletedTxn | None: ...
    def complete(self, completed: CompletedTxn) -> None: ...
    def first_unstable_txn(self) -> OpenTxn | None: ...
    def on_high_watermark(self, high_watermark: int) -> None: ...
