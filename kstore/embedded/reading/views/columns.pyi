from collections.abc import Callable, Iterator
from typing import final

import pyarrow as pa

from kstore.embedded.reading.piece import Piece

@final
class Columns:
    @property
    def rows(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    @property
    def batches_with_gil(self) -> int: ...
    @property
    def is_full(self) -> bool: ...
    @property
    def header_count(self) -> int: ...
    def finish(self) -> dict[str, list[pa.Buffer | None]]: ...

def decode(
    pieces: Iterator[tuple[int, Piece]], expected_rows: int, max_bytes: int, allocate: Callable[[int], pa.Buffer]
) -> Iterator[Columns]: ...
