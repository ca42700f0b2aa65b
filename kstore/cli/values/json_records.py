"""Records as JSON. `kstore consume --json` prints them and `kstore produce --json` reads them.

    {"topic": "orders", "partition": 0, "offset": 5, "timestamp": 1700000000000, "key": "k", "value": "text",
     "headers": [{"key": "h", "value": "1"}]}

Bytes that are not UTF-8 are in `key_base64` and `value_base64`, also in headers. null is null. A key or value
that is other JSON than a string is written as that JSON. The output of `kcat -J` is read too, and so are the
downloads of Confluent's tools and of Kafka UI.
"""

import binascii
import json
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache
from typing import NamedTuple

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.places import parse_time_ms
from kstore.cli.values.decoder import HEX, TEXT
from kstore.cli.values.json_lines import CHECKSUM_FIELDS, DETAIL_FIELDS, checksum_of
from kstore.model import LONG_MAX, JsonObject

FIELDS = {"topic", "partition", "offset", "timestamp", "timestamp_type", "headers"}
LAST_PARTITION, LAST_TIMESTAMP = 2**31 - 1, LONG_MAX
BYTES = {"key", "value", "key_base64", "value_base64"}
ALL_FIELDS = {*FIELDS, *BYTES, *DETAIL_FIELDS, *CHECKSUM_FIELDS}
LIST_HINT = "; put each record on its own line, without a list, or add --input-format json"
HEADER_FIELDS = {"key", "value", "value_base64"}
# These stand for the fields of other tools that mean nothing here, and for those that mark a record as incomplete.
IGNORED, INCOMPLETE = "(ignored)", "(incomplete)"
# The fields of kcat and of Confluent's tools, in lower case and without underscores -> ours.
OTHER_FIELDS = {
    **{name.replace("_", ""): name for name in ALL_FIELDS},
    "payload": "value",
    "ts": "timestamp",
    "tstype": "timestamp_type",
    "partitionid": "partition",
    **dict.fromkeys(("broker", "confluentindex"), IGNORED),
    **dict.fromkeys(("exceededfields", "keydecodingerror", "valuedecodingerror"), INCOMPLETE),
}
# Kafka UI writes these in each row. It leaves out a Key or a Value that is null.
KAFKA_UI_FIELDS = {"Offset", "Partition", "Headers", "Timestamp"}
# Besides its value, each row of an export has one name of each of these groups.
EXPORTED_FIELDS = (("partition",), ("offset",), ("timestamp",), ("key", "key_base64"))
VALUE_FIELDS = ("value", "value_base64")
# A row with so many of the six parts of an exported record is probably an edited export.
TYPICAL_PARTS = 4
# A timestamp in this range is in 1970 as milliseconds, and between 2001 and 2286 as seconds.
SECONDS = range(10**9, 10**10)
FIRST_MICROSECONDS = 10**15


class Fraction(str):
    """A number of the input with its own digits, which a float could change."""


DECODER = json.JSONDecoder(parse_float=Fraction)
_encode_scalar = json.JSONEncoder(ensure_ascii=False).encode


