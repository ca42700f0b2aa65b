"""Compares the records of a topic with the expected ones, and describes the difference.

Both sides become one line for each record, and the lines are compared. A line has the value, and each field that any
expected record sets. If any expected value is JSON, spaces and the order of names in JSON values do not count. The
same holds for keys. A matcher that fits is first replaced by the field of the found record.
"""

import contextlib
import difflib
import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile

from kstore.testing.comparison.matchers import filled, fits, has_matcher, plain, readings
from kstore.testing.comparison.pairing import Fact, Pairing, facts_of_json, find_candidates
from kstore.testing.records import TopicRecord, header_pairs, is_json, to_bytes

MAX_LINES = 60
CONTEXT_LINES = 2


def difference(expected: Sequence[TopicRecord], found: Sequence[TopicRecord], *, ordered: bool) -> str:
    """Empty if the records are equal."""
    line_of = LineFormat(expected)
    expected = _without_matchers(expected, found, line_of, ordered=ordered)
    arrange = list[str] if ordered else sorted
    expected_lines, found_lines = arrange(map(line_of, expected)), arrange(map(line_of, found))
    if expected_lines == found_lines:
        return ""
    lines = list((_ordered_changes if ordered else _unordered_changes)(expected_lines, found_lines))
    if len(lines) > MAX_LINES:
        lines[MAX_LINES:] = [f"and {len(lines) - MAX_LINES} more lines"]
    if sorted(expected_lines) == sorted(found_lines):
        lines.append("Only the order differs. Pass ordered=False if it does not matter.")
    return "\n".join(lines)


def _ordered_changes(expected: list[str], found: list[str]) -> Iterator[str]:
    return difflib.unified_diff(expected, found, "expected", "found", n=CONTEXT_LINES, lineterm="")


def _unordered_changes(expected: list[str], found: list[str]) -> Iterator[str]:
    """difflib would need quadratic time for many changes."""
    missing, extra = Counter(expected) - Counter(found), Counter(found) - Counter(expected)
    yield from ("--- expected", "+++ found")
    for line in sorted({*missing, *extra}):
        yield from [f"-{line}"] * missing[line] + [f"+{line}"] * extra[line]


def _without_matchers(
    expected: Sequence[TopicRecord], found: Sequence[TopicRecord], line_of: LineFormat, *, ordered: bool
) -> list[TopicRecord]:
    """Each record with a matcher gets the fields of its partner. A record without a partner keeps its matchers."""
    loose = [index for index, record in enumerate(expected) if has_matcher(plain(record))]
    result = list(expected)
    if ordered or not loose:
        for index in takewhile(lambda index: index < len(found), loose):
            result[index] = filled(expected[index], found[index])
        return result
    exact = Counter(line_of(record) for record in expected if not has_matcher(plain(record)))
    left = []
    for record in found:
        line = line_of(record)
        exact[line] -= 1
        if exact[line] < 0:
            left.append((record, line))
    values = [plain(expected[index].value) for index in loose]
    found_values = [list(readings(record.value)) for record, _ in left]

    def is_pair(number: int, place: int) -> bool:
        """True if the expected record matches the found one. It compares the values first, which is faster."""
        record, line = left[place]
        has_value = any(fits(values[number], each) for each in found_values[place])
        return has_value and line_of(filled(expected[loose[number]], record)) == line

    candidates = find_candidates(
        (line_of.facts(expected[index]) for index in loose), (line_of.facts(each, is_found=True) for each, _ in left)
    )
    for number, place in Pairing(candidates, is_pair).partner.items():
        result[loose[number]] = left[place][0]
    return result


class LineFormat:
    def __init__(self, expected: Sequence[TopicRecord]) -> None:
        optional = [name for name in TopicRecord._fields if name != "value"]
        self._fields = [name for name in optional if any(getattr(each, name) is not None for each in expected)]
        for name in ("timestamp_ms", "partition", "offset"):
            if name in self._fields and any(getattr(each, name) is None for each in expected):
                raise ValueError(f"set {name} in all expected records, or in none")
        self._has_json_values = any(is_json(each.value) for each in expected)
        self._has_json_keys = any(is_json(each.key) for each in expected)

    def __call__(self, record: TopicRecord) -> str:
        value, shown = _text(record.value, as_json=self._has_json_values), record
        if isinstance(record.headers, Mapping | list | tuple | None):
            pairs = header_pairs(record)
            shown = shown._replace(
                headers=[(name, each if has_matcher(plain(each)) else to_bytes(each)) for name, each in pairs]
            )
        shown = shown._replace(key=_text(record.key, as_json=self._has_json_keys))
        return "  ".join([value, *(f"{name}={getattr(shown, name)}" for name in self._fields)])

    def facts(self, record: TopicRecord, *, is_found: bool = False) -> Iterator[Fact]:
        """An expected record can only fit a found one that has all its facts."""
        data = {"value": (record.value, self._has_json_values)}
        for name in self._fields:
            value = getattr(record, name)
            if name == "key":
                data[name] = value, self._has_json_keys
            elif name == "headers" and isinstance(value, Mapping | list | tuple):
                data |= {f"header {number}": (each, False) for number, (_, each) in enumerate(header_pairs(record))}
            elif isinstance(value, int):
                yield name, value
        for name, (value, as_json) in data.items():
            if is_found:
                yield name, _text(value, as_json=as_json)
                yield from facts_of_json((name,), next(readings(value)))
            elif has_matcher(wanted := plain(value)):
                yield from facts_of_json((name,), wanted)
            else:
                yield name, _text(value, as_json=as_json)


def _text(value: object, *, as_json: bool) -> str:
    if has_matcher(wanted := plain(value)):
        return f"matching {wanted!r}"
    if (data := to_bytes(value)) is None:
        return "None"
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return repr(data)
    if as_json:
        with contextlib.suppress(ValueError):
            return json.dumps(json.loads(text, parse_float=_number), sort_keys=True, ensure_ascii=False)
    return repr(text)


def _number(text: str) -> float:
    """Makes 1.0 equal to 1, as in Python."""
    number = float(text)
    return int(number) if number.is_integer() else number
