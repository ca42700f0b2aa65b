"""The search for a text, and the filters for a key and a field."""

import json
import re

import pytest

from kstore import Record
from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.decoder import Decoder
from kstore.cli.values.filters import RecordFilter, in_any_case, parse_hex

DECODE = Decoder("t", None).decode
VALUE = b'{"id": 9007199254740993, "n": 1.0, "zip": "007", "a.b": null, "items": [{"sku": "x=y"}, {"tags": ["t"]}]}'


@pytest.mark.parametrize("text", ["Müller", "서울 😀", 'a "b"', "C:\\new"])
def test_search_sees_through_the_escapes_of_json(text: str) -> None:
    wanted = RecordFilter(in_any_case(text.upper()), None, [])
    for data in map(str.encode, (text, json.dumps(text), json.dumps({"inner": json.dumps(text)}))):
        for fields in ((data, None), (None, data), (None, None, [("h", data)])):
            assert wanted.is_match(Record(0, 0, *fields), DECODE)
    assert not wanted.is_match(Record(0, 0, b"\\ud800 \\u12", b"\xff\\"), DECODE)


@pytest.mark.parametrize(
    ("matching", "other"),
    [
        ("id=9007199254740993", "id=9007199254740992"),
        ("n=1", "n=true"),
        ("zip=007", "zip=7"),
        ('.zip == "007"', 'n="1"'),
        ("a.b=null", "missing=null"),
        ("items.sku=x=y", "sku=x=y"),
        ("$.items[1].tags=t", "items.0.tags=t"),
    ],
)
def test_field_is_compared_exactly(matching: str, other: str) -> None:
    found = [RecordFilter(None, None, [each]).is_match(Record(0, 0, None, VALUE), DECODE) for each in (matching, other)]
    assert found == [True, False]


@pytest.mark.parametrize("text", ["id", "=7", "id != 7", "id>=7"])
def test_other_comparisons_are_refused(text: str) -> None:
    with pytest.raises(UsageError, match=f"'{text}' is not PATH=VALUE"):
        RecordFilter(None, None, [text])


def test_key_is_compared_whole() -> None:
    wanted, keys = RecordFilter(None, "7", []), [b"7", b"77", b"7.0", b"", None]
    assert [each for each in keys if wanted.is_match(Record(0, 0, each, b"7"), DECODE)] == [b"7"]


def test_text_from_formatted_json_is_found_in_compact_json() -> None:
    assert list(map(in_any_case('"id": 7'), ('{"id":7}', '{"id": 7}', '{"id":8}'))) == [True, True, False]


def test_backslash_is_an_escape_only_in_json() -> None:
    wanted, path = RecordFilter(re.compile(r"\s").search, None, []), r"C:\temp\new"
    texts = [path, f'[INFO]"{path}"', json.dumps([path]), r'[INFO]{"a":"\t"}']
    assert [each for each in texts if wanted.is_match(Record(0, 0, None, each.encode()), DECODE)] == texts[-1:]


@pytest.mark.parametrize(
    ("data", "form", "text"), [(b'{"a', "hex", "7b 22 61"), (b"\xff\1", "auto", "hex ff 01"), (b"\1", "auto", "0x01")]
)
def test_hex_of_the_page_is_found(data: bytes, form: str, text: str) -> None:
    decode = Decoder("t", None, form).decode
    for wanted in (RecordFilter(None, text, []), RecordFilter(in_any_case(text), None, [], parse_hex(text))):
        assert [wanted.is_match(Record(0, 0, each, None), decode) for each in (data, b"\xfe")] == [True, False]
