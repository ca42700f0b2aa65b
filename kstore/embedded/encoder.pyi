from collections.abc import Callable
from typing import final

from kstore._native.batches.builder import BatchBuilder
from kstore.clock import Clock

NOT_BEFORE: str

def delayed_headers(headers: object, not_before: object, now_ms: int) -> list[tuple[str, str]]: ...
def bytes_of(name: str, data: object) -> bytes | None: ...

@final
class Encoder:
    retention_ms: Callable[[], int] | None
    def __init__(
        self, compression: int, level: int | None, message_type: type, warnings_given: set[str], clock: Clock
    ) -> None: ...
    @property
    def compression(self) -> int: ...
    def new_builder(self) -> BatchBuilder: ...
    def encode_all(self, messages: object, now_ms: int) -> BatchBuilder: ...
