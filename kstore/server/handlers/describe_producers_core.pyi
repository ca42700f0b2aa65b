from collections.abc import Iterable
from typing import TypeVar

from kstore._native.log.producers import ProducerEntry, ProducerStateCore

_Row = TypeVar("_Row", bound=tuple[int, ...])

def few_producer_rows(state: ProducerStateCore, row_type: type[_Row], max_rows: int) -> list[_Row] | None: ...
def producer_rows(entries: Iterable[ProducerEntry], row_type: type[_Row]) -> list[_Row]: ...
