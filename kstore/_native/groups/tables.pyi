from collections.abc import Callable
from typing import Any, TypeVar

_Value = TypeVar("_Value")

def encode_key(record_type: int, group_id: bytes, name: bytes | None) -> bytes: ...
def encode_record(kind: Any, group_id: str, name: str, value: object) -> tuple[bytes, bytes | None]: ...

class TableCore(dict[str, _Value]):
    kind: Any
    def __init__(self, kind: tuple[object, ...], index: Callable[[str, _Value, int], None] | None = None) -> None: ...
    def put(self, name: str, value: _Value | None) -> None: ...
    def change(
        self,
        group_id: str,
        name: str,
        value: _Value | None,
        records: list[tuple[bytes, bytes | None]],
        undos: list[Callable[[], object]],
    ) -> None: ...
