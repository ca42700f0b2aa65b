"""Expected records with objects that decide about equality themselves, such as `mock.ANY` and `pytest.approx`."""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from kstore.testing.records import TopicRecord, header_pairs, json_form

JSON_TYPES = str | int | float | bytes | bytearray | memoryview | None


def plain(value: object) -> Any:
    """The value as `json.loads` would return it, with the matchers in their places."""
    if isinstance(value, JSON_TYPES):
        return value
    if isinstance(value, Mapping):
        return {key if isinstance(key, str) else json.dumps(key): plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return list(map(plain, value))
    try:
        return plain(json_form(value))
    except TypeError:
        if type(value).__eq__ is object.__eq__ or isinstance(value, set | frozenset):
            raise
        return value


def has_matcher(value: object) -> bool:
    """For a result of `plain`."""
    if isinstance(value, dict | list):
        return any(map(has_matcher, value.values() if isinstance(value, dict) else value))
    return not isinstance(value, JSON_TYPES)


def readings(data: bytes | None) -> Iterator[object]:
    """The data as JSON, as text and as bytes, as far as it is such."""
    if data is not None:
        with suppress(ValueError):
            yield json.loads(data)
        with suppress(ValueError):
            yield data.decode()
    yield data


def fits(wanted: object, found: object) -> bool:
    """Equality as in JSON, where true is not 1. A matcher decides for itself."""
    if isinstance(wanted, dict) and isinstance(found, dict):
        return wanted.keys() == found.keys() and all(fits(each, found[key]) for key, each in wanted.items())
    if isinstance(wanted, list) and isinstance(found, list):
        return len(wanted) == len(found) and all(map(fits, wanted, found, strict=True))
    if isinstance(wanted, JSON_TYPES) and isinstance(wanted, bool) != isinstance(found, bool):
        return False
    return bool(wanted == found)


def _filled_bytes(expected: object, data: bytes | None) -> object:
    wanted = plain(expected)
    return data if has_matcher(wanted) and any(fits(wanted, each) for each in readings(data)) else expected


def filled(expected: TopicRecord, found: TopicRecord) -> TopicRecord:
    """`expected`, with each matcher that fits replaced by the field of `found`."""
    fields = {name: _filled_bytes(getattr(expected, name), getattr(found, name)) for name in ("value", "key")}
    for name in ("timestamp_ms", "partition", "offset", "headers"):
        wanted, there = getattr(expected, name), getattr(found, name)
        if name == "headers" and isinstance(wanted, Mapping | list | tuple):
            pairs = header_pairs(expected)
            if len(pairs) == len(there):
                fields[name] = [
                    (key, _filled_bytes(value, data)) for (key, value), (_, data) in zip(pairs, there, strict=True)
                ]
        elif wanted is not None and (wanted == there or (name == "headers" and wanted == dict(there))):
            fields[name] = there
    return expected._replace(**fields)  # type: ignore[arg-type]
