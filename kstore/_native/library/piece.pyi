from collections.abc import Callable, Iterator
from typing import Self, final

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record

def piece_of(buffer: bytes, offset: int, until: int, file_position: int = 0) -> Piece: ...

@final
class Piece:
    since_ms: int
    last_ms: int
    is_visible: Callable[[RecordBatch], bool] | None
    on_batch: Callable[[RecordBatch], object] | None

    @property
    def next_offset(self) -> int: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> Record: ...
    def has_record_at(self, offset: int) -> bool: ...
    def batches(self, only_transactional: bool = False) -> Iterator[RecordBatch]: ...
