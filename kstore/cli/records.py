"""Records as JSON. `kstore consume --json` prints them and `kstore produce --json` reads them.

    {"topic": "orders", "partition": 0, "offset": 5, "timestamp": 1700000000000, "key": "k", "value": "text",
     "headers": [{"key": "h", "value": "1"}]}

Bytes that are not UTF-8 are in `key_base64` and `value_base64`, also in headers. null is null.
"""

import binascii
import json
from base64 import b64decode
from typing import NamedTuple

from kstore.cli.errors import UsageError
from kstore.model import JsonObject

FIELDS = {"topic", "partition", "offset", "timestamp", "timestamp_type", "headers"}
LAST_PARTITION, LAST_TIMESTAMP = 2**31 - 1, 2**63 - 1
BYTES = {"key", "value", "key_base64", "value_base64"}


class RecordToSend(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    partition: int | None = None
    timestamp: int | None = None


def parse_record(line: str, where: str) -> RecordToSend:
    """Parses a record to produce. `topic`, `offset` and `timestamp_type` are ignored. Raises UsageError that begins
    with `where`."""
    try:
        row = json.loads(line)
        if not isinstance(row, dict):
            raise ValueError('a record must be an object such as {"key": "k", "value": "v"}')
        for name in row:
            if name not in FIELDS | BYTES:
                raise ValueError(f"'{name}' is not a field of a record: {', '.join(sorted(FIELDS | BYTES))}")
        headers = row.get("headers") or []
        if not isinstance(headers, list):
            raise ValueError("headers must be a list of objects")
        return RecordToSend(
            parse_bytes(row, "key"),
            parse_bytes(row, "value"),
            [(parse_name(header), parse_bytes(header, "value")) for header in headers],
            parse_number(row, "partition", LAST_PARTITION),
            parse_number(row, "timestamp", LAST_TIMESTAMP),
        )
    except UnicodeEncodeError as error:
        raise UsageError(f"{where}: {error.object!r} is not valid UTF-8 text") from None
    except RecursionError:
        raise UsageError(f"{where}: is nested too deeply") from None
    except json.JSONDecodeError as error:
        is_part = line.lstrip()[:1] in ("[", "{") and not line.rstrip().endswith(("]", "}"))
        hint = "; put each record on its own line, without a list" if is_part else ""
        raise UsageError(f"{where}: {error}{hint}") from None
    except ValueError as error:
        raise UsageError(f"{where}: {error}") from None


def parse_name(header: object) -> str:
    if not isinstance(header, dict) or not isinstance(header.get("key"), str):
        raise ValueError('a header must be an object such as {"key": "h", "value": "1"}')
    name: str = header["key"]
    name.encode()  # refuse invalid UTF-8 here, because it crashes the client library
    return name


def parse_bytes(row: JsonObject, name: str) -> bytes | None:
    encoded = row.get(f"{name}_base64")
    text = row.get(name)
    if encoded is not None:
        if text is not None:
            raise ValueError(f"give {name} or {name}_base64, not both")
        try:
            return b64decode(encoded, validate=True)
        except (binascii.Error, TypeError, ValueError) as error:
            raise ValueError(f"{name}_base64: {error}") from None
    if text is None:
        return None
    if not isinstance(text, str):
        raise ValueError(f"{name} must be a string or null; encode other JSON as a string")
    return text.encode()


def parse_number(row: JsonObject, name: str, last: int) -> int | None:
    value = row.get(name)
    if value is None:
        return None
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= last:
        raise ValueError(f"{name} must be a number from 0 to {last}")
    return value
