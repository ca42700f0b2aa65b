from collections.abc import Callable
from typing import final

from kstore._native.batches.record import Record

class PositionsCore:
    def __init__(self, path: str) -> None: ...

@final
class FileLookup:
    def __init__(
        self,
        bases: list[int],
        paths_of: Callable[[int, str], object],
        is_settled: Callable[[int], bool],
        start_offset: int,
        checkpoint: str,
        checkpoint_ns: int,
    ) -> None: ...
    def release(self) -> None: ...
    def find(self, offset: int) -> Record | None: ...
