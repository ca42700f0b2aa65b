"""Avro as plain JSON: unions without a wrapper, times in ISO 8601, decimals as text, and bytes in base64."""

import json
import struct
from base64 import b64encode
from collections.abc import Iterable
from contextlib import suppress
from datetime import date, time
from decimal import Decimal
from io import BytesIO

from fastavro import parse_schema, schemaless_reader
from fastavro.read import LOGICAL_READERS

from kstore.cli.values.framing import ReadPayload

FLOAT = struct.Struct("<f")
# fastavro widens a float to a double. Only a logical type lets a reader tell the two apart.
SHORT_FLOAT = {"type": "float", "logicalType": "kstore-short"}


def _shorten_float(value: float, *_schemas: object) -> float:
    """The number with the fewest digits that has the same 32 bits: 19.99 for 19.989999771118164."""
    for digits in range(6, 10):
        with suppress(OverflowError):
            if FLOAT.pack(short := float(f"{value:.{digits}g}")) == FLOAT.pack(value):
                return short
    return value


LOGICAL_READERS["{type}-{logicalType}".format(**SHORT_FLOAT)] = _shorten_float


def _mark_floats(schema: object) -> object:
    if isinstance(schema, list):
        return list(map(_mark_floats, schema))
    if not isinstance(schema, dict):
        return SHORT_FLOAT if schema == "float" else schema
    if schema.get("type") == "float":
        return SHORT_FLOAT
    if "fields" in schema:
        # A reader needs no default, and fastavro would check it against the changed type.
        fields = [{"name": each["name"], "type": _mark_floats(each["type"])} for each in schema["fields"]]
        return schema | {"fields": fields}
    return schema | {name: _mark_floats(schema[name]) for name in ("items", "values") if name in schema}


def _as_text(value: object) -> str:
    if isinstance(value, bytes):
        return b64encode(value).decode()
    if isinstance(value, Decimal):
        return f"{value:f}"
    return value.isoformat() if isinstance(value, date | time) else str(value)


_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_as_text).encode


def avro_reader(schema: str, references: Iterable[str]) -> ReadPayload:
    """Each of `references` needs only earlier ones."""
    named: dict[str, object] = {}
    for each in references:
        parse_schema(_mark_floats(json.loads(each)), named)
    declared = _mark_floats(json.loads(schema))
    if declared in ("bytes", {"type": "bytes"}):
        return _encode  # the serializers write such a value without its length
    # fastavro keeps the named types only in a record, and would parse any other schema again for each value.
    parsed = parse_schema(
        {"type": "record", "name": "_Payload", "fields": [{"name": "value", "type": declared}]}, named
    )

    def read(payload: bytes) -> str:
        stream = BytesIO(payload)
        try:
            value = schemaless_reader(stream, parsed)["value"]
        except EOFError:
            raise ValueError("the bytes end too early") from None
        if stream.tell() < len(payload):
            raise ValueError(f"only {stream.tell()} of {len(payload)} bytes belong to it")
        try:
            return _encode(value)
        except ValueError:  # JSON has no NaN and no Infinity, so they become text
            return _encode(json.loads(json.dumps(value, default=_as_text), parse_constant=str))

    return read
