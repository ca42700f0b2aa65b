"""Messages to append: a value with an optional key, headers and timestamp."""

from collections.abc import Buffer, Iterable, Mapping
from typing import NamedTuple

from kstore.common.times import Time

type Data = Buffer | str | None
"""A key, a value, or the value of a header. A buffer, such as bytes, is stored as it is, a str is stored as UTF-8,
and None is stored as null."""
type Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]
"""The headers of a record, as a mapping or as (name, value) pairs. Use pairs if a name occurs more than once."""


class Message(NamedTuple):
    """A record that has no offset yet. Pass messages to `Log.extend` to give records keys, headers or timestamps."""

    value: Data
    """The value of the record."""
    key: Data = None
    """The key of the record. By default it has none."""
    headers: Headers = ()
    """The headers of the record. By default it has none."""
    timestamp_ms: Time | None = None
    """The timestamp of the record. The default is the time of the append."""


def pairs(headers: Headers) -> list[tuple[str, Data]]:
    """Headers as a list of pairs, in the same order."""
    return list(headers.items() if isinstance(headers, Mapping) else headers)
