"""Selects records by a text anywhere in them, by their exact key, and by a field of their value."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple
from unicodedata import normalize

from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.decoder import Content, undecoded
from kstore.cli.values.json_lines import Decode

if TYPE_CHECKING:
    from kstore._native.batches.record import Record

# Its result is true for a text with a match.
Search = Callable[[str], object]

JSON_STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"')
# JSON may follow other text, such as the prefix of a schema or the level of a log line.
JSON_START = re.compile(r'^"(?=.*"\s*$)|[{\[]')
MAX_JSON_STARTS = 16
# JSON within a string of JSON is escaped once more.
MAX_ESCAPE_DEPTH = 3
NO_JSON = object()

DECODER = json.JSONDecoder(parse_float=Decimal)


def in_any_case(wanted: str) -> Search:
    """An accent matches whether it is a character of its own or not."""
    folded = normalize("NFC", wanted).casefold()
    # The page shows JSON with a space after each name, and a reader copies it from there.
    compact = folded.replace('": ', '":')
    return lambda text: folded in (each := normalize("NFC", text).casefold()) or (compact != folded and compact in each)


def parse_hex(text: str) -> bytes | None:
    """The bytes of `7b22`, `0x7B22` or, as the console shows them, `hex 7b 22`. None for other text."""
    with suppress(ValueError):
        return bytes.fromhex(text.strip().lower().removeprefix("hex").removeprefix("0x")) or None
    return None


def _parse_json(text: str) -> object:
    with suppress(ValueError, ArithmeticError, RecursionError):
        return DECODER.decode(text)
    return NO_JSON


class Wanted:
    """A value as a user types it: 7 is the number and the string, and "7" only the string."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.data = parse_hex(text)
        self._parsed = _parse_json(text)

    def is_equal(self, value: object, form: str | None) -> bool:
        if form == "avro" and isinstance(value, str) and type(self._parsed) in (int, Decimal):
            value = _parse_json(value)  # a decimal is shown as a string, with all digits of its scale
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

    def __init__(
        self, search: Search | None, key: str | None, fields: Sequence[str], search_bytes: bytes | None = None
    ) -> None:
        """In binary data, `search_bytes` are a match of the search too. Raises UsageError."""
        self._search_bytes = search_bytes
        self._search = search
        self._key = None if key is None else Wanted(key)
        self._fields = list(map(parse_field, fields))
        self.has_conditions = bool(search or self._key or fields)

    def is_match(self, record: Record, decode: Decode) -> bool:
        if self._key is not None and not _is_key(decode(record, "key"), self._key):
            return False
        if self._search is None and not self._fields:
            return True
        value = decode(record, "value")
        if self._fields and (value is None or not self._has_fields(value)):
            return False
        if self._search is None or self._is_found(value) or self._is_found(decode(record, "key")):
            return True
        return any(self._is_found(undecoded(data or b""), f"{name}=") for name, data in record.headers)

    def _is_found(self, content: Content | None, prefix: str = "") -> bool:
        if content is None or self._search is None:
            return False
        if self._search_bytes and self._search_bytes in content.data and content.is_binary:
            return True
        text, depth = content.text, 0
        while not self._search(prefix + text):
            if depth == MAX_ESCAPE_DEPTH or "\\" not in text:
                return False
            depth += 1
            text = _unescape(content.text, depth)
        return True

    def _has_fields(self, content: Content) -> bool:
        value = _parse_json(content.text)
        return all(
            any(wanted.is_equal(each, content.form) for each in _values_at(value, path))
            for path, wanted in self._fields
        )


def _is_key(key: Content | None, wanted: Wanted) -> bool:
    if key is None:
        return False
    if key.text == wanted.text or (key.data == wanted.data and key.is_binary):
        return True
    return key.is_json and wanted.is_equal(_parse_json(key.text), key.form)


def _unescape(text: str, depth: int) -> str:
    """Resolves the escapes of the valid JSON within `text`. Any other backslash is an ordinary character."""
    if depth == 0 or "\\" not in text:
        return text

    def unescape_string(found: re.Match[str]) -> str:
        return f'"{_unescape(json.loads(found[0]), depth - 1)}"' if "\\" in found[0] else found[0]

    done, end = "", 0
    for found in islice(JSON_START.finditer(text), MAX_JSON_STARTS):
        if (start := found.start()) >= end:
            with suppress(ValueError, ArithmeticError, RecursionError):
                before, (_, end) = text[end:start], DECODER.raw_decode(text, start)
                done += before + JSON_STRING.sub(unescape_string, text[start:end])
    return done + text[end:]
