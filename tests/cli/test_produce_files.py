"""`kstore produce` with CSV, JSON and gzip, as people save them."""

import gzip
from pathlib import Path

import pytest

from kstore import Log
from kstore.cli.commands.produce.inputs import read_records
from kstore.cli.commands.produce.json_items import read_items
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.progress import Progress
from kstore.cli.values.json_records import RecordToSend
from kstore.testing import EphemeralBroker, TopicRecord
from tests.cli.run import Kstore, cached_parser

CSV = 'id,note\n007,"two\nlines, ü"\n8,\n'
VALUES = ['{"id":"007","note":"two\\nlines, ü"}', '{"id":"8","note":""}']


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def read(content: str | bytes, arguments: str = "", name: str = "input") -> list[RecordToSend]:
    Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    options = cached_parser(None, None).parse_args(["produce", "t", "-f", name, *arguments.split()])
    return [each.record for each in read_records(options, Progress("", 0))]


@pytest.mark.parametrize(
    ("kind", "content"),
    [
        ("csv", CSV),
        ("csv", CSV.encode("utf-8-sig")),
        ("csv", gzip.compress(CSV.encode("utf-8-sig"), mtime=0)),
        ("csv", 'sep=;\r\nid;note;\r\n007;"two\nlines, ü";\r\n;;\r\n8;;'),
        ("csv", '\rid\tnote\r007\t"two\nlines, ü"\r8\t\r'),
        ("csv", 'id, note\n007, "two\nlines, ü"\n8, \n'),
        ("json", f"[{','.join(VALUES)}]"),
        ("json", f"[\r\n {VALUES[0]},\r\n {VALUES[1]}\r\n]\r\n".encode("utf-8-sig")),
        ("json", "\r\r".join(VALUES)),
        ("json", "\n".join(VALUES).replace("{", "{\n  ")),
    ],
)
def test_rows_and_elements_become_json_values(kind: str, content: str | bytes) -> None:
    records = read(content, f"-i {kind} --key-field id")
    assert [(each.key, each.value.decode()) for each in records] == [(b"007", VALUES[0]), (b"8", VALUES[1])]


@pytest.mark.parametrize(
    ("name", "content", "kind", "lines"),
    [
        ("a.CSV", CSV, "csv", 4),
        ("a", '[\n{"id": 1},\n{"id": 2}\n]', "json", 4),
        ("a", '{"partition":0,"offset":0,"value":"a"}\n' * 2, "json", 2),
        ("a", "one\rtwo\r", "lines", 1),
        ("a", gzip.compress(b"one\rtwo", 0, mtime=0), "lines", 1),
    ],
)
def test_lines_stay_the_default_with_a_hint(
    capsys: pytest.CaptureFixture[str], name: str, content: str | bytes, kind: str, lines: int
) -> None:
    assert len(read(content, name=name)) == lines
    assert f"--input-format {kind}" in capsys.readouterr().err
    assert (len(read(content, f"-i {kind}", name)), capsys.readouterr().err) == (2, "")


@pytest.mark.parametrize("line", ["[INFO] a, b", '{"id": 1}', "[2024-05-01] a\r"])
def test_ordinary_lines_get_no_hint(capsys: pytest.CaptureFixture[str], line: str) -> None:
    assert (len(read(f"{line}\n{line}\n")), capsys.readouterr().err) == (2, "")


@pytest.mark.parametrize(
    ("content", "arguments", "message"),
    [
        (CSV + "1,2,3\n", "-i csv", "line 5 has 3 cells, but the header in line 1 has 2"),
        (CSV + '1,"open\n2,b\n', "-i csv", "line 5: .* check the quotes"),
        (CSV.encode("cp1252"), "-i csv", "line 3 is not UTF-8"),
        (CSV, "-i csv --key-field ID", "line 2: has no field 'ID'"),
        (CSV.encode("utf-8-sig") * 2, "-i csv", "line 5 repeats the header"),
        ('{"a":1}\n{"a":2}', "-i csv", "line 1 is JSON"),
        ("partition,offset,timestamp,key,value\n0,0,,k,v\n0,x,,k,v", "-i csv", "line 3: .* whole numbers"),
        ("a,a\n1,2", "-i csv", "columns 1 and 2 are both named 'a'.* --columns and --has-header"),
        ("id\n1\n", "-i csv --columns id", "line 1 repeats the header; add --has-header"),
        (CSV.encode("utf-16"), "-i csv", "the file is UTF-16; save it as UTF-8"),
        (CSV.encode("utf-16"), "", "the file is UTF-16; save it as UTF-8"),
        ("1, Ann\n", "-i csv", "line 1 should be the header, but '1' looks like data.* --columns"),
        ("Ann;2024-05-01\n", "-i csv", "line 1 should be the header"),
        ("key,value\nk1,\n", "-i csv --json", "line 2: the value is empty, which would delete the key"),
        ("partition,offset,timestamp,key,value\n0,0,1,k,\n", "-i csv", "line 2: the value is empty"),
        ("key\nk1\n", "-i csv --json", 'line 2: the record has no "value"'),
        ('{"key": "k"}', "--json", 'line 1: the record has no "value"'),
        ('{"key": "k", "value_base64": null}', "--json", 'line 1: the record has no "value"'),
        ("\n[1,\n 2,,\n]", "-i json", "line 3, column 4"),
        ('[{"value": 1}, {"id": 2}]', "-i json --json", "element 2 of the array in line 1: 'id' is not a field"),
        ('{"value": 1, "timestamp": "01/02/2024"}', "--json", "not '01/02/2024'"),
        (gzip.compress(CSV.encode(), mtime=0)[:-9], "-i csv", "the gzip data is damaged"),
    ],
)
def test_error_names_the_place(content: str | bytes, arguments: str, message: str) -> None:
    with pytest.raises(UsageError, match=f"^input.*{message}"):
        read(content, arguments)


