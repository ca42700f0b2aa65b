from typing import TypeVar

from kstore._native.log.producers import ProducerStateCore

_Row = TypeVar("_Row", bound=tuple[int, ...])

def producer_rows(state: ProducerStateCore, row_type: type[_Row]) -> list[_Row]: ...
