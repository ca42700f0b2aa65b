from collections.abc import Callable, Iterator
from typing import final

class IndexCheck:
    def __init__(
        self, entries: Iterator[tuple[int, ...]], base_offset: int, report: Callable[[str], object]
    ) -> None: ...
    @property
    def count(self) -> int: ...
    def end(self, end_offset: int, end_position: int) -> None: ...

@final
class OffsetIndexCheck(IndexCheck): ...

@final
class TimeIndexCheck(IndexCheck):
    @property
    def is_complete(self) -> bool: ...
