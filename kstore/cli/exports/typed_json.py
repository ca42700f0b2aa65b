"""Builds dataclasses from JSON, and checks each value against its annotation."""

from dataclasses import is_dataclass
from functools import cache
from types import UnionType
from typing import Any, get_args, get_origin, get_type_hints

from kstore.model import LONG_MAX

KIND_NAMES = {dict: "an object", list: "a list", str: "a string", int: "an integer", float: "a number", bool: "a flag"}

_fields_of = cache(get_type_hints)


def from_json[Value](kind: type[Value], document: object) -> Value:
    """No integer may be negative. Raises ValueError, which names the place of the mistake."""
    value: Value = _convert(kind, document, "")
    return value


def _convert(kind: Any, value: Any, place: str) -> Any:
    origin, arguments = get_origin(kind) or kind, get_args(kind)
    if origin is UnionType:
        return None if value is None else _convert(arguments[0], value, place)
    expected = dict if is_dataclass(origin) else origin
    if type(value) is int and kind in (int, float):
        if not 0 <= value <= LONG_MAX:
            raise ValueError(f"{place} is out of range")
        value = float(value) if kind is float else value
    if type(value) is not expected:
        raise ValueError(f"{place or 'the content'} must be {KIND_NAMES[expected]}")
    if origin is list:
        return [_convert(arguments[0], each, f"{place}/{index}") for index, each in enumerate(value)]
    if origin is dict:
        return {key: _convert(arguments[1], each, f"{place}/{key}") for key, each in value.items()}
    if expected is not dict:
        return value
    fields = _fields_of(kind)
    if odd := sorted(fields.keys() ^ value.keys()):
        raise ValueError(f"{place}/{odd[0]} is {'missing' if odd[0] in fields else 'unknown'}")
    return kind(**{name: _convert(fields[name], each, f"{place}/{name}") for name, each in value.items()})
