from collections.abc import Iterable

from kstore._native.log.producers import ProducerEntry, ProducerStateCore

def few_producer_rows[Row: tuple[int, ...]](
    state: ProducerStateCore, row_type: type[Row], max_rows: int
) -> list[Row] | None: ...
def producer_rows[Row: tuple[int, ...]](entries: Iterable[ProducerEntry], row_type: type[Row]) -> list[Row]: ...
