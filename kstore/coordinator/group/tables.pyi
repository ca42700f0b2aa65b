from collections.abc import Callable

from kstore.coordinator.group.consumer.records import RecordKind

def encode_key(record_type: int, group_id: bytes, name: bytes | None) -> bytes: ...
def encode_record[Value](
    kind: RecordKind[Value], group_id: str, name: str, value: Value | None
) -> tuple[bytes, bytes | None]: ...

class RecordTableCore[Value](dict[str, Value]):
    kind: RecordKind[Value]
    def __init__(self, kind: RecordKind[Value], index: Callable[[str, Value, int], None] | None = None) -> None: ...
    def put(self, name: str, value: Value | None) -> None: ...
    def change(
        self,
        group_id: str,
        name: str,
        value: Value | None,
        records: list[tuple[bytes, bytes | None]],
        undos: list[Callable[[], object]],
    ) -> None: ...