class RecordToSend(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    partition: int | None = None
    timestamp: int | None = None
    # Remarks on a line that is valid, but probably not meant so.
    warnings: tuple[str, ...] = ()


def parse_record(line: str, where: object) -> RecordToSend:
    """Parses a record to produce. `topic`, `offset` and `timestamp_type` are ignored. Raises UsageError that begins
    with `where`."""
    with naming_errors(where):
        try:
            return record_to_send(DECODER.decode(line))
        except json.JSONDecodeError as error:
            is_part = line.lstrip()[:1] in ("[", "{") and not line.rstrip().endswith(("]", "}"))
            raise ValueError(f"{error}{LIST_HINT if is_part else ''}") from None


def record_to_send(row: object) -> RecordToSend:
    """Raises ValueError."""
    if not isinstance(row, dict):
        hint = LIST_HINT if isinstance(row, list) else ""
        raise ValueError('a record must be an object such as {"key": "k", "value": "v"}' + hint)
    if not row.keys() <= ALL_FIELDS:
        row = with_own_names(row)
    record = RecordToSend(
        parse_bytes(row, "key"),
        parse_bytes(row, "value"),
        parse_headers(row.get("headers") or []),
        parse_number(row, "partition", LAST_PARTITION),
        parse_timestamp(row),
        tuple(warnings_of(row)),
    )
    if record.value is None and "value" not in row:
        raise ValueError('the record has no "value"; for a tombstone, which deletes its key, write "value": null')
    return record


@lru_cache(16)
def own_names(names: tuple[str, ...]) -> dict[str, str | None]:
    """Our name for each field, or None. Cached, because most rows of a file have the same fields."""
    found = {name: OTHER_FIELDS.get(name.strip().lower().replace("_", "")) for name in names}
    if "partition_id" in names and "metadata" in names:  # Confluent's extension for VS Code names the formats there.
        found["metadata"] = IGNORED
    return found


def has_record_fields(names: tuple[str, ...]) -> bool:
    own = own_names(names).values()
    return None not in own and any(name in own for name in VALUE_FIELDS)


def is_export(row: Mapping[str, object]) -> bool:
    """True for the fields of a record that kstore or another tool has saved. An added row may have no place."""
    place = _place_fields(tuple(row))
    return bool(place) and all(str(row[name] or 0).strip().isdecimal() for name in place)


@lru_cache(16)
def _place_fields(names: tuple[str, ...]) -> list[str]:
    """The names of the partition and the offset, or none if these are not the fields of an export."""
    own = own_names(names)
    has_all = all(any(name in own.values() for name in part) for part in EXPORTED_FIELDS) and has_record_fields(names)
    return (
        [name for name in names if own[name] in ("partition", "offset")] if has_all or _is_from_kafka_ui(names) else []
    )


def _is_from_kafka_ui(names: tuple[str, ...]) -> bool:
    return set(names) - {"Key", "Value"} == KAFKA_UI_FIELDS


def resembles_export(names: tuple[str, ...]) -> bool:
    """True even if a column or two were added, renamed or removed."""
    found = set(own_names(names).values())
    return sum(not found.isdisjoint(part) for part in (*EXPORTED_FIELDS, VALUE_FIELDS, ("headers",))) >= TYPICAL_PARTS


@contextmanager
def naming_errors(where: object) -> Iterator[None]:
    try:
        yield
    except UnicodeEncodeError as error:
        raise UsageError(f"{where}: {error.object!r} is not valid UTF-8 text") from None
    except RecursionError:
        raise UsageError(f"{where}: is nested too deeply") from None
    except ValueError as error:
        raise UsageError(f"{where}: {error}") from None


def with_own_names(row: JsonObject) -> JsonObject:
    """The fields of a record as another tool has saved them. Raises ValueError."""
    names, own = tuple(row), dict[str, object]()
    for given, name in own_names(names).items():
        if name is None:
            raise ValueError(f"'{given}' is not a field of a record: {', '.join(sorted(FIELDS | BYTES))}")
        if name in own:
            raise ValueError(f"give {' or '.join(each for each in names if own_names(names)[each] == name)}, not both")
        if name == INCOMPLETE and _has_mark(row[given]):
            raise ValueError(f"the download lacks a part of this record: {given} is {json_text(row[given]):.60}")
        if name not in (IGNORED, INCOMPLETE):
            own[name] = row[given]
    return {"value": None} | own if _is_from_kafka_ui(names) else own


def _has_mark(content: object) -> bool:
    """False for an empty field, and for one such as {"key": false, "value": false}. A cell of CSV has it as text."""
    if isinstance(content, str):
        with suppress(ValueError):
            content = DECODER.decode(content)
    return any(content.values()) if isinstance(content, dict) else bool(content)


def warnings_of(row: JsonObject) -> Iterator[str]:
    for name in ("key", "value"):
        if row.get(f"{name}_format") and row.get(f"{name}_base64") and not row.get(f"{name}_checksum"):
            yield f'"{name}" was decoded, so the original bytes in "{name}_base64" are written'
    if (timestamp := row.get("timestamp")) is not None and parse_timestamp(row) is None:
        yield "a timestamp of -1 counts as missing, so the record gets the current time"
    elif isinstance(timestamp, int) and timestamp in SECONDS:
        yield "the timestamp looks like seconds; as milliseconds it is in 1970"
    elif isinstance(timestamp, int) and timestamp >= FIRST_MICROSECONDS:
        yield "the timestamp looks like microseconds; as milliseconds it is so far ahead that it stops retention"


def json_text(value: object) -> str:
    """Compact JSON, with the digits of the input."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{json_text(key)}:{json_text(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(json_text, value)) + "]"
    return value if isinstance(value, Fraction) else _encode_scalar(value)


def parse_headers(headers: object) -> list[tuple[str, bytes | None]]:
    """kcat prints them as one list of names and values, and Kafka UI as an object."""
    if isinstance(headers, list) and headers and isinstance(headers[0], str):
        if len(headers) % 2:
            raise ValueError("the headers of kcat must have a value for each name")
        headers = [{"key": key, "value": value} for key, value in zip(headers[::2], headers[1::2], strict=True)]
    if isinstance(headers, dict):
        headers = [{"key": key, "value": value} for key, value in headers.items()]
    if not isinstance(headers, list):
        raise ValueError(f'headers must be a list of objects, or an object such as {{"h": "1"}}, not {headers!r:.60}')
    return [
        (parse_name(each), parse_bytes(each, "stringValue" if _is_from_confluent(each) else "value"))
        for each in headers
    ]


def _is_from_confluent(header: JsonObject) -> bool:
    return header.keys() == {"key", "stringValue"}


def parse_timestamp(row: JsonObject) -> int | None:
    """Kafka writes -1 for a missing time, and some clients write times before 1970."""
    text = row.get("timestamp")
    if type(text) is int and text < 0:
        return None if text == -1 else text
    if type(text) is not str:
        return parse_number(row, "timestamp", LAST_TIMESTAMP)
    # Digits alone could be read as a date, too.
    if not text.isdecimal() and (timestamp_ms := parse_time_ms(text.strip())) is not None and timestamp_ms >= 0:
        return timestamp_ms
    raise ValueError(f"timestamp must be a number, or a time since 1970 such as 2024-05-01T12:00:00Z, not {text!r:.60}")


def parse_name(header: object) -> str:
    if not isinstance(header, dict) or not isinstance(header.get("key"), str):
        raise ValueError('a header must be an object such as {"key": "h", "value": "1"}')
    if (unknown := header.keys() - HEADER_FIELDS) and not _is_from_confluent(header):
        raise ValueError(f"'{min(unknown)}' is not a field of a header: {', '.join(sorted(HEADER_FIELDS))}")
    name: str = header["key"]
    name.encode()  # refuse invalid UTF-8 here, because it crashes the client library
    return name


def parse_bytes(row: JsonObject, name: str) -> bytes | None:
    encoded = row.get(f"{name}_base64")
    text = row.get(name)
    if encoded is not None:
        if row.get(f"{name}_format"):
            refuse_edited(row, name)
        elif text is not None:
            raise ValueError(f"give {name} or {name}_base64, not both")
        try:
            return b64decode(encoded, validate=True)
        except (binascii.Error, TypeError, ValueError) as error:
            raise ValueError(f"{name}_base64: {error}") from None
    if text is None:
        return None
    return (text if isinstance(text, str) else json_text(text)).encode()


def refuse_edited(row: JsonObject, name: str) -> None:
    """The original bytes of a decoded key or value would undo an edit, such as a redaction. Raises ValueError."""
    decoded, checksum = row.get(name), row.get(f"{name}_checksum")
    is_json = row[f"{name}_format"] not in (TEXT, HEX)
    # A cell of CSV holds JSON as text, and is None if it is empty.
    texts = [json_text(decoded) if is_json else str(decoded or ""), *([decoded] if isinstance(decoded, str) else ())]
    if checksum and not any(checksum_of(text, is_json=is_json) == checksum for text in texts):
        raise ValueError(
            f'"{name}" was changed after it was decoded, and kstore cannot encode it. To write it as plain text, remove'
            f' "{name}_base64". To write the original bytes, remove "{name}_checksum"'
        )


def parse_number(row: JsonObject, name: str, last: int) -> int | None:
    value = row.get(name)
    if value is None:
        return None
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= last:
        raise ValueError(f"{name} must be a number from 0 to {last}, not {json_text(value):.60}")
    return value
