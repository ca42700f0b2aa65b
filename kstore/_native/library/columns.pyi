from collections.abc import Callable, Iterator
from typing import final

import pyarrow as pa

from kstore._native.library.portion import Portion

@final
class Columns:
    @property
    def rows(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    @property
    def header_count(self) -> int: ...
    def finish(self) -> dict[str, list[pa.Buffer | None]]: ...

def decode(portion: Portion, max_bytes: int, allocate: Callable[[int], pa.Buffer]) -> Iterator[Columns]: ...
