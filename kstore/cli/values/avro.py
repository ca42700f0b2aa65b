"""Avro as plain JSON: unions without a wrapper, times in ISO 8601, decimals as text, and bytes in base64."""

import json
from base64 import b64encode
from collections.abc import Iterable
from datetime import date, time
from io import BytesIO

from fastavro import parse_schema, schemaless_reader

from kstore.cli.values.avro_types import read_decimal, with_own_types
from kstore.cli.values.framing import ReadPayload


def _as_text(value: object) -> str:
    if isinstance(value, bytes):
        return b64encode(value).decode()
    return value.isoformat() if isinstance(value, date | time) else str(value)


_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_as_text).encode


def avro_reader(schema: str, references: Iterable[str]) -> ReadPayload:
    """Each of `references` needs only earlier ones."""
    named: dict[str, object] = {}
    for each in references:
        parse_schema(with_own_types(json.loads(each)), named)
    # The serializers write a value of the type bytes without its length.
    match declared := json.loads(schema):
        case {"type": "bytes", "logicalType": "decimal"}:
            return lambda payload: _encode(read_decimal(payload, declared))
        case "bytes" | {"type": "bytes"}:
            return _encode
    # fastavro keeps the named types only in a record, and would parse any other schema again for each value.
    parsed = parse_schema(
        {"type": "record", "name": "_Payload", "fields": [{"name": "value", "type": with_own_types(declared)}]}, named
    )

    def read(payload: bytes) -> str:
        stream = BytesIO(payload)
        try:
            value = schemaless_reader(stream, parsed, handle_unicode_errors="backslashreplace")["value"]
        except EOFError:
            raise ValueError("the bytes end too early") from None
        if stream.tell() < len(payload):
            raise ValueError(f"only {stream.tell()} of {len(payload)} bytes belong to it")
        try:
            return _encode(value)
        except ValueError:  # JSON has no NaN and no Infinity, so they become text
            return _encode(json.loads(json.dumps(value, default=_as_text), parse_constant=str))

    return read
