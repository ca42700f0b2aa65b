"""A record as one line of JSON, which `kstore produce --json` takes back.

A decoded key or value keeps its bytes beside it, because its text cannot restore them. A checksum shows whether
someone has edited the text, so that the bytes no longer match it:

    {..., "value": {"id": 7}, "value_base64": "AAAAAAEO", "value_format": "avro", "value_checksum": "crc-6f1a20c4"}
"""

import json
from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING
from zlib import crc32

from kstore.cli.terminal.output import encode_json, without_terminal_controls
from kstore.cli.values.decoder import PARTS, Content
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore._native.batches.record import Record

type Decode = Callable[[Record, str], Content | None]

# The ends of the names of the fields that say how a key or value was decoded.
DETAILS = ("format", "schema_id", "error")
DETAIL_FIELDS = tuple(f"{part}_{name}" for part in PARTS for name in DETAILS)
CHECKSUM_FIELDS = tuple(f"{part}_checksum" for part in PARTS)


def _number(text: str) -> int | float:
    return int(number) if (number := float(text)).is_integer() else number


_parse = json.JSONDecoder(parse_float=_number).decode
_encode_sorted = json.JSONEncoder(sort_keys=True).encode


def checksum_of(text: str, *, is_json: bool) -> str:
    """It stays the same if a tool such as jq only reformats JSON. The prefix keeps a spreadsheet from changing it."""
    if is_json:
        with suppress(ValueError, RecursionError):
            text = _encode_sorted(_parse(text))
    return f"crc-{crc32(text.encode(errors='surrogatepass')):08x}"


def details_of(content: Content | None) -> tuple[str | int | None, ...]:
    """In the order of DETAILS."""
    return (None, None, None) if content is None else (content.form, content.schema_id, content.error)


def header_rows(record: Record) -> list[JsonObject]:
    return [put_bytes({"key": name}, "value", value) for name, value in record.headers]


def export_line(partition: int, record: Record, decode: Decode | None) -> str:
    timestamp = record.timestamp if record.timestamp >= 0 else None
    return json_line({"partition": partition, "offset": record.offset, "timestamp": timestamp}, record, decode)


def json_line(row: JsonObject, record: Record, decode: Decode | None) -> str:
    """Adds the key, the value and the headers to `row`."""
    if decode is None:
        put_bytes(row, "key", record.key)
        put_bytes(row, "value", record.value)
        row["headers"] = header_rows(record)
        return f"{encode_json(row)}\n"
    key, value = (_content_members(part, decode(record, part)) for part in PARTS)
    return f'{{{_members(row)},{key},{value},"headers":{encode_json(header_rows(record))}}}\n'


def _members(row: JsonObject) -> str:
    return encode_json(row)[1:-1]


def _content_members(part: str, content: Content | None) -> str:
    """Decoded JSON is inserted as text, so that its numbers keep their digits."""
    details = {f"{part}_{name}": each for name, each in zip(DETAILS, details_of(content), strict=True) if each}
    if content is None or content.form is None:
        return _members(put_bytes({}, part, content.data if content else None) | details)
    text = without_terminal_controls(content.text) if content.is_json else encode_json(content.text)
    details[f"{part}_checksum"] = checksum_of(content.text, is_json=content.is_json)
    return f'"{part}":{text},' + _members({f"{part}_base64": b64encode(content.data).decode(), **details})


def put_bytes(row: JsonObject, name: str, value: bytes | None) -> JsonObject:
    if value is None:
        row[name] = None
        return row
    try:
        row[name] = str(value, "utf-8")
    except UnicodeDecodeError:
        row[name + "_base64"] = b64encode(value).decode()
    return row
