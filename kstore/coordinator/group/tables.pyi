from collections.abc import Callable
from typing import TypeVar

from kstore.coordinator.group.consumer.records import RecordKind

_Value = TypeVar("_Value")

def encode_key(record_type: int, group_id: bytes, name: bytes | None) -> bytes: ...
def encode_record(
    kind: RecordKind[_Value], group_id: str, name: str, value: _Value | None
) -> tuple[bytes, bytes | None]: ...

class RecordTableCore(dict[str, _Value]):
    kind: RecordKind[_Value]
    def __init__(self, kind: RecordKind[_Value], index: Callable[[str, _Value, int], None] | None = None) -> None: ...
    def put(self, name: str, value: _Value | None) -> None: ...
    def change(
        self,
        group_id: str,
        name: str,
        value: _Value | None,
        records: list[tuple[bytes, bytes | None]],
        undos: list[Callable[[], object]],
    ) -> None: ...
