"""Records as tests write and read them, and the bytes of Python values."""

import dataclasses
import json
from collections.abc import Iterable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from typing import Any, NamedTuple, cast
from uuid import UUID

from kstore._native.batches.record import Record
from kstore.common.times import timestamp_ms_of
from kstore.embedded.message import Message

# These are stored as their text, and within JSON as a string.
TEXT_TYPES = date | time | Decimal | UUID


class TopicRecord(NamedTuple):
    """A record that a test writes, expects or has read.

    In a record that was read, all fields are set. Its key, value and header values are bytes or None, and its headers
    are a list of pairs.
    """

    value: Any
    """The value of the record."""
    key: Any = None
    """The key of the record, or None if it has none."""
    headers: Mapping[str, Any] | Iterable[tuple[str, Any]] | None = None
    """The headers, as a mapping or as (name, value) pairs."""
    timestamp_ms: int | None = None
    """The timestamp in milliseconds since the Unix epoch."""
    partition: int | None = None
    """The partition of the record. If it is None, `fill` chooses one."""
    offset: int | None = None
    """The offset of a record that was read."""

    def json(self) -> Any:
        """Decodes the value as JSON."""
        return json.loads(self.value)


def as_records(items: Iterable[object]) -> list[TopicRecord]:
    """Wraps each bare value in a record. Raises TypeError for a single value, whose parts would become records."""
    if isinstance(items, str | bytes | bytearray | Mapping | TopicRecord | Message):
        raise TypeError(f"expected a list of values or records, not the single {type(items).__name__} {items!r:.60}")
    return [_as_record(item) for item in items]


def _as_record(item: object) -> TopicRecord:
    if isinstance(item, Message | Record):
        timestamp_ms = None if item.timestamp_ms is None else timestamp_ms_of("timestamp_ms", item.timestamp_ms)
        return TopicRecord(item.value, item.key, item.headers or None, timestamp_ms)
    if isinstance(item, TopicRecord) and isinstance(item.headers, Iterable) and not isinstance(item.headers, Mapping):
        item = item._replace(headers=list(item.headers))  # an iterator can be read only once
    if isinstance(item, TopicRecord) and isinstance(moment := cast("object", item.timestamp_ms), datetime):
        return item._replace(timestamp_ms=timestamp_ms_of("timestamp_ms", moment))
    return item if isinstance(item, TopicRecord) else TopicRecord(item)


def json_form(value: object) -> object:
    """The JSON for a type that the module json does not know. Raises TypeError."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Decimal | UUID):
        return str(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def is_json(value: object) -> bool:
    """True if the value is stored as JSON."""
    return not isinstance(value, str | bytes | bytearray | memoryview | None | TEXT_TYPES)


def to_bytes(value: Any) -> bytes | None:
    """Bytes and None stay, text becomes UTF-8, anything else JSON. Raises TypeError."""
    if value is None:
        return None
    if is_json(value):
        value = json.dumps(value, ensure_ascii=False, default=json_form)
    elif isinstance(value, TEXT_TYPES):
        value = json_form(value)
    return value.encode() if isinstance(value, str) else bytes(value)


def header_pairs(record: TopicRecord) -> list[tuple[str, Any]]:
    return list(record.headers.items() if isinstance(record.headers, Mapping) else record.headers or ())


def header_bytes(record: TopicRecord) -> list[tuple[str, bytes | None]]:
    return [(name, to_bytes(value)) for name, value in header_pairs(record)]
