from collections.abc import Buffer, Callable, Iterable
from typing import final

from kstore._native.checks.index_check import IndexCheck

@final
class Stretch:
    position: int
    end: int
    first_offset: int
    end_offset: int
    batches: int
    epoch: int

@final
class BatchCheck:
    next_offset: int
    gaps: int
    last_gap_offset: int
    complete_offset: int
    emptied_offset: int
    damaged_ranges: list[Stretch]
    runs: list[Stretch]
    aborts: list[tuple[int, int, int, int]]
    def __init__(
        self,
        base_offset: int,
        end_offset: int,
        report: Callable[[str, int], object],
        *,
        indexes: Iterable[IndexCheck] = (),
        epoch_starts: Iterable[int] = (),
        open_txns: dict[int, int] | None = None,
    ) -> None: ...
    def feed(self, data: Buffer, position: int, *, check_crc: bool = True) -> int: ...
    def skip(self, position: int, end: int) -> None: ...
