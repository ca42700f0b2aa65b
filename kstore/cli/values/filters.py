"""Selects records by a text anywhere in them, by their exact key, and by a field of their value."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import TYPE_CHECKING, NamedTuple
from unicodedata import normalize

from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.decoder import HEX, Content
from kstore.cli.values.json_lines import Decode

if TYPE_CHECKING:
    from kstore._native.batches.record import Record

# Its result is true for a text with a match.
Search = Callable[[str], object]

JSON_ESCAPES = re.compile(r'(?:\\u[0-9a-fA-F]{4}|\\["\\/bfnrt])+')
# JSON within a string of JSON is escaped once more.
MAX_ESCAPE_DEPTH = 3
NO_JSON = object()

_decode_json = json.JSONDecoder(parse_float=Decimal).decode


def in_any_case(wanted: str) -> Search:
    """An accent matches whether it is a character of its own or not."""
    folded = normalize("NFC", wanted).casefold()
    # The page shows JSON with a space after each name, and a reader copies it from there.
    compact = folded.replace('": ', '":')
    return lambda text: folded in (each := normalize("NFC", text).casefold()) or (compact != folded and compact in each)


def _parse_json(text: str) -> object:
    with suppress(ValueError, ArithmeticError, RecursionError):
        return _decode_json(text)
    return NO_JSON


class Wanted:
    """A value as a user types it: 7 is the number and the string, and "7" only the string."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._parsed = _parse_json(text)

    def is_equal(self, value: object) -> bool:
        is_comparable = value is not NO_JSON and isinstance(value, bool) == isinstance(self._parsed, bool)
        return value == self.text or (is_comparable and value == self._parsed)


class FieldCondition(NamedTuple):
    path: list[str]
    wanted: Wanted


def parse_field(text: str) -> FieldCondition:
    """Parses `customer.name=Ann`, also as in jq or JSONPath: `.items[0].id == 7`. Raises UsageError."""
    found = re.fullmatch(r"\s*(?:\$?\.)?([^=]*[^=!<>~\s])\s*==?\s*(.*?)\s*", text, re.DOTALL)
    if found is None:
        raise UsageError(f"the field filter {text!r:.80} is not PATH=VALUE, such as customer.name=Ann")
    return FieldCondition(re.findall(r"[^.\[\]]+", found[1].replace("[*]", "")), Wanted(found[2]))


def _values_at(value: object, path: Sequence[str]) -> Iterator[object]:
    """A list stands for each of its elements, unless the path has an index. A name may contain dots."""
    if not path:
        yield value
    if isinstance(value, list):
        for index, each in enumerate(value):
            yield from _values_at(each, path[1:] if path and path[0] == str(index) else path)
    elif isinstance(value, dict):
        for length in range(1, len(path) + 1):
            if (name := ".".join(path[:length])) in value:
                yield from _values_at(value[name], path[length:])


class RecordFilter:
    """A record must meet all conditions."""

    def __init__(self, search: Search | None, key: str | None, fields: Sequence[str]) -> None:
        """Raises UsageError."""
        self._search = search
        self._key = None if key is None else Wanted(key)
        self._fields = list(map(parse_field, fields))
        self.has_conditions = bool(search or self._key or fields)

    def is_match(self, record: "Record", decode: Decode) -> bool:
        if self._key is not None and not _is_key(decode(record, "key"), self._key):
            return False
        if self._search is None and not self._fields:
            return True
        value = decode(record, "value")
        if self._fields and (value is None or not self._has_fields(_parse_json(value.text))):
            return False
        if self._search is None or (value is not None and _has_text(value.text, self._search)):
            return True
        if (key := decode(record, "key")) is not None and _has_text(key.text, self._search):
            return True
        headers = (f"{name}={(data or b'').decode('utf-8', 'replace')}" for name, data in record.headers)
        return any(_has_text(each, self._search) for each in headers)

    def _has_fields(self, value: object) -> bool:
        return all(any(map(wanted.is_equal, _values_at(value, path))) for path, wanted in self._fields)


def _is_key(key: Content | None, wanted: Wanted) -> bool:
    if key is None:
        return False
    if key.form == HEX:
        return key.text == wanted.text.lower().replace(" ", "").removeprefix("0x")
    return key.text == wanted.text or (key.is_json and wanted.is_equal(_parse_json(key.text)))


def _has_text(text: str, search: Search, depth: int = MAX_ESCAPE_DEPTH) -> bool:
    if search(text):
        return True
    if depth == 0 or "\\" not in text:
        return False
    return _has_text(JSON_ESCAPES.sub(lambda found: json.loads(f'"{found[0]}"'), text), search, depth - 1)