@pytest.mark.parametrize(
    "time", ["2024-05-01T12:00:00.001Z", "2024-05-01 12:00:00.001 UTC", "2024-05-01T21:00:00.001+09:00"]
)
def test_headers_may_be_an_object_and_times_text(time: str) -> None:
    line = f'{{"value": "v", "timestamp": "{time}", "headers": {{"a": "1", "b": 2, "c": null}}}}'
    headers = [("a", b"1"), ("b", b"2"), ("c", None)]
    assert read(line, "--json") == [RecordToSend(None, b"v", headers, None, 1714564800001)]


@pytest.mark.parametrize(("name", "kind"), [("out.csv", "csv"), ("out.jsonl", "json")])
def test_export_comes_back_unchanged(kstore: Kstore, kstore_broker: EphemeralBroker, name: str, kind: str) -> None:
    texts = [None, b"", b"=1+1", b"'a", b"007", b' a,"b"\r\nc\r', b"\xf8\x00", "서울\u2028".encode(), b"x" * 200_000]
    texts += [b"1.10", b"a;=1+1", b"a\n-1;007;"]
    records = [TopicRecord(each, texts[n - 1], [("h", each)], 1714564800000 + n) for n, each in enumerate(texts)]
    with Log.open("data") as log:
        for each in records:
            log.append(each.value, key=each.key, headers=each.headers, timestamp_ms=each.timestamp_ms)
    kstore("log", "export", "data", "-o", name)
    kstore_broker.create_topic("t", retention_ms=-1)
    kstore("produce", "t", "-f", name, "-i", kind, "--keep-partitions", "-b", kstore_broker.bootstrap_servers)
    kstore_broker.assert_topic("t", records)
    assert [each.key for each in kstore_broker.read("t")] == [each.key for each in records]


@pytest.mark.parametrize(
    ("content", "arguments", "values"),
    [
        ("[1,2]\n[3,4]\n[]\n", "json", ["[1,2]", "[3,4]", "[]"]),
        ('{\n"a":"}"\n}{\n"a":\n2} 3', "json", ['{"a":"}"}', '{"a":2}', "3"]),
        ('[{"value":1}]\n[{"value":2}]', "json --json", ["1", "2"]),
        ('{"partition":3,"offset":0.5,"value":21.5}', "json", ['{"partition":3,"offset":0.5,"value":21.5}']),
        ("partition,offset,value\n3,5,2", "csv", ['{"partition":"3","offset":"5","value":"2"}']),
        ('name\n""\n" "\nx\n\n', "csv", ['{"name":""}', '{"name":" "}', '{"name":"x"}']),
        ('id,"Name, full"\n 1, a', "csv", ['{"id":" 1","Name, full":" a"}']),
        ('key,value\n5" disk,""\n"a"",\n",""', "csv --json", ["", ""]),
        ("1, Ann\n", "csv --columns id,name", ['{"id":"1","name":" Ann"}']),
        ("a,2024\nx,1\n", "csv --has-header", ['{"a":"x","2024":"1"}']),
        ("a,a,,b\n1,2,3,4\n", "csv --has-header --columns p,q,r,s", ['{"p":"1","q":"2","r":"3","s":"4"}']),
        ("id | name\n1  | Ann \n", "csv", ['{"id":"1","name":"Ann"}']),
        ('key, payload\nk,  ""', "csv --json", [""]),
    ],
)
def test_values_are_not_split_skipped_or_changed(content: str, arguments: str, values: list[str]) -> None:
    assert [each.value.decode() for each in read(content, f"-i {arguments}")] == values


def test_null_is_a_tombstone() -> None:
    assert read('{"key": "k", "value": null}', "--json") == [RecordToSend(b"k", None, [])]


def test_timestamp_of_minus_one_counts_as_missing() -> None:
    (record,) = read('{"value": "v", "timestamp": -1}', "--json")
    assert (record.timestamp, "current time" in record.warnings[0]) == (None, True)


@pytest.mark.parametrize("bad", ["oops", '{"a": 1', '{"a": "b', '{"a": ['])
def test_bad_json_line_ends_the_reading_early(bad: str) -> None:
    lines = iter(["{}\n", f"{bad}\n", *["{}\n"] * 100])
    with pytest.raises(ValueError, match="line 2"):
        list(read_items(lines, needs_objects=False))
    assert len(list(lines)) > 80


@pytest.mark.parametrize(
    ("content", "option", "value"),
    [
        ("item;price, EUR\ntea;12,50\n", "--delimiter ;", b'{"item":"tea","price, EUR":"12,50"}'),
        ("a,b,c\tn\nx,y,z\t5\n", "--delimiter tab", b'{"a,b,c":"x,y,z","n":"5"}'),
    ],
)
def test_doubtful_guess_names_the_option_that_settles_it(
    content: str, option: str, value: bytes, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(UsageError, match=r"the first row also has .*; choose with --delimiter"):
        read(content, "-i csv")
    assert ([each.value for each in read(content, f"-i csv {option}")], capsys.readouterr().err) == ([value], "")
