"""Expected records with objects that decide about equality themselves, such as `mock.ANY` and `pytest.approx`."""

import json
from collections.abc import Iterator, Mapping, Sequence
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


def _readings(data: bytes | None) -> Iterator[object]:
    if data is not None:
        with suppress(ValueError):
            yield json.loads(data)
        with suppress(ValueError):
            yield data.decode()
    yield data


def _filled_bytes(expected: object, data: bytes | None) -> object:
    """The found bytes if `expected` has a matcher and is equal to them as JSON, as text or as bytes."""
    wanted = plain(expected)
    return data if has_matcher(wanted) and any(wanted == each for each in _readings(data)) else expected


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


def pairing(candidates: Sequence[Sequence[int]]) -> dict[int, int]:
    """Expected index -> found index, for as many records as possible. `candidates` are the fitting ones of each.

    A greedy choice is not enough, because ANY could take the only record that fits a later one.
    """
    owner: dict[int, int] = {}
    partner: dict[int, int] = {}
    for start in range(len(candidates)):
        reached_from, queue = dict[int, int](), [start]
        free = None
        for expected in queue:
            for found in candidates[expected]:
                if reached_from.setdefault(found, expected) == expected and free is None:
                    if found in owner:
                        queue.append(owner[found])
                    else:
                        free = found
            if free is not None:
                break
        while free is not None:
            expected = reached_from[free]
            previous = partner.get(expected)
            owner[free], partner[expected] = expected, free
            free = previous
    return partner
