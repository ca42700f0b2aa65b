from collections.abc import Iterable

AVAILABLE: int
ACQUIRED: int
ACKNOWLEDGED: int
ARCHIVING: int
ARCHIVED: int
GAP: int
ACCEPT: int
RELEASE: int
REJECT: int
RENEW: int
NO_OWNER: int
UNLIMITED: int

class Change:
    first_offset: int
    last_offset: int
    state: int
    count: int
    cause: int
    owner: int
    until_ms: int
    def __init__(
        self,
        first_offset: int,
        last_offset: int,
        state: int,
        count: int = 0,
        cause: int = 0,
        owner: int = ...,
        until_ms: int = 0,
    ) -> None: ...

def merged(changes: Iterable[Change]) -> list[Change]: ...

class Deliveries:
    def __init__(
        self,
        start_offset: int,
        *,
        max_deliveries: int,
        lock_ms: int = ...,
        delays_ms: tuple[int, ...] = ...,
        max_unfinished: int = ...,
        max_distance: int = ...,
    ) -> None: ...
    @property
    def start_offset(self) -> int: ...
    @property
    def end_offset(self) -> int: ...
    def next_offset(self, now_ms: int, least: int = 0) -> int: ...
    def status_of(self, offset: int) -> Change | None: ...
    def owners(self) -> set[int]: ...
    def snapshot(self) -> list[Change]: ...
    def acquire(self, first_offset: int, last_offset: int, owner: int, now_ms: int) -> list[Change]: ...
    def acknowledge(
        self, first_offset: int, last_offset: int, kind: int, owner: int, now_ms: int, delay_ms: int = -1
    ) -> list[Change]: ...
    def expire(self, now_ms: int) -> list[Change]: ...
    def release_owners(self, owners: Iterable[int], now_ms: int) -> list[Change]: ...
    def apply(self, change: Change) -> None: ...
