from typing import NamedTuple, final

PAGE_BYTES: int
LEADER_EPOCH: int
START_OFFSET: int
FLUSHED_OFFSET: int
NAMED_OFFSET: int
HAS_FAILED: int
KEPT_MS: int
KEPT_BASE_OFFSET: int
KEPT_SIZE: int
KEPT_START_OFFSET: int
HAS_SEVERAL_OPTIONS: int

class LogEnd(NamedTuple):
    base_offset: int
    size: int
    offset: int

@final
class SharedPage:
    def __init__(self, path: str) -> None: ...
    @property
    def end(self) -> LogEnd: ...
    @property
    def end_offset(self) -> int: ...
    @property
    def is_changing(self) -> bool: ...
    def settled_offset(self) -> int: ...
    def begin_change(self) -> None: ...
    def publish(self, base_offset: int, size: int, offset: int) -> None: ...
    def __getitem__(self, number: int) -> int: ...
    def __setitem__(self, number: int, value: int) -> None: ...
    def raise_to(self, number: int, value: int) -> None: ...
