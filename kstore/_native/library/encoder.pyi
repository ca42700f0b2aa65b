from typing import final

from kstore._native.batches.builder import BatchBuilder
from kstore.clock import Clock

NOT_BEFORE: str

def delayed_headers(headers: object, not_before: object, now_ms: int) -> list[tuple[str, str]]: ...
def bytes_of(name: str, data: object) -> bytes | None: ...

@final
class Encoder:
    def __init__(
        self, compression: int, level: int | None, message_type: type, warnings_given: set[str], clock: Clock
    ) -> None: ...
    def new_builder(self) -> BatchBuilder: ...
    def encode_all(self, messages: object, now_ms: int) -> BatchBuilder: ...
