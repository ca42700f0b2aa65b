"""Messages to append: a value with an optional key, headers and timestamp."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from kstore.times import Time

if TYPE_CHECKING:
    from typing_extensions import Buffer
else:
    Buffer = bytes | bytearray | memoryview

# A key, a value, or the value of a header. A str is stored as UTF-8.
Data: TypeAlias = Buffer | str | None
Headers: TypeAlias = Mapping[str, Data] | Iterable[tuple[str, Data]]


class Message(NamedTuple):
    """A record without an offset. The default timestamp is the time of the append."""

    value: Data
    key: Data = None
    headers: Headers = ()
    timestamp_ms: Time | None = None


def pairs(headers: Headers) -> list[tuple[str, Data]]:
    """Headers as a list of pairs, in the same order."""
    return list(headers.items() if isinstance(headers, Mapping) else headers)
