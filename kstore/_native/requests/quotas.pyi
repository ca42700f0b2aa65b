"""quotas.pyx has the documentation."""

from kstore.clock import Clock

MAX_COUNTERS: int
MAX_CLIENT_ID_LENGTH: int
KEPT_MS: int

class Limit:
    @property
    def bytes_per_second(self) -> float: ...

class ByteCounter:
    @property
    def limit(self) -> Limit: ...
    @property
    def throttled_ms(self) -> int:
        """The sum of all delays."""

    def add(self, size: int) -> None: ...
    def delay_ms(self, planned_bytes: int) -> int: ...
    def measure(self, monotonic_ms: int) -> float: ...

class ByteQuotas:
    def __init__(self, clock: Clock, *, windows: int, window_ms: int) -> None: ...
    @property
    def is_enabled(self) -> bool:
        """True if any entity has a quota."""

    def set_limit(self, principal: str | None, client_id: str | None, bytes_per_second: float) -> None:
        """Sets the quota of an entity. None is the default, and "" a part that the entity does not have.

        A rate that is not above 0 limits nothing. Kafka with ZooKeeper stores such rates, and treats them so.
        """

    def remove_limit(self, principal: str | None, client_id: str | None) -> None: ...
    def find_counter(self, principal: str, client_id: str | None) -> ByteCounter | None: ...
    def active_counters(self) -> dict[tuple[str, str], ByteCounter]:
        """The counters whose quota still exists, by principal and client id. A part is "" if all its names share it."""
