"""Readers of Avro's logical types that change no value. A value that its type cannot show keeps its base type.

fastavro's own readers round decimals, turn months into days, and fail the whole record for a far date. So schemas get
other names for these types.
"""

import struct
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import MAX_PREC, Context, Decimal
from functools import partial

from fastavro.read import LOGICAL_READERS

OWN_TYPE = "kstore"
FLOAT, DURATION = struct.Struct("<f"), struct.Struct("<III")
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
LOCAL_EPOCH = EPOCH.replace(tzinfo=None)
DAY, MILLISECOND, MICROSECOND = timedelta(days=1), timedelta(milliseconds=1), timedelta(microseconds=1)
EXACT = Context(prec=MAX_PREC)
# The limit for the scale and for the bytes of a decimal, because its text takes quadratic time.
MAX_DECIMAL_SIZE = 20_000

type Schema = Mapping[str, object]


def _shorten_float(value: float, *_schemas: Schema) -> float:
    """The number with the fewest digits that has the same 32 bits: 19.99 for 19.989999771118164."""
    for digits in range(6, 10):
        with suppress(OverflowError):
            if FLOAT.pack(short := float(f"{value:.{digits}g}")) == FLOAT.pack(value):
                return short
    return value


def read_decimal(data: bytes, schema: Schema, *_: Schema) -> str | bytes:
    """The precision does not count, because Kafka Connect declares 64 for any number."""
    scale = schema.get("scale", 0)
    if type(scale) is not int or not data or max(abs(scale), len(data)) > MAX_DECIMAL_SIZE:
        return data
    return f"{Decimal(int.from_bytes(data, signed=True)).scaleb(-scale, EXACT):f}"


def _read_moment(epoch: date, unit: timedelta, count: int, *_schemas: Schema) -> date | int:
    try:
        return epoch + count * unit
    except OverflowError:
        return count


def _read_time(unit: timedelta, count: int, *_schemas: Schema) -> time | int:
    return (EPOCH + count * unit).time() if 0 <= count < DAY // unit else count


def _read_duration(data: bytes, *_schemas: Schema) -> str | bytes:
    if len(data) != DURATION.size:
        return data
    months, days, milliseconds = DURATION.unpack(data)
    return f"P{months}M{days}DT{milliseconds / 1000:.3f}S"


READERS: dict[tuple[str, str], Callable[..., object]] = {
    # fastavro widens a float to a double. Only a logical type lets a reader tell the two apart.
    ("float", "short"): _shorten_float,
    ("bytes", "decimal"): read_decimal,
    ("fixed", "decimal"): read_decimal,
    ("fixed", "duration"): _read_duration,
    ("int", "date"): partial(_read_moment, EPOCH.date(), DAY),
    ("int", "time-millis"): partial(_read_time, MILLISECOND),
    ("long", "time-micros"): partial(_read_time, MICROSECOND),
    ("long", "timestamp-millis"): partial(_read_moment, EPOCH, MILLISECOND),
    ("long", "timestamp-micros"): partial(_read_moment, EPOCH, MICROSECOND),
    ("long", "local-timestamp-millis"): partial(_read_moment, LOCAL_EPOCH, MILLISECOND),
    ("long", "local-timestamp-micros"): partial(_read_moment, LOCAL_EPOCH, MICROSECOND),
}
LOGICAL_READERS.update({f"{base}-{OWN_TYPE}-{name}": read for (base, name), read in READERS.items()})


def with_own_types(schema: object) -> object:
    if isinstance(schema, list):
        return list(map(with_own_types, schema))
    if not isinstance(schema, dict):
        return with_own_types({"type": schema}) if schema == "float" else schema
    changed: dict[str, object] = {name: with_own_types(schema[name]) for name in ("items", "values") if name in schema}
    if "fields" in schema:
        # A reader needs no default, and fastavro would check it against the changed type.
        changed["fields"] = [{"name": each["name"], "type": with_own_types(each["type"])} for each in schema["fields"]]
    if logical_type := "short" if schema.get("type") == "float" else schema.get("logicalType"):
        changed["logicalType"] = f"{OWN_TYPE}-{logical_type}"
    return schema | changed
