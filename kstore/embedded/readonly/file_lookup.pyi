from collections.abc import Callable
from typing import final

from kstore._native.batches.record import Record
from kstore.embedded.reading.lookup import Place

class PositionsCore:
    def __init__(self, path: str) -> None: ...

class Keeper:
    def release(self) -> None: ...

@final
class FileTimes(Keeper):
    def __init__(self, is_settled: Callable[[int], bool]) -> None: ...
    def add(self, path: str) -> None: ...
    def add_zeros(self, position: int) -> None: ...
    def are_unchanged(self) -> bool: ...

@final
class FileLookup(Keeper):
    def __init__(
        self,
        bases: list[int],
        paths_of: Callable[[int, str], object],
        is_settled: Callable[[int], bool],
        start_offset: int,
        checkpoint: str,
        checkpoint_ns: int,
    ) -> None: ...
    def find(self, offset: int, place: Place | None = None) -> Record | None: ...
