"""Reads the fields of a request's JSON body. All functions raise UsageError with the name of the field."""

import argparse
import re
from collections.abc import Sequence

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.places import RequestedOffset, parse_offset
from kstore.model import JsonObject

KINDS = {str: "text", int: "a whole number", bool: "true or false"}


def optional[Value: (str, int, bool)](body: JsonObject, name: str, kind: type[Value]) -> Value | None:
    value = body.get(name)
    if value is not None and type(value) is not kind:
        raise UsageError(f"{name} must be {KINDS[kind]}, not {value!r:.60}")
    return value


def text(body: JsonObject, name: str) -> str:
    if not (value := optional(body, name, str)):
        raise UsageError(f"{name} is missing")
    return value


def count(body: JsonObject, name: str, most: int) -> int | None:
    value = optional(body, name, int)
    if value is not None and not 1 <= value <= most:
        raise UsageError(f"{name} must be from 1 to {most}, not {value}")
    return value


def place(body: JsonObject, name: str) -> RequestedOffset:
    try:
        return parse_offset(text(body, name).strip(), is_in_utc=True)
    except argparse.ArgumentTypeError as error:
        raise UsageError(str(error)) from None


def dotted_offsets(body: JsonObject, name: str) -> dict[int, int] | None:
    """An offset for each partition, as in 900.60.540. A partition may have none."""
    if not (value := optional(body, name, str)):
        return None
    if not re.fullmatch(r"[0-9]{0,19}(\.[0-9]{0,19})*", value):
        raise UsageError(f"{name} must be offsets such as 900.60, not {value!r:.60}")
    return {number: int(each) for number, each in enumerate(value.split(".")) if each}


def choice(body: JsonObject, name: str, choices: Sequence[str]) -> str:
    """The first of `choices` is the default."""
    value = optional(body, name, str) or choices[0]
    if value not in choices:
        raise UsageError(f"{name} must be one of {', '.join(choices)}, not {value!r:.60}")
    return value


def number_rows(body: JsonObject, name: str, *columns: str) -> list[list[int]]:
    """A list of lists, each with one number for each of `columns`."""
    rows = body.get(name)
    if not isinstance(rows, list) or not all(_is_row(each, len(columns)) for each in rows):
        raise UsageError(f"{name} must be a list of [{', '.join(columns)}], not {rows!r:.60}")
    return rows


def _is_row(row: object, length: int) -> bool:
    return isinstance(row, list) and len(row) == length and all(type(each) is int and 0 <= each < 2**63 for each in row)


def partitions(body: JsonObject, name: str) -> list[int]:
    """Numbers between commas or spaces. Empty for all partitions."""
    words = (optional(body, name, str) or "").replace(",", " ").split()
    if not all(re.fullmatch("[0-9]{1,10}", each) for each in words):
        raise UsageError(f"{name} must be numbers such as 0, 3, not {body[name]!r:.60}")
    return sorted(set(map(int, words)))


def lines(body: JsonObject, name: str) -> list[tuple[str, str]]:
    """One KEY=VALUE in each line of a text."""
    pairs = [line.partition("=") for line in (optional(body, name, str) or "").splitlines() if line.strip()]
    for key, equals, _ in pairs:
        if not equals or not key.strip():
            raise UsageError(f"{name}: {key!r} is not KEY=VALUE")
    return [(key.strip(), value.strip()) for key, _, value in pairs]
