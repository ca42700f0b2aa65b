import datetime as dt
from collections.abc import Sequence
from typing import Any, Final, final

ABORT_MARKER: Final = 0
COMMIT_MARKER: Final = 1

@final
class Record:
    """A record that was read from a log. Headers are (name, value) pairs, and a null key or value is None."""

    def __init__(
        self,
        offset: int,
        timestamp: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[tuple[str, bytes | None]] = (),
    ) -> None: ...
    @property
    def offset(self) -> int:
        """The offset of the record in its log."""

    @property
    def timestamp(self) -> int:
        """The timestamp in milliseconds since the Unix epoch, or -1 if the record has none."""

    @property
    def timestamp_ms(self) -> int:
        """Alias of `timestamp`, with the name that the append methods use."""

    @property
    def datetime(self) -> dt.datetime | None:
        """The timestamp as a datetime in UTC, or None if the record has no timestamp."""

    def json(self, **options: object) -> Any:
        """Decodes the value with `json.loads`, passing it the `options`. Returns None for a null value, and raises
        JSONDecodeError if the value is not JSON.
        """

    @property
    def key(self) -> bytes | None:
        """The key, or None if the record has none."""

    @property
    def value(self) -> bytes | None:
        """The value, or None for a null value. In a compacted log, a null value deletes the key."""

    @property
    def headers(self) -> Sequence[tuple[str, bytes | None]]:
        """The headers as (name, value) pairs, in the order in which they were written."""

def parse_control_record(record: Record) -> tuple[int, int]: ...
